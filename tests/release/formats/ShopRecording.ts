/**
 * Runs the application of `Shop.ts` on a real node, for `record.ts`, and leaves these files in a directory:
 *
 * - `data`: the node's data directory, after a clean stop.
 * - `earlier.db`: the database as it was before the second migration. A test puts it into a copy of `data`,
 *   as if the database had lost its last commits, so that the node must replay the log when it starts.
 * - `shop.backup`: a backup of the final state.
 * - `archive`: the first backup, and the log that follows it.
 *
 * The node runs four times on the same data directory, each time with a later clock. No test calls `record`:
 * it runs once for each release, and `files.process.test.ts` reads the files that it has left.
 */
import * as assert from "node:assert/strict"
import * as fs from "node:fs"
import * as path from "node:path"
import * as Archive from "@effect-raft/archive/Archive"
import { Caller, type RaftConfig, StateMachine } from "@effect-raft/core"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Effect, Layer } from "effect"
import { writeBackup } from "./BackupFile.ts"
import { startingAt } from "./RecordingClock.ts"
import * as App from "./Shop.ts"
import { computeDigests } from "./ShopDigests.ts"

/** What tests must find in the recorded files. `record.ts` saves it as `expected.json`. */
export type Expected = Effect.Success<ReturnType<typeof record>>

/** Writes the files to `directory`, and returns what tests must find in them. */
export const record = Effect.fnUntraced(function* (directory: string) {
  const backupFile = path.join(directory, "shop.backup")

  const repliesOfA = yield* sellBeforeMigration(directory)
  assert.ok(hasSnapshot(directory), "The first run has left no snapshot")
  const earlierDatabase = fs.readFileSync(path.join(directory, "data", "state.0.db"))

  yield* writeOverQuota(directory)
  yield* liftQuota(directory)
  const { contents, index, repliesOfB } = yield* migrateAndSell(directory, backupFile)

  removeLaterBackups(directory)
  fs.writeFileSync(path.join(directory, "earlier.db"), earlierDatabase)
  return {
    index,
    replies: { A: repliesOfA, B: repliesOfB },
    contents,
    node: process.versions.node,
    sqlite: process.versions["sqlite"],
    digests: yield* computeDigests(backupFile)
  }
})

/**
 * Run 1: before the second migration, block A is sold, and the node takes a snapshot. Returns the replies of
 * the sale.
 */
const sellBeforeMigration = (directory: string) =>
  runNode(
    {
      directory,
      startsAt: "2026-03-01T01:28:00Z",
      definition: App.ShopBeforeMigration,
      // This run logs about 21 entries, so the node takes one snapshot, and some entries follow it. `record`
      // asserts that the snapshot exists.
      config: { snapshotEveryEntries: 15 }
    },
    Effect.gen(function* () {
      // Let the archive take its first backup now, so that the sale is in the log that follows it.
      yield* awaitArchived
      const replies = yield* sell({ block: "A", waitlistPrioritiesAbove: 0, failedJobsAfterwards: 1 })
      yield* App.Shop.use((shop) => shop.PrintVouchers())
      yield* awaitArchived
      return replies
    })
  )

/**
 * Run 2: the database is over its quota. It then has additional triggers, so a command is logged with a flag
 * that tells a replay to create them too.
 */
const writeOverQuota = (directory: string) =>
  runNode(
    {
      directory,
      startsAt: "2026-03-01T01:29:00Z",
      definition: App.ShopBeforeMigration,
      // This is far less than the database already uses.
      config: { diskQuotaBytes: 4096 }
    },
    Effect.gen(function* () {
      yield* awaitQuota({ isOver: true })
      yield* App.Shop.use((shop) => shop.Release({ seat: "A1" }))
      yield* awaitArchived
    })
  )

/** Run 3: the node starts without the small quota, and logs that the database is no longer over it. */
const liftQuota = (directory: string) =>
  runNode(
    { directory, startsAt: "2026-03-01T01:29:30Z", definition: App.ShopBeforeMigration },
    Effect.andThen(awaitQuota({ isOver: false }), awaitArchived)
  )

/**
 * Run 4: the second migration is applied, the nightly cron is due, and block B is sold. Writes the final
 * state to `backupFile`, and returns its log index, its contents and the replies of the sale.
 */
const migrateAndSell = (directory: string, backupFile: string) =>
  runNode(
    { directory, startsAt: "2026-03-01T01:30:00Z", definition: App.Shop },
    Effect.gen(function* () {
      // Block A has the priorities 1 to 4, so its lots are not drawn again. Its failed job is still there.
      const repliesOfB = yield* sell({ block: "B", waitlistPrioritiesAbove: 10, failedJobsAfterwards: 2 })
      yield* causeScrubStep
      yield* awaitArchived
      const header = yield* writeBackup(backupFile)
      return { index: header.snapshot.lastIndex, repliesOfB, contents: yield* App.contents }
    })
  )

interface Sale {
  /** The name of the block, with which the names of its seats start. */
  readonly block: string
  /** The sale adds four rows to the waitlist, with the next four priorities, and draws lots for them. */
  readonly waitlistPrioritiesAbove: number
  /** How many failed jobs the shop has once this sale's payment has failed, with those of earlier sales. */
  readonly failedJobsAfterwards: number
}

/**
 * Adds a block of seats and orders one of them. This leaves pending timers, a failed job and three
 * idempotency keys. Returns the replies that are kept under those keys.
 */
const sell = Effect.fnUntraced(function* ({ block, failedJobsAfterwards, waitlistPrioritiesAbove }: Sale) {
  const shop = yield* App.Shop
  // Seat 1 will be ordered, seat 2 stays held, and seat 3 will be released. The timer of seat 4 is due at
  // once.
  for (const number of [1, 2, 3]) yield* App.asAnn(shop.Hold({ seat: `${block}${number}`, hours: 12 }))
  yield* App.asAnn(shop.Hold({ seat: `${block}4`, hours: 0 }))
  const replies = yield* App.callWithKeys(block)
  yield* App.waitUntil(failedJobs, ({ length }) => length === failedJobsAfterwards)
  yield* shop.Release({ seat: `${block}3` })

  // The remaining commands only add unusual entries to the log.
  yield* shop.DrawLots({ above: waitlistPrioritiesAbove })
  yield* shop.WriteNotes()
  yield* Effect.flip(shop.Crash())
  return replies
})

/**
 * The library's `scrubMillis`. In `rules.process.test.ts`, the test "have the constants of 0.1.0" pins it.
 */
const scrubInterval = "2 seconds"

/**
 * Logs an entry that causes a _scrub step_: at the first entry of each `scrubInterval`, a node hashes the
 * next slice of a large database, and stores the running hash in it. The vouchers of run 1 have made the
 * database large enough, and after a sleep of one whole interval, `Report` falls into a new one.
 *
 * The step itself is not asserted. Its result is checked by the test "an export of the shop's archive matches
 * the digests in its segments, …" in `files.process.test.ts`, which replays this entry and compares the
 * digest after it.
 */
const causeScrubStep = Effect.andThen(
  Effect.sleep(scrubInterval),
  App.Shop.use((shop) => shop.Report())
)

interface Run {
  /** The directory of the recording, which contains `data` and `archive`. */
  readonly directory: string
  /** What the node's clock shows when it starts, in ISO format. */
  readonly startsAt: string
  /** The shop with or without its second migration. */
  readonly definition: typeof App.Shop
  readonly config?: RaftConfig.RaftConfig
}

/**
 * Starts the node, runs `body` as the server, and stops the node cleanly. Every payment fails, and the node
 * compares digests often, so that the archive gets some.
 */
const runNode = <A, E, R>({ config, definition, directory, startsAt }: Run, body: Effect.Effect<A, E, R>) => {
  const jobs = definition.layerJobs({
    Pay: () => Effect.fail(new StateMachine.PermanentFailure({ message: "the card was declined" })),
    Mail: () => Effect.void
  })
  const archive = Archive.make({ url: `file:${directory}/archive` })
  const data = path.join(directory, "data")
  const node = App.layer(data, { consistencyCheckInterval: "20 millis", ...config }, definition)
  return body.pipe(
    Caller.asServer,
    Effect.provide(Layer.provideMerge(jobs, archive.layer(node))),
    startingAt(startsAt)
  )
}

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

const hasSnapshot = (directory: string) => fs.globSync("data/*.snapshot", { cwd: directory }).length > 0

/**
 * Removes the backups that the archive has taken after migrations, and keeps only its first one. An export
 * then has to replay all segments.
 */
const removeLaterBackups = (directory: string) => {
  const laterBackups = fs.globSync("archive/*/backups/*", { cwd: directory }).toSorted().slice(1)
  for (const name of laterBackups) fs.rmSync(path.join(directory, name))
}
