/** The class of an old version is deleted from the code of a cluster with real files. */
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

const [name, success] = ["test/Total", Schema.Int]

/** `Add` adds 1 in version 0, and 10 in version 1. */
const inMemory = () => {
  const define = StateMachine.Service<"Total">()
  const add = (by: number) => ({ Add: { apply: (total: number) => ({ state: total + by }) } })
  const first = {
    state: Schema.Int,
    initial: 0,
    queries: { Total: { success, read: (total: number) => total } }
  }
  const V0 = define(name, { ...first, commands: add(1) })
  const V1 = define(name, { previous: V0, commands: add(10) })
  return { V0, V1, Alone: define(name, { ...first, version: 1, commands: add(10) }) }
}

const three = ["n1", "n2", "n3"]
const refusal = "needs version 0 of test/Total, but this binary begins with version 1"

describe.concurrent("a binary without version 0 of a state in memory", () => {
  const { Alone, V0, V1 } = inMemory()
  type Services = Context.Context<"Total" | RaftNode.RaftNode>
  const nodeOf = (services: Services) => Context.get(services, RaftNode.RaftNode)
  const awaitLeader = (services: Services) =>
    waitUntil(nodeOf(services).status, ({ leader }) => leader !== null)
  const add = (services: Services) => Effect.andThen(awaitLeader(services), Context.get(services, V0).Add())
  const total = (services: Services) =>
    Effect.andThen(awaitLeader(services), Context.get(services, V0).Total())
  const awaitDeletable = (services: Services) =>
    waitUntil(nodeOf(services).status, ({ machines }) => machines[0]!.oldestVersion === 1)

  it.live("is rolled out and back, and serves a lagging follower and a new member", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(three, { consistencyCheckInterval: "200 millis" })
      const [old] = yield* Effect.forEach(three, (id) => cluster.start(id, V0))
      yield* add(old!)
      assert.strictEqual(yield* total(old!), 1)
      assert.include((yield* Effect.flip(cluster.start("n1", Alone))).message, refusal)

      const upgraded = yield* Effect.forEach(three, (id) => cluster.start(id, V1))
      for (const services of upgraded) {
        yield* awaitDeletable(services)
        assert.isAbove((yield* nodeOf(services).log).baseIndex, 2)
      }
      for (const id of three) yield* add(yield* cluster.start(id, Alone))
      yield* add(yield* cluster.start("n1", V1))

      yield* cluster.stop("n3")
      yield* add(yield* cluster.start("n1", Alone))
      assert.strictEqual(yield* total(yield* cluster.start("n3", Alone)), 51)

      const added = yield* cluster.start("n4", Alone)
      yield* (yield* cluster.leader).changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "n4" })
      yield* add(added)
      assert.strictEqual(yield* total(added), 61)
      assert.strictEqual(yield* total(yield* cluster.start("n4", Alone)), 61)
    })
  )

  it.live("creates a cluster, which restarts", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      for (const expected of [10, 20]) {
        const services = yield* cluster.start("n1", Alone)
        yield* add(services)
        assert.strictEqual(yield* total(services), expected)
      }
    })
  )

  it.live("refuses a backup from before the switch, and restores a later one", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const takeBackup = Effect.fnUntraced(function* (services: Services) {
        yield* add(services)
        const chunks = yield* Stream.runCollect((yield* nodeOf(services).backup).bytes)
        return Backup.open(Stream.fromIterable(chunks))
      }, Effect.scoped)
      const before = yield* takeBackup(yield* cluster.start("n1", V0))
      const after = yield* takeBackup(yield* Effect.tap(cluster.start("n1", V1), awaitDeletable))
      const restore = Effect.fnUntraced(function* (open: typeof before) {
        const restored = yield* FileCluster.make(["n1"])
        const { contents, header } = yield* open
        const { clusterName, groupId, nodeId, snapshot: meta } = header
        const directory = restored.directoryOf(nodeId)
        yield* FileAdmin.restore({ directory, owner: { clusterName, groupId, nodeId }, meta, contents })
        return restored
      })

      assert.include((yield* Effect.flip(Backup.load(yield* before, [Alone]))).message, refusal)
      const old = yield* restore(before)
      assert.include((yield* Effect.flip(old.start("n1", Alone))).message, refusal)
      assert.strictEqual(yield* total(yield* old.start("n1", V1)), 1)

      yield* Backup.load(yield* after, [Alone])
      assert.strictEqual(yield* total(yield* (yield* restore(after)).start("n1", Alone)), 11)
    }).pipe(Effect.provide(Digest.layerWebCrypto))
  )
})
