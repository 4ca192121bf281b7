/**
 * Checks that this commit still understands what earlier releases have written and sent.
 * docs/compatibility.md says what we promise. A failure here usually means that a change would break an
 * upgrade, so fix the code, and never the recording.
 *
 * `formats/record.ts` has made one directory of _recordings_ for each release: encoded messages, data
 * directories, backups and an archive, together with what that release read from them. The tests give these
 * to real codecs, to single nodes with real files, and to the CLI, all within this process.
 *
 * The files come from five applications:
 *
 * - The _store_ (`formats/Store.ts`) is the key-value store, plus an in-memory state machine of reminders.
 * - The _shop_ (`formats/Shop.ts`) is a SQL machine that sells seats, plus an in-memory one, the _venue_.
 * - The _orders_ (`formats/Workflows.ts`) are workflows.
 * - The _purchases_ (`formats/SharedWorkflows.ts`) are workflows that share their children.
 * - The _hooks_ (`formats/PausedLanes.ts`) have jobs in lanes, some of which are paused.
 *
 * Further tests pin the rules that decide what a log entry does, and check that a format version which this
 * commit cannot read is refused.
 */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { NewerBackup } from "@effect-raft/core/internal/machines/backup/BackupErrors"
import { BinaryTooOld } from "@effect-raft/core/RaftError"
import { UnsupportedFormat } from "@effect-raft/core/RaftStorage"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as CopyFormat from "@effect-raft/sqlite/internal/files/CopyFormat"
import { toCall } from "@effect-raft/core/internal/machines/model/IdempotencyKey"
import * as KeyTable from "@effect-raft/core/internal/machines/sessions/KeyTable"
import * as Database from "@effect-raft/sqlite/internal/sql/Database"
import { addChecksum } from "@effect-raft/storage-file/internal/fs/StoreDirectory"
import * as Preamble from "@effect-raft/transport-tcp/internal/frames/Preamble"
import { assert, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { scenario as liveScenario, temporaryDirectory } from "../support/Command.ts"
import { metaAt } from "../support/fixtures/Meta.ts"
import * as InProcess from "../support/InProcess.ts"
import * as ClientFormats from "./formats/ClientFormats.ts"
import * as LargeState from "./formats/LargeState.ts"
import { recorders, type Recording } from "./formats/Machines.ts"
import * as PausedLanes from "./formats/PausedLanes.ts"
import * as PeerFormats from "./formats/PeerFormats.ts"
import type { Format, Recorded } from "./formats/Recorded.ts"
import { startingAt } from "./formats/RecordingClock.ts"
import * as SharedWorkflows from "./formats/SharedWorkflows.ts"
import * as Shop from "./formats/Shop.ts"
import * as ShopDigests from "./formats/ShopDigests.ts"
import type * as ShopRecording from "./formats/ShopRecording.ts"
import * as Store from "./formats/Store.ts"
import * as Workflows from "./formats/Workflows.ts"
import * as Orders from "./upgrade/Orders.ts"
import { RaftWorkflows } from "@effect-raft/workflows/RaftWorkflows"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as KvCalls from "./formats/KvCalls.ts"
import * as ReplicatedRules from "./formats/ReplicatedRules.ts"
import { constantOf } from "../../tools/docs/reference/Source.ts"

const recordingsRoot = path.join(import.meta.dirname, "formats")

/**
 * The releases that have a directory of recordings. A commit that counts as released is named by its hash.
 */
const versions = fs.readdirSync(recordingsRoot).filter((name) => /^(\d+\.\d+\.\d+|[\da-f]{9})$/.test(name))

/** These releases had no lanes, and so have no recording of paused ones. */
const versionsBeforeLanes = ["85a80ca3c", "61baa8373"]

/**
 * These releases did not store which children a workflow had read. Once their dead workflows have outlived
 * `keepFinished`, such a child may be gone, so a retry needs `force`.
 */
const versionsBeforeLinks = ["85a80ca3c", "61baa8373"]

/** Each file of recorded messages, with today's codecs for them. */
const protocols: Record<string, Readonly<Record<string, Format>>> = {
  "peers.json": PeerFormats.formats,
  "clients.json": ClientFormats.formats
}

/**
 * Every release finishes its recordings with the clock set to 01:30 on 1 March 2026. The tests set theirs to
 * a minute later, because the recorded timers, idempotency keys and failed jobs would have expired by today.
 */
const minuteAfterRecording = "2026-03-01T01:31:00Z"
const dayAfterRecording = "2026-03-02T01:31:00Z"
const monthAfterRecording = "2026-04-01T01:31:00Z"

/** Declares a test whose clock runs at real speed, but starts a minute after the recording. */
const scenario: typeof liveScenario = (name, test) =>
  liveScenario(name, () => test().pipe(startingAt(minuteAfterRecording)))

/** In an archive's segment and in the copy of a database, the format version follows 8 bytes of magic. */
const formatVersionOffset = 8

/** A node writes to its data directory, so the tests start nodes only on copies of the recorded ones. */
const copyToTemporary = Effect.fnUntraced(function* (recorded: string) {
  const directory = path.join(yield* temporaryDirectory, "copy")
  fs.cpSync(recorded, directory, { recursive: true })
  return directory
})

/**
 * Returns a temporary directory with the shop's archive. The recording is a tar file, because the archive's
 * paths are too long for Git on Windows.
 */
const unpackArchive = Effect.fnUntraced(function* (version: string) {
  const cwd = yield* temporaryDirectory
  // GNU tar would take the drive letter of an absolute path for a host.
  fs.copyFileSync(path.join(recordingsRoot, version, "shop/archive.tar"), path.join(cwd, "archive.tar"))
  execFileSync("tar", ["-xf", "archive.tar"], { cwd })
  return path.join(cwd, "archive")
})

/** Restores a backup with the CLI, for a cluster of this one member. Returns the new data directory. */
const restore = Effect.fnUntraced(function* (backup: string, { address, id }: typeof Store.member) {
  const directory = path.join(yield* temporaryDirectory, id)
  const flags = ["--directory", directory, "--node-id", id, "--member", `${id}=${address}`]
  const restored = yield* InProcess.run(["restore", backup, "--run-jobs", ...flags])
  expect([restored.code, restored.errorLines]).toEqual([0, []])
  return directory
})

/** Lets the CLI replay the shop's archive up to the log index `at`, and write the result to `backup`. */
const exportShop = (archive: string, backup: string, at: number | "latest") =>
  InProcess.run([
    "archive",
    "export",
    `file:${archive}`,
    backup,
    "--at",
    `${at}`,
    "--module",
    Shop.modulePath
  ])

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

const readJson = (version: string, name: string): unknown =>
  JSON.parse(fs.readFileSync(path.join(recordingsRoot, version, name), "utf8"))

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

/** Asserts that a plain retry of this dead workflow of an early release is refused. */
const expectRetryNeedsForce = Effect.fnUntraced(function* (id: string) {
  const { message } = yield* Effect.flip(RaftWorkflows.use(({ retry }) => retry(id)))
  expect(message).toMatch(/started by an earlier release.*--force/)
})

/**
 * Starts the purchases on `directory` twice: a minute after the recording, and a month later, when their
 * sleeps are over. Asserts that they execute only the steps that the recording has not.
 */
const checkPurchases = Effect.fnUntraced(function* (version: string, directory: string) {
  const { awaitState, Purchase, purchases } = SharedWorkflows
  const steps: Array<string> = []
  const node = SharedWorkflows.layer(directory, { onStep: (step) => steps.push(step), hasBug: () => false })

  // The upgrade leaves each purchase in its state.
  yield* Effect.forEach(purchases, ({ purchase, state }) => awaitState(purchase, state)).pipe(
    Effect.provide(node)
  )
  expect(steps).toEqual([])

  // A month later, the payments have outlived `keepFinished`. The suspended purchases continue by themselves,
  // and the dead ones are retried. One that has only read its payment must not be forced, or it would pay.
  const purchasesIn = (wanted: string) =>
    purchases.filter(({ state }) => state === wanted).map(({ purchase }) => purchase)
  const force = versionsBeforeLinks.includes(version)
  const suspended = purchasesIn("suspended")
  const dead = purchasesIn("failed")
  const retried = force ? dead.filter(({ id }) => id.endsWith("dead-payer")) : dead
  yield* Effect.gen(function* () {
    for (const purchase of suspended) yield* awaitState(purchase, "completed")
    for (const purchase of dead) {
      // Like any saved request, this duplicate lets old holds lapse.
      const id = yield* Purchase.execute(purchase, { discard: true })
      if (force) yield* expectRetryNeedsForce(id)
      if (!retried.includes(purchase)) continue
      yield* RaftWorkflows.use(({ retry }) => retry(id, { force }))
      yield* awaitState(purchase, "completed")
    }
  }).pipe(Effect.provide(node), startingAt(monthAfterRecording))
  expect(steps.toSorted()).toEqual([...suspended, ...retried].map(({ id }) => `ship ${id}`).toSorted())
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

describe("the calls that the next release will record", () => {
  it("include every command of the key-value store", () => {
    const called = new Set<string>(KvCalls.commands.map(({ _tag }) => _tag))
    const defined = Object.keys(KvMachine.internals.machine.definition.commands)
    expect(defined.filter((tag) => !called.has(tag))).toEqual([])
  })

  it("include every command and query of the state machine for Effect's cluster", () => {
    const { commands, queries } = recorders["cluster"]!.record()
    const called = [...commands, ...queries].map(({ value }) => (value as { readonly _tag: string })._tag)
    const { definition } = ClusterMachine.internals.machine
    const defined = Object.keys({ ...definition.commands, ...definition.queries })
    expect([...new Set(called)].toSorted()).toEqual(defined.toSorted())
  })
})

for (const version of versions) {
  const file = (name: string) => path.join(recordingsRoot, version, name)
  const read = (name: string): unknown => readJson(version, name)

  describe(`the messages and state machines of release ${version}`, () => {
    for (const [name, formats] of Object.entries(protocols))
      it(`each message in ${name} decodes to the recorded value, and encodes to the recorded bytes`, () => {
        // `kind` is on both sides so that a failure names the message.
        for (const [kind, recorded] of Object.entries(read(name) as Record<string, Recorded>))
          expect({ kind, ...formats[kind]!.reencode(recorded) }).toEqual({ kind, ...recorded })
      })

    // `apply` and `ask` repeat the recorded calls with today's code, and return what they would record now.
    const machineRecordings = read("machines.json") as Record<string, Recording>
    for (const [name, { queries, ...applied }] of Object.entries(machineRecordings)) {
      it(`the commands of the state machine "${name}" give the same replies and the same state`, () => {
        expect(recorders[name]!.apply(applied)).toEqual(applied)
      })

      it(`a snapshot of the state machine "${name}" is restored, and its clients get the same answers`, () => {
        expect(recorders[name]!.ask({ queries, ...applied })).toEqual({ queries })
      })
    }

    it("a large state is decoded from its frames, and has the same digest", () => {
      const state = LargeState.decode(fs.readFileSync(file("large-state.gz")))
      expect(LargeState.isEqual(state, LargeState.state)).toBe(true)
      expect({ digest: LargeState.computeDigest(state) }).toEqual(read("large-state.json"))
    })
  })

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

  scenario(`the sleeping, finished and dead workflows of release ${version} repeat no step`, () =>
    Effect.gen(function* () {
      const { dead, finished, sleeping } = Workflows.orders
      const directory = yield* copyToTemporary(file("workflows"))
      const steps: Array<string> = []
      const node = Workflows.layer(directory, { onStep: (step) => steps.push(step), hasBug: () => false })

      // A day later, the sleep is over. These requests have the keys of recorded workflows, so they only wait
      // for the results.
      yield* Effect.forEach([sleeping, finished], (order) => Orders.Order.execute(order)).pipe(
        Effect.provide(node),
        startingAt(dayAfterRecording)
      )
      expect(steps).toEqual(["charge sleeping"])

      // A month later, the dead one has outlived `keepFinished`. It still answers a repeated request, and can
      // be retried.
      yield* Effect.gen(function* () {
        const id = yield* Orders.start(dead)
        const workflows = yield* RaftWorkflows
        expect(yield* workflows.show(id)).toMatchObject({ state: "failed", error: "TypeError: a bug" })
        const force = versionsBeforeLinks.includes(version)
        if (force) yield* expectRetryNeedsForce(id)
        yield* workflows.retry(id, { force })
        yield* Orders.awaitState(id, "completed")
      }).pipe(Effect.provide(node), startingAt(monthAfterRecording))
      expect(steps).toEqual(["charge sleeping", "charge dead"])
    })
  )

  describe(`the sleeping, dead and waiting workflows of release ${version} that share children`, () => {
    scenario("repeat no step on their data directory", () =>
      Effect.flatMap(copyToTemporary(file("shared-workflows/data")), (directory) =>
        checkPurchases(version, directory)
      )
    )

    scenario("repeat no step after a restore of their backup", () =>
      Effect.flatMap(restore(file("shared-workflows/all.backup"), Workflows.member), (directory) =>
        checkPurchases(version, directory)
      )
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

// If one of these rules changed, two releases would compute different states from the same log.
// `formats/ReplicatedRules.ts` has the inputs, and the results of 0.1.0.
//
// A _slot_ is an idempotency key that a web page reuses for one command after another, each with a higher
// number. The key of such a command is the slot's name, a tab, and that number.
describe("the rules that every node applies", () => {
  const webUser = { kind: "web", id: "ann" } as const
  /** The metadata of the log entry that carries each command. */
  const entryMeta = metaAt(1)

  /**
   * Does what a node does with a command that has this idempotency key: unless the table already has an
   * answer for it, the command runs, and the table keeps its reply of one byte. Returns whether it has run.
   */
  const sendWithKey = (table: KeyTable.KeyTable, key: string): boolean => {
    const call = toCall({ key, digest: 0 }, webUser)
    if (table.findReply(call) !== undefined) return false
    table.recordReply(call, entryMeta, new Uint8Array(1))
    return true
  }

  it("have the constants of 0.1.0", () => {
    // `constantOf` reads the value from the source file, so the constant need not be exported.
    for (const [file, pinned] of Object.entries(ReplicatedRules.constants))
      for (const [name, value] of Object.entries(pinned))
        expect(constantOf(file, name), `${name} in ${file}`).toBe(value)
    expect({ inMemory: KeyTable.inMemory, inDatabase: KeyTable.inDatabase }).toEqual(
      ReplicatedRules.keyAllowances
    )
  })

  it("run and refuse the same commands of a slot as 0.1.0", () => {
    const table = new KeyTable.KeyTable()
    for (const { key, ...expected } of ReplicatedRules.slotKeys) {
      const runs = sendWithKey(table, key)
      expect({ runs, bytes: table.bytes }, key).toEqual(expected)
    }
  })

  it("store a slot in the same bytes as 0.1.0", () => {
    const { call, hex, reply } = ReplicatedRules.slotRecord
    const table = new KeyTable.KeyTable()
    table.recordReply(toCall(call, webUser), { ...entryMeta, uptimeMillis: 0 }, reply)
    expect(Buffer.concat([...table.snapshot().chunks]).toString("hex")).toBe(hex)
  })

  it("run the next command of a slot even if its user has no space left for keys, as 0.1.0 does", () => {
    const table = new KeyTable.KeyTable()
    expect(sendWithKey(table, `${ReplicatedRules.slot}\t1`)).toBe(true)

    // Fill the user's space with ordinary keys. Each is smaller than the slot, so there would be room again
    // without the slot.
    let ordinaryKeys = 0
    while (sendWithKey(table, `${ordinaryKeys}`)) ordinaryKeys++
    expect(table.bytes).toBeGreaterThanOrEqual(ReplicatedRules.keyAllowances.inMemory.callerBytes)

    expect(sendWithKey(table, `${ReplicatedRules.slot}\t2`)).toBe(true)
  })

  it("give SQL the same random values as 0.1.0", () => {
    const { entry, script, value } = ReplicatedRules.randomValues
    const database = Database.inMemory([])
    database.migrate([script], entry)
    expect(database.get`SELECT value FROM t`).toEqual({ value })
  })

  it("accept and refuse the same migrations as 0.1.0", () => {
    const { accepted, first, refused } = ReplicatedRules.migrations
    for (const script of accepted) expect(() => Database.inMemory([first, script]), script).not.toThrow()
    for (const script of refused) expect(() => Database.inMemory([first, script]), script).toThrow(Error)
  })

  it("check the foreign keys of the same tables after a migration as 0.1.0", () => {
    const { accepted, first, orphan, refused } = ReplicatedRules.migrationsWithOrphan
    // The orphan is a row whose parent is missing. A script fails exactly if the check reads that row's
    // table.
    const migrate = (script: string) => () => {
      const database = Database.inMemory([first])
      database.db.exec(`PRAGMA foreign_keys = OFF; ${orphan}`)
      database.migrate([script])
    }
    for (const script of accepted) expect(migrate(script), script).not.toThrow()
    for (const script of refused) expect(migrate(script), script).toThrow("rowid 1 refers to no row")
  })
})

// This commit reads format version 2 of data directories and archives, so 1 is older and 3 is newer.
describe.each([1, 3])("the unsupported format version %i", (found) => {
  const refusal = `has format version ${found}, but this binary reads only version 2. Use the binary that wrote it`

  scenario("of a data directory is refused, and its database is not opened", () =>
    Effect.gen(function* () {
      const directory = yield* copyToTemporary(path.join(recordingsRoot, "85a80ca3c/shop/data"))
      fs.writeFileSync(path.join(directory, "store.identity"), addChecksum(`{"formatVersion":${found}}`))
      const database = path.join(directory, "state.0.db")
      fs.writeFileSync(database, "an unknown layout")
      const { message } = yield* Effect.flip(Layer.build(Shop.layer(directory)))
      expect(message).toContain(`store.identity ${refusal}`)
      expect(fs.readFileSync(database, "utf8")).toBe("an unknown layout")
    })
  )

  scenario("of an archive's segments is refused, and no earlier state is offered instead", () =>
    Effect.gen(function* () {
      const archive = yield* unpackArchive("85a80ca3c")
      for (const name of fs.globSync("*/segments/*/*/*", { cwd: archive })) {
        const bytes = fs.readFileSync(path.join(archive, name))
        bytes.writeUInt32LE(found, formatVersionOffset)
        fs.writeFileSync(path.join(archive, name), bytes)
      }
      const { code, errorLines } = yield* exportShop(archive, `${archive}.backup`, "latest")
      expect([code, errorLines.join()]).toEqual([1, expect.stringContaining(refusal)])
      // For a damaged segment, the error would name the nearest states that can be exported.
      expect(errorLines.join()).not.toContain("nearest")
    })
  )
})

it("the copy of a database in a snapshot or backup is refused if it has a newer format version", () => {
  const emptyImage = { bytes: 0, checksum: 0 }
  const header = Buffer.from(CopyFormat.header(emptyImage.bytes, emptyImage.checksum))
  const newerVersion = 2
  header.writeUInt32LE(newerVersion, formatVersionOffset)
  expect(() => CopyFormat.unwrap([header])).toThrow(
    "has format version 2, but this binary reads only version 1"
  )
})

it("a binary that refuses a newer format names both versions, and says what to do", () => {
  const index = LogIndex.make(4711)
  const messages = [
    new UnsupportedFormat({ location: "data/n1/00000001.wal", found: 3, supported: 2 }).message,
    new NewerBackup({ found: 3, supported: 2 }).message,
    new BinaryTooOld({ machine: "app/Bank", index, version: 1, supported: 0 }).message,
    String(Preamble.checkVersion(3, Preamble.peerProtocol)),
    String(Preamble.checkVersion(2, Preamble.clientProtocol))
  ]

  assert.deepStrictEqual(messages, [
    "data/n1/00000001.wal has format version 3, but this binary reads only version 2. Use the binary that wrote it",
    "it has format version 3, but this binary supports only versions up to 2. Use a newer binary",
    "The group runs version 1 of app/Bank (index 4711), but this binary supports only versions up to 0. What to do: (1) Stop any rollback, and leave the running nodes as they are: a group cannot return to an earlier version. (2) Start this node on its directory with a binary that has version 1; its data is intact",
    "this node uses version 2 of the peer protocol, the other end uses version 3; run the same release on both",
    "this node uses version 1 of the client protocol, the other end uses version 2; run the same release on both"
  ])
})
