/**
 * Tests `Restore`, which creates a node's store from a backup. The store must have all of the backup's data,
 * or no node may open it. Most tests use files in memory, which can simulate a power failure.
 *
 * The restored cluster must not repeat an index or a term of the lost one, so `Continuation` gives the
 * snapshot a much higher index, which `restore` returns. That index is 100,000 for each second since the
 * start of 2026. If this is not above the backup's index, a billion indexes are skipped instead. The new term
 * is a thousandth of the new index.
 *
 * The option `continueAfter` is the time to use for this, in seconds since 1970. Several members need it,
 * because they must all arrive at the same index. It has to be within 30 minutes of the clock.
 */
import { writeFileSync } from "node:fs"
import type { LogStore } from "@effect-raft/core/RaftStorage"
import { ofVoters } from "@effect-raft/core/internal/raft/model/Membership"
import { snapshotOf } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as FileAdmin from "../../src/FileAdmin.ts"
import * as Inspect from "../../src/internal/admin/Inspect.ts"
import * as Restore from "../../src/internal/admin/Restore.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { fates } from "../support/Fates.ts"
import { entry } from "../support/Entries.ts"
import {
  directory,
  expectSnapshot,
  owner,
  segmentBytes,
  temporaryDirectory,
  withStore
} from "../support/Stores.ts"
import { sample } from "../../../../tools/vitest/Scale.ts"

/** The backup. Its index, size and term are arbitrary. */
const backupIndex = 42
const snapshot = snapshotOf(backupIndex, { sizeBytes: 1_300, term: 7 })
const meta = { ...snapshot.meta, membership: ofVoters({ n1: "127.0.0.1:7001" }) }
const metaOfTwoVoters = { ...meta, membership: ofVoters({ n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" }) }

/** The backup's bytes arrive in two pieces, which don't line up with the chunks of the snapshot's file. */
const contents = Stream.fromArray([snapshot.bytes.subarray(0, 700), snapshot.bytes.subarray(700)])
const options = { directory, segmentBytes, snapshotChunkBytes: 512 }

/** The second of the backup's last entry. It is second 0, in which the `TestClock` starts too. */
const backupSecond = Math.floor(meta.lastTimestampMillis / 1000)

/** That time is before 2026, so a restore with it skips a billion indexes. */
const skippedIndexes = 1_000_000_000
const restoredIndex = backupIndex + skippedIndexes
const restoredTerm = Term.make(1_000_000)
const restoredMeta = { ...meta, lastIndex: LogIndex.LogIndex.make(restoredIndex) }

const indexesPerSecond = 100_000

/** Restores the backup to these files. */
const restore = (files: MemoryLogFileSystem.MemoryLogFileSystem) =>
  Effect.provide(
    Restore.restore({ ...options, owner, meta, contents, continueAfter: backupSecond }),
    files.layer
  )

/**
 * Restores a backup that ends at `lastIndex` to new files, and returns the index after which the log
 * continues. Unless `overrides` has a `continueAfter`, the time comes from the clock.
 */
const indexAfterRestore = (
  lastIndex: number,
  overrides: Partial<Restore.RestoreOptions<never, never>> = {}
) => {
  const backupMeta = { ...meta, ...overrides.meta, lastIndex: LogIndex.LogIndex.make(lastIndex) }
  const restoring = Restore.restore({ ...options, owner, contents, ...overrides, meta: backupMeta })
  return Effect.provide(restoring, MemoryLogFileSystem.make().layer)
}

/**
 * Checks that a store has all that `restore` writes: the new term, the snapshot, and an empty log after it.
 */
const expectWhole = (store: LogStore) =>
  Effect.gen(function* () {
    const { base, blocks, hardState } = store.recovered
    assert.deepStrictEqual(hardState, { currentTerm: restoredTerm, votedFor: null })
    assert.deepStrictEqual(base, { index: restoredMeta.lastIndex, term: meta.lastTerm })
    assert.deepStrictEqual(blocks, [])
    yield* expectSnapshot(store, { meta: restoredMeta, bytes: snapshot.bytes })
  })

describe("a restored store", () => {
  it.effect("begins with the snapshot and accepts entries after it", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* restore(files)
      yield* withStore(
        files.layer,
        (store) =>
          Effect.andThen(
            expectWhole(store),
            store.write(append(entry({ index: restoredIndex + 1, term: 8 })))
          ),
        options
      )
      const report = yield* Effect.provide(Inspect.inspect(directory), files.layer)
      assert.strictEqual(report.verdict._tag, "Sound")
      assert.strictEqual(report.log?.lastIndex, restoredIndex + 1)
    })
  )

  it.effect("survives a power failure directly after the restore", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* restore(files)
      files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })
      yield* withStore(files.layer, expectWhole, options)
    })
  )

  it.effect("is complete on real files too, in a directory that did not exist", () =>
    Effect.gen(function* () {
      const path = `${yield* temporaryDirectory}/deep/down`
      yield* Restore.restore({ directory: path, owner, meta, contents, continueAfter: backupSecond })
      yield* withStore(NodeLogFileSystem.layer, expectWhole, { directory: path })
    }).pipe(Effect.scoped, Effect.provide(NodeLogFileSystem.layer))
  )
})

describe("a restore checks its option continueAfter: it", () => {
  it.effect("refuses a missing or invalid value for two members, and changes nothing", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const nowMillis = 1_800_000_000_000
      yield* TestClock.setTime(nowMillis)
      const nowMicros = nowMillis * 1000
      // The value is missing, an index instead of a time, a fraction, no number, or in the wrong unit.
      for (const continueAfter of [undefined, meta.lastIndex, 100.5, NaN, nowMicros]) {
        const restoring = Restore.restore({
          ...options,
          owner,
          meta: metaOfTwoVoters,
          contents,
          continueAfter
        })
        const { message } = yield* Effect.flip(Effect.provide(restoring, files.layer))
        // The message ends by suggesting the current time in seconds.
        assert.match(message, /continueAfter.*nothing was changed.*: 1800000000$/)
      }
      assert.strictEqual(files.operations(), 0)
    })
  )

  it.effect("refuses a string with a typed error", () =>
    Effect.gen(function* () {
      const path = `${yield* temporaryDirectory}/restored`
      // An environment variable that was not parsed. The public `FileAdmin.restore` checks the types.
      const fromEnvironment = String(backupSecond) as never
      const error = yield* Effect.flip(
        FileAdmin.restore({ directory: path, owner, meta, contents, continueAfter: fromEnvironment })
      )
      assert.strictEqual(error._tag, "InvalidOptions")
      assert.include(error.message, "continueAfter")
    }).pipe(Effect.scoped)
  )

  it.effect("refuses a time from before the backup or more than 30 minutes from now", () =>
    Effect.gen(function* () {
      const nowMillis = 1_800_000_000_000
      yield* TestClock.setTime(nowMillis)
      const isAccepted = (continueAfter: number, { backupMillis = 0 } = {}) =>
        Restore.restore({
          ...options,
          owner,
          meta: { ...meta, lastTimestampMillis: backupMillis },
          contents,
          continueAfter
        }).pipe(Effect.provide(MemoryLogFileSystem.make().layer), Effect.isSuccess)
      const minutesAgo = (minutes: number) => nowMillis / 1000 - minutes * 60
      const minutesAhead = (minutes: number) => nowMillis / 1000 + minutes * 60

      assert.isFalse(yield* isAccepted(minutesAhead(31)))
      assert.isFalse(yield* isAccepted(minutesAgo(31)))
      assert.isTrue(yield* isAccepted(minutesAgo(29)))

      // These backups were taken about a minute ago.
      assert.isFalse(yield* isAccepted(minutesAgo(2), { backupMillis: nowMillis - 60_000 }))
      assert.isTrue(
        yield* isAccepted(minutesAgo(1), { backupMillis: nowMillis - 59_500 }),
        "in the same second as the backup"
      )
    })
  )
})

describe("a restore chooses the new index: it", () => {
  it.effect("continues at an index that follows from the time, and grows by 100,000 each second", () =>
    Effect.gen(function* () {
      const nowMillis = Date.UTC(2027, 0, 1)
      yield* TestClock.setTime(nowMillis)
      const first = yield* indexAfterRestore(backupIndex)
      assert.strictEqual(yield* indexAfterRestore(backupIndex, { continueAfter: nowMillis / 1000 }), first)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* indexAfterRestore(backupIndex), first + indexesPerSecond)
    })
  )

  it.effect("skips a billion indexes if the backup's index is above the one that follows from the time", () =>
    Effect.gen(function* () {
      // The index for this time is about 3 * 10^12.
      yield* TestClock.setTime(Date.UTC(2027, 0, 1) + 1000)
      const highIndex = 2e15
      assert.strictEqual(yield* indexAfterRestore(highIndex), highIndex + skippedIndexes)
    })
  )

  // If the backup's timestamp decided, every restore of it would continue at the same index.
  it.effect("takes the index from the current time, even if the backup's timestamp is a year ahead", () =>
    Effect.gen(function* () {
      const nowMillis = Date.UTC(2027, 0, 1)
      yield* TestClock.setTime(nowMillis)
      const ahead = { ...meta, lastTimestampMillis: Date.UTC(2028, 0, 1) }
      const first = yield* indexAfterRestore(backupIndex, { meta: ahead, continueAfter: nowMillis / 1000 })
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* indexAfterRestore(backupIndex, { meta: ahead }), first + indexesPerSecond)
    })
  )

  // Indexes become revisions in the etcd API, and its Lua clients keep only 14 digits of a revision.
  it.effect("still continues at an index of at most 14 digits at the start of 2057", () =>
    Effect.gen(function* () {
      yield* TestClock.setTime(Date.UTC(2057, 0, 1))
      assert.isBelow(yield* indexAfterRestore(backupIndex), 1e14)
    })
  )

  it.effect(
    "skips a billion indexes for data from another system, so two members need no continueAfter",
    () =>
      Effect.gen(function* () {
        yield* TestClock.setTime(Date.UTC(2027, 0, 1))
        const index = yield* indexAfterRestore(backupIndex, { meta: metaOfTwoVoters, isImport: true })
        assert.strictEqual(index, restoredIndex)
      })
  )
})

describe("a restore checks its directory: it", () => {
  it.effect("refuses a directory that is not empty, and changes nothing", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* withStore(files.layer, (store) => store.write(vote(3, "n2")), options)
      const operations = files.operations()
      const failure = yield* Effect.flip(restore(files))
      assert.strictEqual(failure._tag, "DirectoryNotEmpty")
      assert.match(failure.message, /^\/store is not empty: it holds .*00000001\.wal.*nothing was changed/)
      assert.strictEqual(files.operations(), operations)
    })
  )

  it.live("accepts a directory with only lost+found", () =>
    Effect.gen(function* () {
      const path = yield* temporaryDirectory
      writeFileSync(`${path}/lost+found`, "")
      yield* Restore.restore({ directory: path, owner, meta, contents })
    }).pipe(Effect.scoped, Effect.provide(NodeLogFileSystem.layer))
  )

  it.live("refuses a directory with an unknown file, and names that file", () =>
    Effect.gen(function* () {
      const path = yield* temporaryDirectory
      writeFileSync(`${path}/letter.txt`, "dear")
      const failure = yield* Effect.flip(Restore.restore({ directory: path, owner, meta, contents }))
      assert.match(failure.message, /is not empty: it holds letter\.txt/)
    }).pipe(Effect.scoped, Effect.provide(NodeLogFileSystem.layer))
  )
})

describe("an interrupted restore", () => {
  it.effect("leaves a directory that no node opens if the backup's stream fails half-way", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const broken = Stream.concat(Stream.take(contents, 1), Stream.fail("cut off" as const))
      const failure = yield* Effect.flip(
        Effect.provide(Restore.restore({ ...options, owner, meta, contents: broken }), files.layer)
      )
      assert.strictEqual(failure, "cut off")

      const refusal = yield* Effect.flip(withStore(files.layer, () => Effect.void, options))
      assert.match(refusal.message, /an unfinished restore/)
      const inspection = yield* Effect.flip(Effect.provide(Inspect.inspect(directory), files.layer))
      assert.strictEqual(inspection.message, refusal.message)
    })
  )

  // A fate says which of the bytes and file names that were not fsynced survive the power failure.
  for (const [name, fate] of sample(fates)) {
    it.effect(`is complete, refused or not begun after a power failure at any operation: ${name}`, () =>
      Effect.gen(function* () {
        // Count the file operations of an undisturbed restore. With too few, the loop would prove little.
        const counted = MemoryLogFileSystem.make()
        yield* restore(counted)
        assert.isAtLeast(counted.operations(), 20)

        for (let operation = 0; operation < counted.operations(); operation++) {
          const files = MemoryLogFileSystem.make()
          files.powerOffAfter(operation)
          yield* Effect.ignore(restore(files))
          files.restart(fate)

          const isNotBegun = files.namesOf(directory).length === 0
          if (isNotBegun) continue
          // If the store opens, `expectWhole` checks that it is complete.
          const opened = yield* Effect.result(withStore(files.layer, expectWhole, options))
          if (Result.isFailure(opened))
            assert.match(opened.failure.message, /unfinished restore/, `operation ${operation}`)
        }
      })
    )
  }
})

describe("the option jobs", () => {
  const none = { Pending: 0, Failed: 0, Cron: 0 }
  const section = { name: "app/Orders", version: 0, sessionBytes: 0, scheduleBytes: 0 }

  /** Restores a backup whose only state machine has these fields, and returns what the store has for it. */
  const restoreSection = Effect.fnUntraced(function* (fields: object, jobs?: "pause" | "run") {
    const files = MemoryLogFileSystem.make()
    const withSection = { ...meta, machines: [{ ...section, ...fields }] }
    yield* Effect.provide(
      Restore.restore({ ...options, owner, meta: withSection, contents, jobs }),
      files.layer
    )
    return yield* withStore(files.layer, (store) => Effect.succeed(store.recovered.snapshot?.["machines"]))
  })

  it.effect.each([
    { work: "a pending item", fields: { itemCounts: { ...none, Pending: 1 } } },
    { work: "a state that always has work", fields: { pendingWork: "always" } },
    { work: "a cron", fields: { itemCounts: { ...none, Cron: 1 } } },
    {
      work: "items of which only some are paused",
      fields: { itemCounts: { ...none, Pending: 2 }, paused: ["Mail"] }
    }
  ])("is required for $work, and decides whether the schedule is paused", ({ fields }) =>
    Effect.gen(function* () {
      assert.match((yield* Effect.flip(restoreSection(fields))).message, /^jobs: .*of app\/Orders/)
      assert.deepStrictEqual(yield* restoreSection(fields, "run"), [{ ...section, ...fields }])
      assert.deepStrictEqual(yield* restoreSection(fields, "pause"), [
        { ...section, ...fields, paused: "All" }
      ])
    })
  )

  it.effect("is required for an old backup of the workflows, which lacks pendingWork", () =>
    Effect.gen(function* () {
      const { message } = yield* Effect.flip(restoreSection({ name: "effect-raft/Cluster" }))
      assert.match(message, /^jobs: .*of effect-raft\/Cluster/)
    })
  )

  it.effect.each([
    { machine: "a state machine whose work is harmless", fields: { pendingWork: "harmless" } },
    { machine: "an old backup of the key-value store", fields: { name: "effect-raft/kv/KvMachine" } }
  ])("is not required for $machine, and never pauses its schedule", ({ fields }) =>
    Effect.gen(function* () {
      const withTimer = { ...fields, itemCounts: { ...none, Pending: 1 } }
      assert.deepStrictEqual(yield* restoreSection(withTimer), [{ ...section, ...withTimer }])
      assert.deepStrictEqual(yield* restoreSection(withTimer, "pause"), [
        { ...section, ...withTimer, tasksPaused: true }
      ])
    })
  )

  it.effect.each([
    { work: "an empty schedule", fields: {} },
    { work: "failed items", fields: { itemCounts: { ...none, Failed: 1 } } },
    {
      work: "a schedule that is already paused",
      fields: { itemCounts: { ...none, Pending: 1 }, paused: "All" }
    }
  ])("is not required for $work", ({ fields }) =>
    Effect.gen(function* () {
      assert.deepStrictEqual(yield* restoreSection(fields), [{ ...section, ...fields }])
    })
  )
})
