/**
 * Tests nodes that run a SQL machine together with in-memory state machines, through crashes, snapshots,
 * backups and recovery. The SQL machine keeps its state in a database file, while the others are rebuilt from
 * a snapshot and the log, and yet all must stay consistent with each other.
 *
 * The application is the shop of `packages/sqlite/test/support/Shop.ts`. `Shop` is the SQL machine, with the
 * holds and the orders. `Ledger` records the charges, and `Visitors` counts pending timers; both are in
 * memory. The layer `app` runs the job that pays an order. Without it, the jobs stay in the schedule.
 *
 * Files and the clock are real. The nodes run in this process, with a transport in memory, except for the one
 * that the first test kills. `cluster.start` starts or restarts a node, and returns its services.
 */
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

const nodeIds = ["n1", "n2", "n3"]
const frequentSnapshots = { snapshotEveryEntries: 20, snapshotTrailingEntries: 1 }

/** Sells the seats from 1 to `count`, four at a time. */
const sellSeats = (count: number) =>
  Effect.forEach(
    Array.from({ length: count }, (_, index) => index + 1),
    sell,
    { concurrency: 4 }
  )

/**
 * Lets a node finish its jobs and short timers, checks that its three state machines are consistent, and
 * returns the ids of the orders.
 */
const settleAndCheck = Effect.gen(function* () {
  const node = yield* RaftNode.RaftNode
  const shop = yield* Shop.Node
  const ledger = yield* Ledger
  const visitors = yield* Visitors
  yield* waitUntil(node.status, ({ leader }) => leader !== null)
  yield* node.catchUp
  // A sale that was cut off before its checkout leaves a hold that lasts an hour. The key of that timer is
  // the seat, a positive number. All other timers and jobs have a negative key or none, and end soon.
  yield* waitUntil(node.scheduled(), (items) => items.every(({ key }) => Number(key) > 0))

  const { heldSeats, orders, wrongReleases } = yield* shop.read((sql) => ({
    orders: sql.all<{ id: number; isPaid: number }>`SELECT * FROM orders`,
    heldSeats: sql.all<{ seat: number }>`SELECT seat FROM holds`.map(({ seat }) => `${seat}`),
    wrongReleases: sql.all`SELECT * FROM wrongReleases`
  }))
  const orderIds = orders.map(({ id }) => id)
  const chargedOrderIds = (yield* ledger.state()).map(({ order }) => order)
  const timerKeys = (yield* node.scheduled()).map(({ key }) => key)
  assert.sameMembers(chargedOrderIds, orderIds, "each order was charged once")
  assert.sameMembers(timerKeys, heldSeats, "each hold has its timer")
  assert.isTrue(
    orders.every(({ isPaid }) => isPaid === 1),
    "each order is paid"
  )
  assert.deepEqual(wrongReleases, [], "no timer of a hold has fired early or twice")
  assert.strictEqual(yield* visitors.state(), 0, "each timer of a visitor has fired once")
  return orderIds
}).pipe(Effect.provide(Layer.fresh(app)))

/**
 * Starts or restarts the three nodes, and returns the id and the services of each. The leader comes first.
 */
const startAll = Effect.fnUntraced(function* <A, E>(
  cluster: Effect.Success<ReturnType<typeof FileCluster.make>>,
  start: (nodeId: string) => Effect.Effect<A, E>
) {
  const all = yield* Effect.forEach(nodeIds, (id) => Effect.map(start(id), (services) => ({ id, services })))
  const { nodeId: leaderId } = yield* cluster.leader
  return [...all.filter(({ id }) => id === leaderId), ...all.filter(({ id }) => id !== leaderId)]
})

/**
 * Runs the shop in a child process, and kills it once it has printed `count` orders. Returns the ids of all
 * orders that it has printed, which may be more.
 */
const sellUntilKilled = Effect.fnUntraced(function* (directory: string, count: number) {
  const program = fileURLToPath(new URL("./sql-shop-node.ts", import.meta.url))
  const shop = yield* start([directory], "", { program })
  // This matches any other lines, such as those of the log, followed by the line of one order.
  const upToNextOrder = "(?:(?!order ).*\\n)*order .*\\n"
  yield* shop.waitForOutput(new RegExp(`^(?:${upToNextOrder}){${count}}`))
  shop.kill("SIGKILL")
  assert.strictEqual(yield* shop.ended, "SIGKILL")
  return Array.from(shop.stdout().matchAll(/^order (\d+)$/gm), ([, id]) => Number(id))
})

/**
 * Takes three backups of a node, up to two at a time, while four customers buy seats. Returns the bytes of
 * each, and the number of sales that had been acknowledged before it began.
 */
const backUpUnderLoad = Effect.gen(function* () {
  const node = yield* RaftNode.RaftNode
  yield* sellSeats(1)
  let sold = 1
  const countSale = Effect.sync(() => {
    sold += 1
  })
  const load = yield* Effect.forEach(
    [1, 2, 3, 4],
    (seat) => Effect.forever(Effect.andThen(sell(seat), countSale)),
    { concurrency: "unbounded" }
  ).pipe(Effect.forkChild)
  const takeBackup = Effect.gen(function* () {
    // Wait for a few more sales, to be sure that the load is running.
    const before = sold
    const acknowledged = yield* waitUntil(
      Effect.sync(() => sold),
      (now) => now > before + 5
    )
    const backup = yield* node.backup
    return { acknowledged, chunks: yield* Stream.runCollect(backup.bytes) }
  }).pipe(Effect.scoped)
  const backups = yield* Effect.replicateEffect(takeBackup, 3, { concurrency: 2 })
  yield* Fiber.interrupt(load)
  return backups
})

describe.concurrent("the shop in real files", () => {
  it.live(
    "after kill -9, the in-memory state machines catch up with the database, and no order is lost",
    () =>
      Effect.gen(function* () {
        const cluster = yield* FileCluster.make(["n1"])
        const acknowledged: Array<number> = []
        for (const count of [150, 150, 5])
          acknowledged.push(...(yield* sellUntilKilled(cluster.directoryOf("n1"), count)))
        // There is no snapshot, so each start has to rebuild the in-memory state machines from the whole log.
        assert.isEmpty((yield* FileAdmin.inspect(cluster.directoryOf("n1"))).snapshots)
        assert.strictEqual(new Set(acknowledged).size, acknowledged.length, "no order id was given out twice")
        const restarted = yield* cluster.start("n1", machines)
        assert.includeMembers(yield* Effect.provide(settleAndCheck, restarted), acknowledged)
      })
  )

  it.live(
    "a follower gets all state machines and their jobs in one snapshot, restarts, and runs the jobs as leader",
    () =>
      Effect.gen(function* () {
        const cluster = yield* FileCluster.make(nodeIds, frequentSnapshots)
        const [leader, follower] = yield* startAll(cluster, (id) => cluster.start(id, machines))

        // The follower stops after 2 sales, and misses 30 more. It has far fewer than 50 entries, so it will
        // need a snapshot once the leader has compacted those.
        yield* Effect.provide(sellSeats(2), follower!.services)
        yield* cluster.stop(follower!.id)
        yield* Effect.provide(sellSeats(30), leader!.services)
        const leaderNode = yield* cluster.leader
        yield* waitUntil(leaderNode.log, ({ baseIndex }) => baseIndex > 50)

        // The follower catches up. Its database is then `state.1.db`, because each installed snapshot raises
        // that number.
        const { commitIndex } = yield* leaderNode.status
        const awaitApplied = RaftNode.RaftNode.use(({ status }) =>
          waitUntil(status, ({ appliedIndex }) => appliedIndex >= commitIndex)
        )
        yield* Effect.provide(awaitApplied, yield* cluster.start(follower!.id, machines))
        assert.include(namesIn(cluster.directoryOf(follower!.id)), "state.1.db")

        // It restarts from that snapshot, becomes the leader, and pays all orders.
        const restarted = yield* cluster.start(follower!.id, machines)
        yield* Effect.provide(awaitApplied, restarted)
        yield* leaderNode.transferLeadership({ to: follower!.id })
        assert.lengthOf(yield* Effect.provide(settleAndCheck, restarted), 2 + 30)
      })
  )

  it.live(
    "a backup that is taken under load restores to a consistent shop, and converts to a SQLite file",
    () =>
      Effect.gen(function* () {
        const cluster = yield* FileCluster.make(["n1"], frequentSnapshots)
        const services = yield* cluster.start("n1", machines)
        const backups = yield* backUpUnderLoad.pipe(Effect.provide(app), Effect.provide(services))
        yield* cluster.stop("n1")

        for (const { acknowledged, chunks } of backups) {
          // Check that the state machines can load the backup, and restore it into a new directory.
          const open = Backup.open(Stream.fromIterable(chunks))
          const restored = yield* FileCluster.make(["n1"])
          yield* Backup.load(yield* open, machines)
          const { contents, header } = yield* open
          const { clusterName, groupId, nodeId, snapshot: meta } = header
          const directory = restored.directoryOf(nodeId)
          yield* FileAdmin.restore({
            directory,
            owner: { clusterName, groupId, nodeId },
            meta,
            contents,
            jobs: "run"
          })

          // The restored node has at least as many orders as were acknowledged, and the same ones after a
          // restart.
          const orders = yield* Effect.provide(settleAndCheck, yield* restored.start("n1", machines))
          assert.isAtLeast(orders.length, acknowledged)
          assert.deepEqual(
            yield* Effect.provide(settleAndCheck, yield* restored.start("n1", machines)),
            orders
          )

          // The backup also converts to an ordinary SQLite file with as many orders.
          const path = restored.directoryOf("shop.db")
          yield* SqlBackup.toFile(yield* open, path)
          using db = new DatabaseSync(path)
          assert.lengthOf(db.prepare("SELECT id FROM orders").all(), orders.length)
        }
      }).pipe(Effect.provide(Digest.layerWebCrypto))
  )

  it.live("a backup that is waiting for a hanging disk fails when its node stops", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(nodeIds)
      const [leader, follower] = yield* startAll(cluster, (id) => cluster.start(id, machines))
      const node = Context.get(follower!.services, RaftNode.RaftNode)
      const hold = Context.get(leader!.services, Shop).Hold({ seat: 1, millis: 3_600_000 })

      // The first command reaches the follower's disk. Its write of the second one hangs.
      yield* hold
      const { lastIndex } = yield* (yield* cluster.leader).status
      yield* waitUntil(node.log, ({ durableIndex }) => durableIndex >= lastIndex)
      cluster.hanging.add(follower!.id)
      yield* hold

      // A backup begins with a linearizable read, and then waits until the log is durable up to the state
      // that it copies.
      const backup = yield* Effect.forkChild(Effect.flip(node.backup), { startImmediately: true })
      // `catchUp` is such a read too. Reads are answered in order, so afterwards the backup is waiting for
      // the disk.
      yield* node.catchUp
      yield* cluster.stop(follower!.id)
      assert.nestedPropertyVal(yield* Fiber.join(backup), "reason.cause._tag", "ShuttingDown")
    })
  )

  it.live.each([
    ["without a snapshot", {}],
    ["with snapshots", frequentSnapshots]
  ] as const)(
    "a node that is recovered as the only member, %s, has all orders and runs their jobs",
    ([, config]) =>
      Effect.gen(function* () {
        const cluster = yield* FileCluster.make(nodeIds, config)
        const [leader] = yield* startAll(cluster, (id) => cluster.start(id, machines))
        yield* Effect.provide(sellSeats(12), leader!.services)

        // All nodes stop, and the former leader is turned into a cluster of one.
        for (const id of nodeIds) yield* cluster.stop(id)
        yield* FileAdmin.recover({ directory: cluster.directoryOf(leader!.id) })

        // Start it twice. It sells one more seat each time, so the second start finds 13 orders.
        for (const orderCount of [12, 13]) {
          const survivor = yield* cluster.start(leader!.id, machines)
          assert.lengthOf(yield* Effect.provide(settleAndCheck, survivor), orderCount)
          yield* Effect.provide(sellSeats(1), survivor)
        }
      })
  )
})

/**
 * A SQL machine whose `Add` returns a new id. Its migrations insert the id 99, so the first new one is 100.
 */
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

describe.concurrent("a SQL machine in an existing cluster", () => {
  /** Waits until `Notes`, which is a node's second state machine, has this state. */
  const awaitNotesState = (expected: RaftNode.MachineStatus["state"]) =>
    RaftNode.RaftNode.use(({ status }) =>
      waitUntil(status, ({ machines: [, notes] }) => notes!.state === expected)
    )

  it.live("can be added and removed, and the nodes then start without its code and its files", () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(nodeIds)
      const charge = (order: number) => Ledger.use(({ Charge }) => Charge({ order, key: `${order}` }))
      const add = Notes.use(({ Add }) => Add())

      // The cluster begins with only an in-memory state machine.
      const [first] = yield* startAll(cluster, (id) => cluster.start(id, Ledger))
      yield* Effect.provide(charge(1), first!.services)

      // Restart all nodes with the SQL machine added. It works at a follower, also after another restart.
      const both = [Ledger, Notes] as const
      const added = yield* startAll(cluster, (id) => cluster.start(id, both))
      for (const { services } of added) yield* Effect.provide(awaitNotesState("Active"), services)
      const follower = added[1]!
      assert.strictEqual(yield* Effect.provide(add, follower.services), 100)
      const restarted = yield* cluster.start(follower.id, both)
      yield* Effect.provide(awaitNotesState("Active"), restarted)
      assert.strictEqual(yield* Effect.provide(add, restarted), 101)

      // Remove it, and wait until each node has a snapshot that records the removal. A node that restarts
      // with its code then still treats it as removed.
      yield* (yield* cluster.leader).removeMachine(Notes.key)
      for (const id of nodeIds)
        yield* waitUntil(FileAdmin.inspect(cluster.directoryOf(id)), ({ snapshots }) =>
          snapshots.some(({ meta }) => meta?.removed !== undefined)
        )
      yield* Effect.provide(awaitNotesState("Removed"), yield* cluster.start(follower.id, both))

      for (const id of nodeIds) yield* cluster.stop(id)
      // An operator may keep or delete the removed machine's files. Delete them at n1 only. Either way, the
      // directory must pass its inspection.
      const directory = cluster.directoryOf("n1")
      for (const name of namesIn(directory))
        if (name.startsWith("state")) NodeFs.rmSync(NodePath.join(directory, name))
      for (const id of nodeIds)
        assert.strictEqual((yield* FileAdmin.inspect(cluster.directoryOf(id))).verdict._tag, "Sound")

      // Start the nodes without the SQL machine. Each has the charge from the beginning, and a new one.
      const withoutNotes = yield* startAll(cluster, (id) => cluster.start(id, Ledger))
      yield* Effect.provide(charge(2), withoutNotes[0]!.services)
      const readCharges = Ledger.use(({ state }) => state())
      for (const { services } of withoutNotes)
        assert.lengthOf(yield* Effect.provide(readCharges, services), 2)
    })
  )
})
