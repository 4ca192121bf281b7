/** A cluster has grown from one node, whose `members` still name only itself. */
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
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { clusterTest, virtually } from "../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import * as SoleMember from "../../src/internal/SoleMember.ts"

const address = "10.0.0.1:7001"

const makeCluster = Effect.gen(function* () {
  const disk = MemoryDisk.make()
  const ports = Context.add(yield* Layer.build(RaftTransport.layerMemory), RaftStorage, disk.storage)
  const start = Effect.fnUntraced(function* (nodeId: string, machine: StateMachine.Machines = Journal) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const place = nodeId === "n1" ? { members: { n1: address } } : { join: true }
    const core = Layer.provide(StateMachine.layer(machine, { nodeId, ...place }), Layer.succeedContext(ports))
    const layer = nodeId === "n1" ? SoleMember.listenFirst(core, RaftNode, address) : core
    const node = Context.get(yield* Layer.buildWithScope(Layer.fresh(layer), scope), RaftNode)
    const clusterId = Effect.map(node.status, (status) => status.clusterId)
    return { node, clusterId, atMillis: yield* Clock.currentTimeMillis, stop: Scope.close(scope, Exit.void) }
  })
  /** Starts n1 on an empty disk, and lets `seconds` pass. */
  const startEmpty = Effect.fnUntraced(function* (
    seconds: number,
    meanwhile: Effect.Effect<unknown, unknown, Scope.Scope>,
    machine?: StateMachine.Machines
  ) {
    yield* disk.wipe({ clusterName: "effect-raft", groupId: "default", nodeId: "n1" })
    const starting = yield* Effect.forkChild(start("n1", machine), { startImmediately: true })
    yield* Effect.forkChild(meanwhile, { startImmediately: true })
    yield* TestClock.adjust(seconds * 1000)
    return yield* Fiber.join(starting)
  })
  const n1 = yield* startEmpty(11, Effect.void)
  const others = [yield* start("n2"), yield* start("n3")]
  for (const nodeId of ["n2", "n3"]) {
    yield* n1.node.changeMembership({ _tag: "AddLearner", nodeId, address: nodeId, autoPromote: true })
    yield* TestClock.adjust("2 seconds")
  }
  const clusterId = yield* n1.clusterId
  for (const node of [...others, n1]) yield* node.stop
  return { start, startEmpty, clusterId, createdMillis: n1.atMillis }
})

it.effect(
  "it creates its cluster after listening, and when it is emptied, it joins peers that dial late",
  () =>
    virtually(
      "late",
      Effect.gen(function* () {
        const { clusterId, createdMillis, start, startEmpty } = yield* makeCluster
        assert.deepStrictEqual([clusterId === null, createdMillis], [false, 10_000])
        const n1 = yield* startEmpty(15, Effect.delay(Effect.all([start("n2"), start("n3")]), "7 seconds"))
        assert.strictEqual(yield* n1.clusterId, clusterId)
      })
    )
)

it.effect("it creates no cluster if a peer expects it, but refuses it for its state machines", () =>
  virtually(
    "refused",
    Effect.gen(function* () {
      class Other extends StateMachine.Service<Other>()("test/Other", {
        state: Schema.Int,
        initial: 0,
        commands: { Reset: { apply: () => ({ state: 0 }) } }
      }) {}
      const { start, startEmpty } = yield* makeCluster
      const n1 = yield* startEmpty(15, start("n2"), Other)
      const { clusterId, bootstrapBlockedReason } = yield* n1.node.status
      assert.isNull(clusterId)
      assert.include(bootstrapBlockedReason, "test/Journal")
    })
  )
)

it("a sole member listens for longer at a name, which its peers may have cached", () => {
  const millis = ["10.0.0.1:7001", "[::1]:7001", "localhost:7001", "db-0.db:7001"].map(
    SoleMember.listenMillis
  )
  assert.deepStrictEqual(millis, [10_000, 10_000, 10_000, 40_000])
})

const slow = {
  electionTimeoutMillis: 600_000,
  heartbeatIntervalMillis: 60_000,
  requestTimeoutMillis: 3_000_000
}

clusterTest(
  "it warns every hour for as long as its cluster has other members",
  { size: 1, spares: 1, config: slow },
  (cluster) =>
    Effect.gen(function* () {
      const warnings: Array<string> = []
      const node = cluster.node(yield* cluster.awaitLeader({ within: "1 hour" }))
      const logger = Logger.layer([Logger.make(({ message }) => void warnings.push(String(message)))])
      yield* Effect.forkScoped(Effect.provide(SoleMember.warnOfOthers(node), logger))
      yield* cluster.advance("2 hours")
      assert.isEmpty(warnings)
      yield* cluster.drive(node.changeMembership({ _tag: "AddLearner", nodeId: "n2", address: "memory:n2" }))
      yield* cluster.advance("90 minutes")
      yield* cluster.drive(node.changeMembership({ _tag: "Remove", nodeId: "n2" }))
      yield* cluster.advance("2 hours")
      assert.lengthOf(warnings, 2)
      assert.match(warnings[0]!, /also has n2.*List all members/)
    })
)
