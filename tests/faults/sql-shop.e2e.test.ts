/** A database in real files beside machines in memory. */
import { Backup, RaftNode } from "@effect-raft/core"
import { FileAdmin } from "@effect-raft/storage-file"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { fileURLToPath } from "node:url"
import * as SqlBackup from "@effect-raft/sqlite/SqlBackup"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { start } from "../support/Command.ts"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import { waitUntil } from "../../packages/sqlite/test/support/FileCluster.ts"
import { namesIn } from "../../packages/sqlite/test/support/Files.ts"
import { app, Ledger, machines, sell, Shop, Visitors } from "../../packages/sqlite/test/support/Shop.ts"

const three = ["n1", "n2", "n3"]
const often = { snapshotEveryEntries: 20, snapshotTrailingEntries: 1 }

const sellSeats = (count: number) =>
  Effect.forEach(
    Array.from({ length: count }, (_, at) => at + 1),
    sell,
    { concurrency: 4 }
  )

/**
 * Runs the jobs until only the timers of unsold holds are left, checks that the machines agree, and returns
 * the orders.
 */
const settle = Effect.gen(function* () {
  const node = yield* RaftNode.RaftNode
  yield* waitUntil(node.status, ({ leader }) => leader !== null)
  yield* node.catchUp
  yield* waitUntil(node.scheduled(), (items) => items.every(({ key }) => Number(key) > 0))
  const { holds, orders, wrongReleases } = yield* (yield* Shop.Node).read((sql) => ({
    orders: sql.all<{ id: number; isPaid: number }>`SELECT * FROM orders`,
    holds: sql.all<{ seat: number }>`SELECT seat FROM holds`.map(({ seat }) => `${seat}`),
    wrongReleases: sql.all`SELECT * FROM wrongReleases`
  }))
  const ids = orders.map(({ id }) => id)
  const charged = (yield* (yield* Ledger).state()).map(({ order }) => order)
  const timers = (yield* node.scheduled()).map(({ key }) => key)
  assert.sameMembers(charged, ids)
  assert.sameMembers(timers, holds)
  assert.isTrue(orders.every(({ isPaid }) => isPaid === 1))
  assert.deepEqual([wrongReleases, yield* (yield* Visitors).state()], [[], 0])
  return ids
}).pipe(Effect.provide(Layer.fresh(app)))

/** Starts a cluster, and returns the services of each node, those of the leader first. */
const startAll = Effect.fnUntraced(function* <A, E>(
  cluster: Effect.Success<ReturnType<typeof FileCluster.make>>,
  start: (nodeId: string) => Effect.Effect<A, E>
) {
  const all = yield* Effect.forEach(three, (id) => Effect.map(start(id), (services) => ({ id, services })))
  const { nodeId } = yield* cluster.leader
  return all.toSorted((a, b) => Number(b.id === nodeId) - Number(a.id === nodeId))
})

/** Kills a process of the shop when it has acknowledged this many orders, and returns them. */
const sellUntilKilled = Effect.fnUntraced(function* (directory: string, count: number) {
  const program = fileURLToPath(new URL("./sql-shop-node.ts", import.meta.url))
  const shop = yield* start([directory], "", { program })
  yield* shop.waitForOutput(new RegExp(`^(?:(?:(?!order ).*\\n)*order .*\\n){${count}}`))
  shop.kill("SIGKILL")
  assert.strictEqual(yield* shop.ended, "SIGKILL")
  return Array.from(shop.stdout().matchAll(/^order (\d+)$/gm), ([, id]) => Number(id))
})

describe.concurrent("the shop in real files", () => {
  it.live(
    "after kill -9 the machines in memory replay the log up to the database, and no order is lost",
    () =>
      Effect.gen(function* () {
        const cluster = yield* FileCluster.make(["n1"])
        const acknowledged: Array<number> = []
        for (const count of [150, 150, 5])
          acknowledged.push(...(yield* sellUntilKilled(cluster.directoryOf("n1"), count)))
        assert.isEmpty((yield* FileAdmin.inspect(cluster.directoryOf("n1"))).snapshots)
        assert.strictEqual(new Set(acknowledged).size, acknowledged.length)
        assert.includeMembers(
          yield* Effect.provide(settle, yield* cluster.start("n1", machines)),
          acknowledged
        )
      })
  )

  it.live(
    "a follower gets all machines with their schedules in one snapshot, restarts, and runs them as leader",
    () =>
      Effect.gen(function* () {
        const cluster = yield* FileCluster.make(three, often)
        const [leader, follower] = yield* startAll(cluster, (id) => cluster.start(id, machines))
        yield* Effect.provide(sellSeats(2), follower!.services)
        yield* cluster.stop(follower!.id)
        yield* Effect.provide(sellSeats(30), leader!.services)
        const node = yield* cluster.leader
        yield* waitUntil(node.log, ({ baseIndex }) => baseIndex > 50)

        const { commitIndex } = yield* node.status
        const awaitApplied = RaftNode.RaftNode.use(({ status }) =>
          waitUntil(status, ({ appliedIndex }) => appliedIndex >= commitIndex)
        )
        yield* Effect.provide(awaitApplied, yield* cluster.start(follower!.id, machines))
        assert.include(namesIn(cluster.directoryOf(follower!.id)), "state.1.db")
        const restarted = yield* cluster.start(follower!.id, machines)
        yield* Effect.provide(awaitApplied, restarted)
        yield* node.transferLeadership({ to: follower!.id })
        assert.lengthOf(yield* Effect.provide(settle, restarted), 32)
      })
  )

  it.live("backups under load restore to a consistent shop, and convert to its database", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"], often)
      const backups = yield* Effect.gen(function* () {
        const node = yield* RaftNode.RaftNode
        yield* sellSeats(1)
        let sold = 1
        const load = yield* Effect.forEach(
          [1, 2, 3, 4],
          (seat) => Effect.forever(Effect.map(sell(seat), () => sold++)),
          { concurrency: "unbounded" }
        ).pipe(Effect.forkChild)
        const takeBackup = Effect.gen(function* () {
          const before = sold
          const acknowledged = yield* waitUntil(
            Effect.sync(() => sold),
            (now) => now > before + 5
          )
          return { acknowledged, chunks: yield* Stream.runCollect((yield* node.backup).bytes) }
        }).pipe(Effect.scoped)
        return yield* Effect.tap(
          Effect.replicateEffect(takeBackup, 3, { concurrency: 2 }),
          Fiber.interrupt(load)
        )
      }).pipe(Effect.provide(app), Effect.provide(yield* cluster.start("n1", machines)))
      yield* cluster.stop("n1")

      for (const { acknowledged, chunks } of backups) {
        const open = Backup.open(Stream.fromIterable(chunks))
        const restored = yield* FileCluster.make(["n1"])
        yield* Backup.load(yield* open, machines)
        const { contents, header } = yield* open
        const { clusterName, groupId, nodeId, snapshot: meta } = header
        const directory = restored.directoryOf(nodeId)
        yield* FileAdmin.restore({ directory, owner: { clusterName, groupId, nodeId }, meta, contents })
        const orders = yield* Effect.provide(settle, yield* restored.start("n1", machines))
        assert.isAtLeast(orders.length, acknowledged)
        assert.deepEqual(yield* Effect.provide(settle, yield* restored.start("n1", machines)), orders)

        const path = restored.directoryOf("shop.db")
        yield* SqlBackup.toFile(yield* open, path)
        using db = new DatabaseSync(path)
        assert.lengthOf(db.prepare("SELECT id FROM orders").all(), orders.length)
      }
    }).pipe(Effect.provide(Digest.layerWebCrypto))
  )

  it.live("a backup that waits for the log of a hanging disk fails when the node stops", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(three)
      const [leader, follower] = yield* startAll(cluster, (id) => cluster.start(id, machines))
      const node = Context.get(follower!.services, RaftNode.RaftNode)
      const hold = Context.get(leader!.services, Shop).Hold({ seat: 1, millis: 3_600_000 })
      yield* hold
      const { lastIndex } = yield* (yield* cluster.leader).status
      yield* waitUntil(node.log, ({ durableIndex }) => durableIndex >= lastIndex)
      cluster.hanging.add(follower!.id)
      yield* hold
      const backup = yield* Effect.forkChild(Effect.flip(node.backup), { startImmediately: true })
      // Reads are answered in order, so the backup is past its own.
      yield* node.catchUp
      yield* cluster.stop(follower!.id)
      assert.nestedPropertyVal(yield* Fiber.join(backup), "reason.cause._tag", "ShuttingDown")
    })
  )

  it.live.each([
    ["without a snapshot", {}],
    ["with snapshots", often]
  ] as const)("a recovered survivor %s has all machines and runs their schedules", ([, config]) =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(three, config)
      const [leader] = yield* startAll(cluster, (id) => cluster.start(id, machines))
      yield* Effect.provide(sellSeats(12), leader!.services)
      for (const id of three) yield* cluster.stop(id)
      yield* FileAdmin.recover({ directory: cluster.directoryOf(leader!.id) })
      for (const expected of [12, 13]) {
        const survivor = yield* cluster.start(leader!.id, machines)
        assert.lengthOf(yield* Effect.provide(settle, survivor), expected)
        yield* Effect.provide(sellSeats(1), survivor)
      }
    })
  )
})

class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY)", "INSERT INTO notes VALUES (99)"],
  commands: {
    Add: {
      success: Schema.Int,
      apply: (sql) => ({
        success: sql.get<{ id: number }>`INSERT INTO notes DEFAULT VALUES RETURNING id`!.id
      })
    }
  }
}) {}

describe.concurrent("a database in a running cluster", () => {
  const awaitState = (expected: RaftNode.MachineStatus["state"]) =>
    RaftNode.RaftNode.use(({ status }) =>
      waitUntil(status, ({ machines: [, notes] }) => notes!.state === expected)
    )

  it.live("is added and removed, and then the nodes start without it", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(three)
      const charge = (order: number) => Ledger.use(({ Charge }) => Charge({ order, key: `${order}` }))
      const add = Notes.use(({ Add }) => Add())
      const [first] = yield* startAll(cluster, (id) => cluster.start(id, Ledger))
      yield* Effect.provide(charge(1), first!.services)

      const both = [Ledger, Notes] as const
      const added = yield* startAll(cluster, (id) => cluster.start(id, both))
      for (const { services } of added) yield* Effect.provide(awaitState("Active"), services)
      assert.strictEqual(yield* Effect.provide(add, added[1]!.services), 100)
      const restarted = yield* cluster.start(added[1]!.id, both)
      yield* Effect.provide(awaitState("Active"), restarted)
      assert.strictEqual(yield* Effect.provide(add, restarted), 101)

      yield* (yield* cluster.leader).removeMachine(Notes.key)
      for (const id of three)
        yield* waitUntil(FileAdmin.inspect(cluster.directoryOf(id)), ({ snapshots }) =>
          snapshots.some(({ meta }) => meta?.removed !== undefined)
        )
      yield* Effect.provide(awaitState("Removed"), yield* cluster.start(added[1]!.id, both))

      for (const id of three) yield* cluster.stop(id)
      // The files may stay, or be deleted as the log message says.
      const directory = cluster.directoryOf("n1")
      for (const name of namesIn(directory))
        if (name.startsWith("state")) NodeFs.rmSync(NodePath.join(directory, name))
      for (const id of three)
        assert.strictEqual((yield* FileAdmin.inspect(cluster.directoryOf(id))).verdict._tag, "Sound")
      const without = yield* startAll(cluster, (id) => cluster.start(id, Ledger))
      yield* Effect.provide(charge(2), without[0]!.services)
      for (const { services } of without)
        assert.lengthOf(
          yield* Effect.provide(
            Ledger.use(({ state }) => state()),
            services
          ),
          2
        )
    })
  )
})
