/**
 * Runs the application of `Shop.ts` on a real node, for `record.ts`, and leaves these files in a directory:
 *
 * - `data`: the node's data directory, after a clean stop.
 * - `earlier.db`: the database as it was before the second migration. A test puts it into a copy of `data`, as
 *   if the database had lost its last commits, so that the node must replay the log when it starts.
 * - `shop.backup`: a backup of the final state.
 * - `archive`: the first backup, and the log that follows it.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import * as Archive from "@effect-raft/archive/Archive"
import { Backup, type RaftConfig, StateMachine } from "@effect-raft/core"
import * as ConsistencyCheck from "@effect-raft/core/internal/machines/checks/ConsistencyCheck"
import { makeReplicas } from "@effect-raft/core/unstable"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Bytes, Effect, Layer, Stream } from "effect"
import * as Digest from "effect/crypto/Digest"
import { startingAt } from "./RecordingClock.ts"
import * as App from "./Shop.ts"

const failedJobs = RaftNode.use((node) => node.scheduled({ state: "Failed" }))

/** Waits until the archive has all writes. */
const awaitArchived = App.waitUntil(
  RaftNode.use((node) => node.status),
  ({ archive }) => archive?.lagMillis === 0
)

/** Waits until the shop is over its quota, or until it is back under it. */
const awaitQuota = (expected: { readonly isOver: boolean }) =>
  App.waitUntil(
    App.Shop.Node.use((node) => node.status),
    ({ isOverQuota = false }) => isOverQuota === expected.isOver
  )

/**
 * Adds a block of seats and orders one of them. This leaves pending timers, a failed job and three
 * idempotency keys. Returns the replies that are kept under those keys.
 */
const sell = Effect.fnUntraced(function* (block: string, priority: number) {
  const shop = yield* App.Shop
  // Seat 1 will be ordered, seat 2 stays held, and seat 3 will be released. The timer of seat 4 is due at
  // once.
  for (const number of [1, 2, 3]) yield* App.asAnn(shop.Hold({ seat: `${block}${number}`, hours: 12 }))
  yield* App.asAnn(shop.Hold({ seat: `${block}4`, hours: 0 }))
  const replies = yield* App.callWithKeys(block)
  // The payment of each order fails, and orders are numbered from 1.
  yield* App.waitUntil(failedJobs, ({ length }) => length === replies.orderId)
  yield* shop.Release({ seat: `${block}3` })

  // The remaining commands only add unusual entries to the log.
  yield* shop.DrawLots({ above: priority })
  yield* shop.WriteNotes()
  yield* Effect.flip(shop.Crash())
  return replies
})

/**
 * Restores the backup in `file` without a node, and returns the digest of each state machine. A digest also
 * covers sessions, idempotency keys and the schedule.
 */
export const computeDigests = Effect.fnUntraced(
  function* (file: string) {
    const { contents, header } = yield* Backup.open(Stream.succeed(new Uint8Array(fs.readFileSync(file))))
    const noFiles = undefined
    const replicas = makeReplicas(
      [App.Shop.internals.machine, App.Venue.internals.machine],
      noFiles,
      (machine, open) => (machine.isDatabase ? App.Shop : App.Venue).internals.makeReplica(machine, open)
    )
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    // With a clock that stands still, no step seems slow, so the computation never pauses.
    return yield* ConsistencyCheck.compute(replicas.digest(), () => 0)
  },
  Effect.scoped,
  Effect.provide(Digest.layerWebCrypto)
)

/** What tests must find in the recorded files. `record.ts` saves it as `expected.json`. */
export type Expected = Effect.Success<ReturnType<typeof record>>

/** Runs the node four times on the same data directory, each time with a later clock. */
export const record = Effect.fnUntraced(function* (directory: string) {
  const data = path.join(directory, "data")
  const backupFile = path.join(directory, "shop.backup")
  const databaseFile = path.join(data, "state.0.db")

  /**
   * Starts the node for the duration of an effect. It compares digests often, so that the archive gets some.
   */
  const withNode = (config: RaftConfig.RaftConfig, shop = App.Shop) => {
    const jobs = shop.layerJobs({
      Pay: () => Effect.fail(new StateMachine.PermanentFailure({ message: "the card was declined" })),
      Mail: () => Effect.void
    })
    const archive = Archive.make({ url: `file:${directory}/archive` })
    const node = App.layer(data, { consistencyCheckInterval: "20 millis", ...config }, shop)
    return Effect.provide(Layer.provideMerge(jobs, archive.layer(node)))
  }

  // Run 1: before the second migration, block A is sold, and the node takes a snapshot.
  const repliesOfA = yield* Effect.gen(function* () {
    yield* awaitArchived
    const replies = yield* sell("A", 0)
    yield* App.Shop.use((shop) => shop.PrintVouchers())
    yield* awaitArchived
    return replies
  }).pipe(withNode({ snapshotEveryEntries: 15 }, App.ShopBeforeMigration), startingAt("2026-03-01T01:28:00Z"))
  const earlierDatabase = fs.readFileSync(databaseFile)

  // Run 2: the database is over its quota. It then has additional triggers, so a command is logged with a
  // flag that tells a replay to create them too.
  yield* Effect.gen(function* () {
    yield* awaitQuota({ isOver: true })
    yield* App.Shop.use((shop) => shop.Release({ seat: "A1" }))
    yield* awaitArchived
  }).pipe(withNode({ diskQuotaBytes: 4096 }, App.ShopBeforeMigration), startingAt("2026-03-01T01:29:00Z"))

  // Run 3: the quota is lifted.
  yield* Effect.andThen(awaitQuota({ isOver: false }), awaitArchived).pipe(
    withNode({}, App.ShopBeforeMigration),
    startingAt("2026-03-01T01:29:30Z")
  )

  // Run 4: the second migration is applied, the cron is due, and block B is sold.
  const expected = yield* Effect.gen(function* () {
    const replies = { A: repliesOfA, B: yield* sell("B", 10) }
    // A node hashes the next slice of a large database at the first entry of each interval of 2 seconds
    // (`scrubMillis`). So `Report` causes such a step, and the archive gets the digests that follow it.
    yield* Effect.sleep("2 seconds")
    yield* App.Shop.use((shop) => shop.Report())
    yield* awaitArchived
    const { bytes, header } = yield* RaftNode.use((node) => node.backup)
    fs.writeFileSync(backupFile, Bytes.concat(yield* Stream.runCollect(bytes)))
    return { index: header.snapshot.lastIndex, replies, contents: yield* App.contents }
  }).pipe(Effect.scoped, withNode({}), startingAt("2026-03-01T01:30:00Z"))

  // The archive has taken further backups after migrations. Without them, an export has to replay all
  // segments.
  const laterBackups = fs.globSync("archive/*/backups/*", { cwd: directory }).toSorted().slice(1)
  for (const name of laterBackups) fs.rmSync(path.join(directory, name))

  fs.writeFileSync(path.join(directory, "earlier.db"), earlierDatabase)
  return {
    ...expected,
    node: process.versions.node,
    sqlite: process.versions["sqlite"],
    digests: yield* computeDigests(backupFile)
  }
})
