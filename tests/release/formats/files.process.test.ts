/**
 * Checks that the data directories, backups and archives of each release can still be used. The files come
 * from three applications:
 *
 * - The _store_ (`Store.ts`) is the key-value store, plus an in-memory state machine of reminders.
 * - The _shop_ (`Shop.ts`) is a SQL machine that sells seats, plus an in-memory one, the _venue_.
 * - The _hooks_ (`PausedLanes.ts`) have jobs in lanes, some of which are paused.
 *
 * `Releases.ts` describes the recordings. If a test fails, fix the code, and never the recording.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { temporaryDirectory } from "../../support/Command.ts"
import * as PausedLanes from "./PausedLanes.ts"
import { startingAt } from "./RecordingClock.ts"
import {
  copyToTemporary,
  dayAfterRecording,
  exportShop,
  readJson,
  recordingsRoot,
  restore,
  scenario,
  unpackArchive,
  versions
} from "./Releases.ts"
import * as Shop from "./Shop.ts"
import * as ShopDigests from "./ShopDigests.ts"
import type * as ShopRecording from "./ShopRecording.ts"
import * as Store from "./Store.ts"

/** These releases had no lanes, and so have no recording of paused ones. */
const versionsBeforeLanes = ["85a80ca3c", "61baa8373"]

/**
 * Starts the shop on `directory`, and asserts that it has the recorded idempotency keys, contents and failed
 * jobs. The recording has sold two blocks of seats. Each has left one order, whose job `Pay` has failed.
 */
const checkShop = (directory: string, { contents, replies }: ShopRecording.Expected) =>
  Effect.gen(function* () {
    // Calls with the recorded keys get the recorded replies, and change nothing.
    for (const [block, recordedReplies] of Object.entries(replies))
      expect(yield* Shop.callWithKeys(block)).toEqual(recordedReplies)
    expect(yield* Shop.contents).toMatchObject(contents)

    // Each failed job can be retried, and still has its id and its payload.
    const payments = yield* Queue.unbounded<{ id: string; orderId: number }>()
    yield* Layer.build(
      Shop.Shop.layerJobs({
        Pay: ({ orderId }, { id }) => Queue.offer(payments, { id, orderId }),
        Mail: () => Effect.void
      })
    )
    const failedJobs = contents.scheduled.filter(({ state }) => state === "Failed")
    for (const [at, { orderId }] of Object.values(replies).entries()) {
      const { id } = failedJobs[at]!
      expect(yield* RaftNode.use((node) => node.retryScheduled(id))).toBe(true)
      expect(yield* Queue.take(payments)).toEqual({ id, orderId })
    }
  }).pipe(Effect.scoped, Effect.provide(Shop.layer(directory)))

/** Restores a release's backup of the store, and asserts that both state machines have the recorded state. */
const checkStoreBackup = Effect.fnUntraced(function* (version: string) {
  const directory = yield* restore(path.join(recordingsRoot, version, "all.backup"), Store.member)
  const allKeys = "/kv?prefix="
  const [answers, reminders] = yield* Effect.provide(
    Effect.all([Store.answersTo([allKeys]), Store.reminders]),
    Store.layer(directory)
  )
  const recordedAnswers = readJson(version, "http.json") as Record<string, Store.Answer>
  expect(reminders).toEqual(readJson(version, "reminders.json"))
  expect(answers).toMatchObject({ [allKeys]: recordedAnswers[allKeys] })
})

/**
 * Starts the hooks on `directory`. Asserts that the jobs of each paused tenant run only once that tenant's
 * lane is resumed.
 */
const checkPausedLanes = (directory: string) =>
  Effect.gen(function* () {
    const { laneOf, machines, otherTenants, pausedTenants } = PausedLanes
    const node = yield* RaftNode
    const delivered = yield* Queue.unbounded<string>()
    yield* Layer.build(PausedLanes.layerJobs((tenant) => Queue.offer(delivered, tenant)))
    /** Each state machine has one job for each tenant. */
    const expectDeliveries = Effect.fnUntraced(function* (tenants: ReadonlyArray<string>) {
      const expected = machines.flatMap(() => tenants)
      const actual = yield* Effect.forEach(expected, () => Queue.take(delivered))
      expect(actual.toSorted()).toEqual(expected.toSorted())
    })

    yield* expectDeliveries(otherTenants)
    for (const { schedule } of (yield* node.status).machines)
      expect(schedule.pausedLanes?.map(({ lane }) => lane).toSorted()).toEqual(pausedTenants)

    for (const tenant of pausedTenants) {
      yield* node.resumeSchedule(laneOf(tenant))
      yield* expectDeliveries([tenant])
    }
  }).pipe(Effect.scoped, Effect.provide(PausedLanes.layer(directory)))

for (const version of versions) {
  const file = (name: string) => path.join(recordingsRoot, version, name)
  const read = (name: string): unknown => readJson(version, name)

  describe(`the store's files of release ${version}`, () => {
    /** What the store has answered over HTTP, by the path of the request. */
    const recordedAnswers = read("http.json") as Record<string, Store.Answer>

    scenario("the store starts on its data directory, and has its keys, leases, sessions and schedule", () =>
      Effect.gen(function* () {
        const directory = yield* copyToTemporary(file("data"))
        yield* Effect.gen(function* () {
          expect(yield* Store.answersTo(Object.keys(recordedAnswers))).toMatchObject(recordedAnswers)
          expect(yield* Store.reminders).toEqual(read("reminders.json"))

          // The session still recognizes its command, so a duplicate gets the original index and reply.
          const { applied, session } = read("session.json") as Store.RecordedSession
          const repeated = yield* Store.sendInSession({
            index: LogIndex.make(session.index),
            term: Term.make(session.term)
          })
          expect(repeated).toEqual(applied)
        }).pipe(Effect.provide(Store.layer(directory)))
      })
    )

    scenario("the store's backup is restored with its keys and its reminders", () =>
      checkStoreBackup(version)
    )
  })

  if (!versionsBeforeLanes.includes(version))
    describe(`the lanes that release ${version} has paused`, () => {
      scenario("stay paused on their data directory", () =>
        Effect.flatMap(copyToTemporary(file("paused-lanes/data")), checkPausedLanes)
      )

      scenario("stay paused after a restore of their backup", () =>
        Effect.flatMap(restore(file("paused-lanes/all.backup"), PausedLanes.member), checkPausedLanes)
      )
    })

  describe(`the shop's files of release ${version}`, () => {
    const shop = read("shop/expected.json") as ShopRecording.Expected
    const hasRecordedSqlite = process.versions["sqlite"] === shop.sqlite

    // This also checks the venue's digest, which a starting node compares with the one in store.identity.
    scenario(
      "the shop starts on its cleanly stopped directory, and has its rows, idempotency keys and failed jobs",
      () =>
        Effect.gen(function* () {
          const directory = yield* copyToTemporary(file("shop/data"))
          yield* checkShop(directory, shop)
        })
    )

    // A migration may be replayed only on the version of SQLite that first ran it. CI runs this file on two
    // versions of Node, so that both branches are tested.
    scenario(
      `the shop replays a migration on SQLite ${shop.sqlite}; on any other version it fails, and leaves its database unchanged`,
      () =>
        Effect.gen(function* () {
          // With the database from before the second migration, the node must replay the log from there.
          const directory = yield* copyToTemporary(file("shop/data"))
          const database = path.join(directory, "state.0.db")
          fs.copyFileSync(file("shop/earlier.db"), database)
          if (hasRecordedSqlite) return yield* checkShop(directory, shop)

          const { message } = yield* RaftNode.use((node) => node.failure).pipe(
            Effect.provide(Shop.layer(directory)),
            Effect.flip
          )
          expect(message).toMatch(new RegExp(`runs migration 2.*with Node.js ${shop.node},`))
          expect(fs.readFileSync(database).equals(fs.readFileSync(file("shop/earlier.db")))).toBe(true)
        })
    )

    scenario("when the shop starts a day later, its recorded timers and its cron run", () =>
      Effect.gen(function* () {
        const directory = yield* copyToTemporary(file("shop/data"))
        // The nightly cron writes a report. Two timers release the holds on seat 2 of blocks A and B.
        const hasTodaysReport = (rows: ReadonlyArray<string>) => rows.includes("note 'report of 2026-03-02'")
        const hasHeldSeat = (rows: ReadonlyArray<string>) => rows.some((row) => /^seat .2/.test(row))
        const { rows } = yield* Shop.waitUntil(
          Shop.contents,
          ({ rows }) => hasTodaysReport(rows) && !hasHeldSeat(rows)
        ).pipe(Effect.provide(Shop.layer(directory)), startingAt(dayAfterRecording))
        const deletedRows = shop.contents.rows.filter((row) => !rows.includes(row))
        expect(deletedRows).toEqual(["seat A2 ann", "seat B2 ann"])
      })
    )

    scenario(
      "the shop's backup has the same digests, and is restored with its rows, idempotency keys and failed jobs",
      () =>
        Effect.gen(function* () {
          expect(yield* ShopDigests.computeDigests(file("shop/shop.backup"))).toEqual(shop.digests)
          yield* checkShop(yield* restore(file("shop/shop.backup"), Shop.member), shop)
        })
    )

    scenario(
      "an export of the shop's archive matches the digests in its segments, and has the same state as the backup",
      () =>
        Effect.gen(function* () {
          const backup = path.join(yield* temporaryDirectory, "exported.backup")
          const archive = yield* unpackArchive(version)
          const { errorLines, outputLines } = yield* exportShop(archive, backup, shop.index)
          // Unlike a node, an export replays a migration on another version of SQLite, but it warns.
          const hasWarned = errorLines.some((line) =>
            /the cluster ran migration 2 .* its result could differ/.test(String(line))
          )
          expect(hasWarned).toBe(!hasRecordedSqlite)
          expect(outputLines.join("\n")).toMatch(new RegExp(`last checked index\\D+${shop.index}\\b`))
          expect(yield* ShopDigests.computeDigests(backup)).toEqual(shop.digests)
        })
    )
  })
}

// Of the builds with format version 1, only the backups are still readable. They have no log entries, so the
// rules that have changed since then do not affect them.
describe("a backup with format version 1", () => {
  const build = "format-1"

  scenario("is restored with the store's keys and its reminders", () => checkStoreBackup(build))

  scenario("is restored with the shop's rows, idempotency keys and failed jobs", () =>
    Effect.gen(function* () {
      const directory = yield* restore(path.join(recordingsRoot, build, "shop/shop.backup"), Shop.member)
      yield* checkShop(directory, readJson(build, "shop/expected.json") as ShopRecording.Expected)
    })
  )
})
