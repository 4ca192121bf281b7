/** A store that is restored from a backup has all of its data, or no node opens it. */
import { writeFileSync } from "node:fs"
import type { LogStore } from "@effect-raft/core/RaftStorage"
import { ofVoters } from "@effect-raft/core/internal/raft/model/Membership"
import { snapshotOf } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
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
import {
  directory,
  expectSnapshot,
  owner,
  segmentBytes,
  temporaryDirectory,
  withStore
} from "../support/Stores.ts"
import { sample } from "../../../../tools/vitest/Scale.ts"

const snapshot = snapshotOf(42, { sizeBytes: 1_300, term: 7 })
const meta = { ...snapshot.meta, membership: ofVoters({ n1: "127.0.0.1:7001" }) }
const options = { directory, segmentBytes, snapshotChunkBytes: 512 }

const contents = Stream.fromArray([snapshot.bytes.subarray(0, 700), snapshot.bytes.subarray(700)])

const restore = (files: MemoryLogFileSystem.MemoryLogFileSystem) =>
  Effect.provide(Restore.restore({ ...options, owner, meta, contents, continueAfter }), files.layer)

/** The time of the `TestClock` is before the first index from a clock, so the log skips a billion indexes. */
const continueAfter = Math.floor(meta.lastTimestampMillis / 1000)
const restored = { ...meta, lastIndex: LogIndex.LogIndex.make(1_000_000_042) }

const expectWhole = (store: LogStore) =>
  Effect.gen(function* () {
    const { base, blocks, hardState } = store.recovered
    assert.deepStrictEqual(hardState, { currentTerm: Term.make(1_000_000), votedFor: null })
    assert.deepStrictEqual(base, { index: restored.lastIndex, term: meta.lastTerm })
    assert.deepStrictEqual(blocks, [])
    yield* expectSnapshot(store, { meta: restored, bytes: snapshot.bytes })
  })

describe("a restored store", () => {
  it.effect("begins with the snapshot and accepts entries after it", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* restore(files)
      yield* withStore(
        files.layer,
        (store) => Effect.andThen(expectWhole(store), store.write(append(block(1_000_000_043, 8)))),
        options
      )
      const report = yield* Effect.provide(Inspect.inspect(directory), files.layer)
      assert.strictEqual(report.verdict._tag, "Sound")
      assert.strictEqual(report.log?.lastIndex, 1_000_000_043)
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

  it.effect("is the same on a disk", () =>
    Effect.gen(function* () {
      const path = `${yield* temporaryDirectory}/deep/down`
      yield* Restore.restore({ directory: path, owner, meta, contents, continueAfter })
      yield* withStore(NodeLogFileSystem.layer, expectWhole, { directory: path })
    }).pipe(Effect.scoped, Effect.provide(NodeLogFileSystem.layer))
  )
})

describe("a restore", () => {
  it.effect("refuses an invalid continueAfter, and none for several members, and changes nothing", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const two = { ...meta, membership: ofVoters({ n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" }) }
      yield* TestClock.setTime(1_800_000_000_000)
      for (const continueAfter of [undefined, meta.lastIndex, 100.5, NaN, 1_800_000_000_000_000]) {
        const restoring = Restore.restore({ ...options, owner, meta: two, contents, continueAfter })
        const { message } = yield* Effect.flip(Effect.provide(restoring, files.layer))
        assert.match(message, /continueAfter.*nothing was changed.*: 1800000000$/)
      }
      assert.strictEqual(files.operations(), 0)
    })
  )

  it.effect("refuses a string as continueAfter with a typed error", () =>
    Effect.gen(function* () {
      const path = `${yield* temporaryDirectory}/restored`
      const fromEnvironment = String(continueAfter) as never
      const error = yield* Effect.flip(
        FileAdmin.restore({ directory: path, owner, meta, contents, continueAfter: fromEnvironment })
      )
      assert.strictEqual(error._tag, "InvalidOptions")
      assert.include(error.message, "continueAfter")
    }).pipe(Effect.scoped)
  )

  it.effect("refuses a continueAfter from before the backup or more than 30 minutes from now", () =>
    Effect.gen(function* () {
      const now = 1_800_000_000_000
      yield* TestClock.setTime(now)
      const isAccepted = (continueAfter: number, lastTimestampMillis = 0) =>
        Restore.restore({
          ...options,
          owner,
          meta: { ...meta, lastTimestampMillis },
          contents,
          continueAfter
        }).pipe(Effect.provide(MemoryLogFileSystem.make().layer), Effect.isSuccess)
      const minutesAgo = (minutes: number) => now / 1000 - minutes * 60
      assert.isFalse(yield* isAccepted(minutesAgo(-31)))
      assert.isFalse(yield* isAccepted(minutesAgo(31)))
      assert.isTrue(yield* isAccepted(minutesAgo(29)))
      assert.isFalse(yield* isAccepted(minutesAgo(2), now - 60_000))
      assert.isTrue(yield* isAccepted(minutesAgo(1), now - 59_500), "in the same second as the backup")
    })
  )

  const restoreAt = (index: number, changed: Partial<Restore.RestoreOptions<never, never>> = {}) => {
    const late = { ...meta, ...changed.meta, lastIndex: LogIndex.LogIndex.make(index) }
    const restoring = Restore.restore({ ...options, owner, contents, ...changed, meta: late })
    return Effect.provide(restoring, MemoryLogFileSystem.make().layer)
  }

  it.effect(
    "continues 100,000 indexes later each second, or a billion later if the log is ahead of the clock",
    () =>
      Effect.gen(function* () {
        yield* TestClock.setTime(Date.UTC(2027, 0, 1))
        const first = yield* restoreAt(42)
        assert.strictEqual(yield* restoreAt(42, { continueAfter: Date.UTC(2027, 0, 1) / 1000 }), first)
        yield* TestClock.adjust("1 second")
        assert.strictEqual(yield* restoreAt(42), first + 100_000)
        assert.strictEqual(yield* restoreAt(2e15), 2e15 + 1e9)
      })
  )

  it.effect("of a log that is a year ahead takes the current time, and continues later at each restore", () =>
    Effect.gen(function* () {
      const now = Date.UTC(2027, 0, 1)
      yield* TestClock.setTime(now)
      const ahead = { ...meta, lastTimestampMillis: Date.UTC(2028, 0, 1) }
      const first = yield* restoreAt(42, { meta: ahead, continueAfter: now / 1000 })
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* restoreAt(42, { meta: ahead }), first + 100_000)
    })
  )

  it.effect("in 2057 still continues below 10^14, the most that Lua clients keep", () =>
    Effect.gen(function* () {
      yield* TestClock.setTime(Date.UTC(2057, 0, 1))
      assert.isBelow(yield* restoreAt(42), 1e14)
    })
  )

  it.effect("of an import needs no time, also for several members", () =>
    Effect.gen(function* () {
      yield* TestClock.setTime(Date.UTC(2027, 0, 1))
      const two = { ...meta, membership: ofVoters({ n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" }) }
      assert.strictEqual(yield* restoreAt(42, { meta: two, isImport: true }), 1_000_000_042)
    })
  )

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

  it.live("accepts a directory with only lost+found, but not one with a file of another process", () =>
    Effect.gen(function* () {
      const path = yield* temporaryDirectory
      writeFileSync(`${path}/lost+found`, "")
      yield* Restore.restore({ directory: path, owner, meta, contents })
      const other = yield* temporaryDirectory
      writeFileSync(`${other}/letter.txt`, "dear")
      const failure = yield* Effect.flip(Restore.restore({ directory: other, owner, meta, contents }))
      assert.match(failure.message, /is not empty: it holds letter\.txt/)
    }).pipe(Effect.scoped, Effect.provide(NodeLogFileSystem.layer))
  )

  it.effect("whose contents fail half-way leaves a directory that no node opens", () =>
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

  for (const [name, fate] of sample(fates)) {
    it.effect(`is complete, refused or not begun after a power failure at any operation: ${name}`, () =>
      Effect.gen(function* () {
        const counted = MemoryLogFileSystem.make()
        yield* restore(counted)
        assert.isAtLeast(counted.operations(), 20)
        for (let at = 0; at < counted.operations(); at++) {
          const files = MemoryLogFileSystem.make()
          files.powerOffAfter(at)
          yield* Effect.ignore(restore(files))
          files.restart(fate)
          if (files.namesOf(directory).length === 0) continue
          const opened = yield* Effect.result(withStore(files.layer, expectWhole, options))
          if (Result.isFailure(opened))
            assert.match(opened.failure.message, /unfinished restore/, `operation ${at}`)
        }
      })
    )
  }
})
