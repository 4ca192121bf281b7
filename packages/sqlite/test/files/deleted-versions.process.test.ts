/**
 * Tests the whole procedure of deleting an old version of an in-memory state machine from the application's
 * code. First the cluster switches to the new version. Once no node needs the old one to load its data, a
 * binary without it may be deployed. Before that, such a binary must refuse to start.
 *
 * The nodes run in this process, on real files. A _binary_ is just the class with which a node is started.
 */
import { Backup, RaftNode, StateMachine } from "@effect-raft/core"
import { FileAdmin } from "@effect-raft/storage-file"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as FileCluster from "../support/FileCluster.ts"
import { waitUntil } from "../support/FileCluster.ts"

const name = "test/Total"
const define = StateMachine.Service<"Total">()

const stateAndQueries = {
  state: Schema.Int,
  initial: 0,
  queries: { Total: { success: Schema.Int, read: (total: number) => total } }
}
const commandsThatAdd = (amount: number) => ({
  Add: { apply: (total: number) => ({ state: total + amount }) }
})

// The three binaries. `Add` adds 1 in version 0, and 10 in version 1, so a total shows which version has run.
const OnlyV0 = define(name, { ...stateAndQueries, commands: commandsThatAdd(1) })
const BothVersions = define(name, { previous: OnlyV0, commands: commandsThatAdd(10) })
const OnlyV1 = define(name, { ...stateAndQueries, version: 1, commands: commandsThatAdd(10) })

const voters = ["n1", "n2", "n3"]

/** A part of the error with which `OnlyV1` refuses data that needs version 0. */
const refusal = "needs version 0 of test/Total, but this binary begins with version 1"

describe.concurrent("a binary from which version 0 of an in-memory state machine was deleted", () => {
  /** The services of a running node. The three classes share one key, so any of them finds the methods. */
  type Services = Context.Context<"Total" | RaftNode.RaftNode>
  const nodeOf = (services: Services) => Context.get(services, RaftNode.RaftNode)
  const awaitLeader = (services: Services) =>
    waitUntil(nodeOf(services).status, ({ leader }) => leader !== null)
  const add = (services: Services) =>
    Effect.andThen(awaitLeader(services), Context.get(services, OnlyV0).Add())
  const total = (services: Services) =>
    Effect.andThen(awaitLeader(services), Context.get(services, OnlyV0).Total())
  /** Waits until the node no longer needs version 0 to load its data. */
  const awaitDeletable = (services: Services) =>
    waitUntil(nodeOf(services).status, ({ machines }) => machines[0]!.oldestVersion === 1)

  it.live(
    "can be rolled out and back after the switch, and then works on a lagging follower and a new member",
    () =>
      Effect.gen(function* () {
        const cluster = yield* FileCluster.make(voters, { consistencyCheckInterval: "200 millis" })

        // While the cluster runs version 0, the binary refuses to start. (`start` restarts a running node.)
        const [n1] = yield* Effect.forEach(voters, (id) => cluster.start(id, OnlyV0))
        yield* add(n1!)
        assert.strictEqual(yield* total(n1!), 1)
        assert.include((yield* Effect.flip(cluster.start("n1", OnlyV1))).message, refusal)

        // The cluster switches to version 1, and each node replaces the start of its log with a snapshot.
        const upgraded = yield* Effect.forEach(voters, (id) => cluster.start(id, BothVersions))
        for (const services of upgraded) {
          yield* awaitDeletable(services)
          assert.isAbove((yield* nodeOf(services).log).baseIndex, 2)
        }

        // The binary is rolled out, and then rolled back on n1. Each restarted node adds 10, which makes 41.
        for (const id of voters) yield* add(yield* cluster.start(id, OnlyV1))
        yield* add(yield* cluster.start("n1", BothVersions))

        // n3 misses a command, and catches up.
        yield* cluster.stop("n3")
        yield* add(yield* cluster.start("n1", OnlyV1))
        const lagging = yield* cluster.start("n3", OnlyV1)
        assert.strictEqual(yield* total(lagging), 51)

        // A new member joins, adds 10, and restarts.
        const joined = yield* cluster.start("n4", OnlyV1)
        const leader = yield* cluster.leader
        yield* leader.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "n4" })
        yield* add(joined)
        assert.strictEqual(yield* total(joined), 61)
        const restarted = yield* cluster.start("n4", OnlyV1)
        assert.strictEqual(yield* total(restarted), 61)
      })
  )

  it.live("can create a new cluster, and restart on its data", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      for (const expected of [10, 20]) {
        const services = yield* cluster.start("n1", OnlyV1)
        yield* add(services)
        assert.strictEqual(yield* total(services), expected)
      }
    })
  )

  it.live("refuses a backup from before the switch to version 1, and restores a later one", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      /**
       * Runs `Add`, and takes a backup. Returns an effect that opens it, because it can be read only once per
       * opening.
       */
      const takeBackup = Effect.fnUntraced(function* (services: Services) {
        yield* add(services)
        const chunks = yield* Stream.runCollect((yield* nodeOf(services).backup).bytes)
        return Backup.open(Stream.fromIterable(chunks))
      }, Effect.scoped)
      const openOldBackup = yield* takeBackup(yield* cluster.start("n1", OnlyV0))
      const upgraded = yield* cluster.start("n1", BothVersions)
      yield* awaitDeletable(upgraded)
      const openNewBackup = yield* takeBackup(upgraded)

      /** Restores a backup into the directory of a new cluster, whose node is not started yet. */
      const restore = Effect.fnUntraced(function* (open: typeof openOldBackup) {
        const restored = yield* FileCluster.make(["n1"])
        const { contents, header } = yield* open
        const { clusterName, groupId, nodeId, snapshot: meta } = header
        const directory = restored.directoryOf(nodeId)
        yield* FileAdmin.restore({ directory, owner: { clusterName, groupId, nodeId }, meta, contents })
        return restored
      })

      // The binary can neither load the old backup nor start on it. One with both versions still can start.
      assert.include((yield* Effect.flip(Backup.load(yield* openOldBackup, [OnlyV1]))).message, refusal)
      const fromOldBackup = yield* restore(openOldBackup)
      assert.include((yield* Effect.flip(fromOldBackup.start("n1", OnlyV1))).message, refusal)
      assert.strictEqual(yield* total(yield* fromOldBackup.start("n1", BothVersions)), 1)

      // It can do both with the new backup, which has one `Add` of each version.
      yield* Backup.load(yield* openNewBackup, [OnlyV1])
      const fromNewBackup = yield* restore(openNewBackup)
      assert.strictEqual(yield* total(yield* fromNewBackup.start("n1", OnlyV1)), 11)
    }).pipe(Effect.provide(Digest.layerWebCrypto))
  )
})
