/**
 * Tests the protections of a _sole member_: a node whose option `members` names only itself. With an empty
 * disk, such a node creates a cluster. If its cluster has grown since the first day, that would be a second
 * one.
 *
 * So the node first listens for members of an existing cluster (`SoleMember.listenFirst`), and it warns once
 * its cluster has grown (`SoleMember.warnOfOthers`). The nodes are real, with disks and a network in memory,
 * and run in virtual time.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftStorage } from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { clusterTest, onVirtualTime } from "../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as SoleMember from "../../src/internal/SoleMember.ts"

/** The address of n1, the sole member. */
const address = "10.0.0.1:7001"

/** How long a sole member listens if its peers need no DNS lookup to reach it, as at `address`. */
const listenMillis = 10_000

/**
 * Lets n1 create a cluster, adds n2 and n3 to it, and stops all three. Returns the functions that start them
 * again, the cluster's id, and the time at which the first start of n1 was complete.
 */
const makeGrownCluster = Effect.gen(function* () {
  const disk = MemoryDisk.make()
  const networkAndDisk = Context.add(yield* Layer.build(RaftTransport.layerMemory), RaftStorage, disk.storage)

  /** Starts n1 as a sole member that listens first, and any other node as one that waits to be added. */
  const start = Effect.fnUntraced(function* (nodeId: string, machine: StateMachine.Machines = Journal) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const membersOrJoin = nodeId === "n1" ? { members: { n1: address } } : { join: true }
    const core = Layer.provide(
      StateMachine.layer(machine, { nodeId, ...membersOrJoin }),
      Layer.succeedContext(networkAndDisk)
    )
    const layer = nodeId === "n1" ? SoleMember.listenFirst(core, RaftNode, address) : core
    const node = Context.get(yield* Layer.buildWithScope(Layer.fresh(layer), scope), RaftNode)
    const clusterId = Effect.map(node.status, (status) => status.clusterId)
    return {
      node,
      clusterId,
      startedMillis: yield* Clock.currentTimeMillis,
      stop: Scope.close(scope, Exit.void)
    }
  })

  /** Starts n1 on an empty disk, and lets `seconds` pass while `meanwhile` runs. */
  const startEmptyN1 = Effect.fnUntraced(function* (options: {
    readonly seconds: number
    readonly meanwhile?: Effect.Effect<unknown, unknown, Scope.Scope>
    readonly machine?: StateMachine.Machines
  }) {
    const { machine, meanwhile = Effect.void, seconds } = options
    yield* disk.wipe({ clusterName: "effect-raft", groupId: "default", nodeId: "n1" })
    const starting = yield* Effect.forkChild(start("n1", machine), { startImmediately: true })
    yield* Effect.forkChild(meanwhile, { startImmediately: true })
    yield* TestClock.adjust(seconds * 1000)
    return yield* Fiber.join(starting)
  })

  // Nobody dials n1 while it listens, so it creates the cluster.
  const n1 = yield* startEmptyN1({ seconds: 11 })
  const others = [yield* start("n2"), yield* start("n3")]
  for (const nodeId of ["n2", "n3"]) {
    yield* n1.node.changeMembership({ _tag: "AddLearner", nodeId, address: nodeId, autoPromote: true })
    yield* TestClock.adjust("2 seconds")
  }
  const clusterId = yield* n1.clusterId
  for (const node of [...others, n1]) yield* node.stop
  return { start, startEmptyN1, clusterId, createdMillis: n1.startedMillis }
})

it.effect(
  "a sole member creates its cluster after listening, and rejoins it when emptied, even if peers dial late",
  () =>
    onVirtualTime(
      "late",
      Effect.gen(function* () {
        // The first day.
        const { clusterId, createdMillis, start, startEmptyN1 } = yield* makeGrownCluster
        assert.isNotNull(clusterId)
        assert.strictEqual(createdMillis, listenMillis)

        // n1 has lost its disk. Its peers start late, but while it is still listening.
        const startPeersLate = Effect.delay(Effect.all([start("n2"), start("n3")]), "7 seconds")
        const n1 = yield* startEmptyN1({ seconds: 15, meanwhile: startPeersLate })
        assert.strictEqual(yield* n1.clusterId, clusterId)
      })
    )
)

it.effect(
  "an emptied sole member creates no cluster if a peer refuses it for having another state machine",
  () =>
    onVirtualTime(
      "refused",
      Effect.gen(function* () {
        class Other extends StateMachine.Service<Other>()("test/Other", {
          state: Schema.Int,
          initial: 0,
          commands: { Reset: { apply: () => ({ state: 0 }) } }
        }) {}
        const { start, startEmptyN1 } = yield* makeGrownCluster
        // n1 cannot join with `Other` instead of `Journal`. But the refusal by n2 shows that its cluster
        // exists.
        const n1 = yield* startEmptyN1({ seconds: 15, meanwhile: start("n2"), machine: Other })
        const { clusterId, bootstrapBlockedReason } = yield* n1.node.status
        assert.isNull(clusterId)
        assert.include(bootstrapBlockedReason, "test/Journal")
      })
    )
)

it("a sole member listens for longer at a DNS name, because its peers may have cached an old address", () => {
  const dnsCacheMillis = 30_000
  assert.strictEqual(SoleMember.listenMillis("10.0.0.1:7001"), listenMillis)
  assert.strictEqual(SoleMember.listenMillis("[::1]:7001"), listenMillis)
  assert.strictEqual(SoleMember.listenMillis("localhost:7001"), listenMillis)
  assert.strictEqual(SoleMember.listenMillis("db-0.db:7001"), listenMillis + dnsCacheMillis)
})

/** With these timeouts, hours of virtual time take only a few hundred heartbeats. */
const longTimeouts = {
  electionTimeoutMillis: 600_000,
  heartbeatIntervalMillis: 60_000,
  requestTimeoutMillis: 3_000_000
}

clusterTest(
  "a sole member warns every hour for as long as its cluster has other members",
  { size: 1, spares: 1, config: longTimeouts },
  (cluster) =>
    Effect.gen(function* () {
      const logs = LogCapture.make()
      const node = cluster.node(yield* cluster.awaitLeader({ within: "1 hour" }))
      yield* Effect.forkScoped(Effect.provide(SoleMember.warnOfOthers(node), logs.layer))

      // While the node is alone, it does not warn.
      yield* cluster.advance("2 hours")
      assert.isEmpty(logs.lines)

      // n2 is a member for 90 minutes. So the node warns at once and an hour later, and then no more.
      yield* cluster.drive(node.changeMembership({ _tag: "AddLearner", nodeId: "n2", address: "memory:n2" }))
      yield* cluster.advance("90 minutes")
      yield* cluster.drive(node.changeMembership({ _tag: "Remove", nodeId: "n2" }))
      yield* cluster.advance("2 hours")
      assert.lengthOf(logs.lines, 2)
      assert.match(logs.lines[0]!, /also has n2.*Restart it with --join/)
    })
)
