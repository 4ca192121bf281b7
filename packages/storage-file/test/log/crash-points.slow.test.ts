/**
 * The power fails at every single operation of a run, and the bytes and names that were not synced are lost,
 * kept or torn in many ways; then it fails again while the node recovers. Whatever happens: every
 * acknowledged batch and snapshot is there, the log never begins after what the newest snapshot covers, and
 * nothing comes back that was removed.
 *
 * Many failures leave the same state of the disk. Each state is tried once.
 */
import { createHash } from "node:crypto"
import type { LogStore, WriteBatch } from "@effect-raft/core/RaftStorage"
import { expectEntries } from "@effect-raft/testing/internal/contracts/CatchUpContract"
import { type Snapshot, snapshotOf } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import {
  append,
  beginAfter,
  block,
  truncate,
  vote
} from "@effect-raft/testing/internal/contracts/StorageScripts"
import { sample } from "../../../../tools/vitest/Scale.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { fates, isPowerOff } from "../support/Fates.ts"
import { retain, retainedIn } from "../support/Retaining.ts"
import { directory, expectSnapshot, isInReusedFile, prefixOf, withStore } from "../support/Stores.ts"

type Files = MemoryLogFileSystem.MemoryLogFileSystem

/** Small enough that the log has several segments, and a snapshot several chunks. */
const options = { directory, segmentBytes: 4096, snapshotChunkBytes: 512 }

const large = { sizeBytes: 1300 }

type Steps = ReadonlyArray<WriteBatch | Snapshot>

const ofBatches: Steps = [
  vote(1, "n1"),
  append(block(1, 1, 3)),
  append(block(4, 1, 2, 900)),
  truncate(5, block(5, 2)),
  vote(3, "n2", block(6, 3, 1, 1500)),
  append(block(7, 3, 1, 5000)),
  truncate(6),
  append(block(6, 4, 2, 300)),
  append(block(8, 4, 1, 1500)),
  append(block(9, 4, 1, 1500))
]

const withSnapshots: Steps = [
  vote(1, "n1", block(1, 1, 2, 1400)),
  append(block(3, 1, 2, 1400)),
  snapshotOf(3, large),
  beginAfter(2, 1, block(5, 1, 1, 1400)),
  truncate(5, block(5, 2, 2, 1300)),
  vote(3, "n2"),
  snapshotOf(6, { ...large, term: 2 }),
  beginAfter(6, 2, block(7, 3, 2, 900)),
  snapshotOf(40, { sizeBytes: 20, term: 4, id: "received" }),
  beginAfter(40, 4),
  append(block(41, 4, 3, 800)),
  truncate(42, block(42, 5)),
  snapshotOf(42, { sizeBytes: 0, term: 5 }),
  beginAfter(42, 5)
]

/** Records of one size, so that those of a reused segment are at the same positions as the old ones. */
const overReused: Steps = Array.from({ length: 17 }, (_, position) => position + 1).flatMap((index) => {
  const entry = append(block(index, 1, 1, 1300))
  return index % 4 === 0 ? [entry, snapshotOf(index), beginAfter(index - 1, 1)] : [entry]
})

/** Segments with truncated entries are retained. Later one is reused, and the oversized one is deleted. */
const withRetained: Steps = [
  append(block(1, 1, 2, 1300)),
  truncate(2, block(2, 2, 3, 1500)),
  truncate(4, block(4, 3, 2, 1300)),
  snapshotOf(4, { term: 3 }),
  beginAfter(4, 3),
  truncate(5, block(5, 4, 2, 1300)),
  append(block(7, 4, 2, 1300)),
  snapshotOf(7, { term: 4 }),
  beginAfter(7, 4),
  append(block(9, 4, 2, 1300)),
  snapshotOf(9, { term: 4 }),
  beginAfter(9, 4),
  append(block(11, 4, 2, 1300))
]

const isBatch = (step: WriteBatch | Snapshot): step is WriteBatch => "blocks" in step

interface Script {
  readonly name: string
  readonly steps: Steps
  readonly retainedBytes: number
  readonly batches: ReadonlyArray<WriteBatch>
  readonly snapshots: ReadonlyArray<Snapshot>
}

const scriptOf = (name: string, steps: Steps, retainedBytes = 0): Script => ({
  retainedBytes,
  name,
  steps,
  batches: steps.filter(isBatch),
  snapshots: steps.flatMap((step) => (isBatch(step) ? [] : [step]))
})

const scripts = [
  scriptOf("of batches", ofBatches),
  scriptOf("with snapshots", withSnapshots),
  scriptOf("over reused segments", overReused),
  scriptOf("with retained segments", withRetained, 2 * options.segmentBytes)
]

/** The batches and snapshots that were acknowledged or recovered, and must not be lost. */
interface Progress {
  batches: number
  snapshots: number
}

const expectAtLeast = (found: Progress, { batches, snapshots }: Progress, name: string): void => {
  assert.isAtLeast(found.batches, batches, `an acknowledged batch is missing: ${name}`)
  assert.isAtLeast(found.snapshots, snapshots, `an acknowledged snapshot is missing: ${name}`)
}

/** What was recovered, which must be a state that the script has passed through. */
const recoveredIn = Effect.fnUntraced(function* (
  { batches, retainedBytes, snapshots }: Script,
  store: LogStore
) {
  const { base, snapshot } = store.recovered
  const taken = snapshots.findIndex(({ meta }) => meta.id === snapshot?.id) + 1
  assert.isAtMost(base.index, snapshot?.lastIndex ?? 0, "the log begins after the newest snapshot")
  if (taken > 0) yield* expectSnapshot(store, snapshots[taken - 1]!)
  const written = prefixOf(batches, store)
  if (retainedBytes > 0)
    yield* Effect.catchTag(
      expectEntries(store, batches.slice(0, written), base.index),
      "ContractViolation",
      Effect.die
    )
  return { batches: written, snapshots: taken } satisfies Progress
})

const takeSnapshot = (store: LogStore, { bytes, meta }: Snapshot) =>
  Effect.scoped(
    Effect.gen(function* () {
      const writer = yield* store.snapshots.writer({ meta, purpose: "Receive", resume: true })
      for (let at = writer.offset(); at < bytes.byteLength; at += 500) {
        yield* writer.write(bytes.subarray(at, at + 500))
      }
      yield* writer.commit
    })
  )

/** Opens the store and executes the rest of the script. `life` is the number of this start. */
const run = (script: Script, files: Files, progress: Progress, life: number) =>
  withStore(
    files.layer,
    (store) =>
      Effect.gen(function* () {
        const found = yield* recoveredIn(script, store)
        expectAtLeast(found, progress, "opened again")
        Object.assign(progress, found)
        retain(store, script.retainedBytes)
        let [written, taken] = [0, 0]
        for (const step of script.steps) {
          if (isBatch(step)) {
            if (++written <= progress.batches) continue
            yield* store.write(step)
            progress.batches = written
          } else {
            if (++taken <= progress.snapshots) continue
            yield* takeSnapshot(store, step)
            progress.snapshots = taken
          }
        }
      }),
    options
  ).pipe(Random.withSeed(`life ${life}`))

const nothing = (): Progress => ({ batches: 0, snapshots: 0 })

const runUntilPowerFails = (script: Script, files: Files, progress: Progress, at: number, life: number) => {
  files.powerOffAfter(at)
  return Effect.catchIf(run(script, files, progress, life), isPowerOff, () => Effect.void)
}

/** All that is on the disk, as a key. */
const stateOf = (files: Files): string => {
  const hash = createHash("sha1")
  for (const name of files.namesOf(directory).toSorted()) {
    const bytes = files.bytesOf(directory, name)
    hash.update(`${name} ${bytes.byteLength} `).update(bytes)
  }
  return hash.digest("base64")
}

/** Recovers and finishes the script. Then the power fails once more, which must lose nothing. */
const finish = Effect.fnUntraced(function* (script: Script, files: Files, name: string) {
  const progress = nothing()
  yield* run(script, files, progress, 3)
  files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })
  const left = yield* withStore(files.layer, (store) => recoveredIn(script, store), options)
  assert.deepStrictEqual(left, { batches: script.batches.length, snapshots: script.snapshots.length }, name)
})

describe.each(scripts)("a power failure at any operation of a run $name", (script) => {
  it.effect("loses no acknowledged write, nor does a second failure during the recovery", () =>
    Effect.gen(function* () {
      /** The recovered contents of each state of the disk. */
      const known = new Map<string, Progress>()
      const isNew = Effect.fnUntraced(function* (files: Files, acknowledged: Progress, name: string) {
        const state = stateOf(files)
        const before = known.get(state)
        const found =
          before ?? (yield* withStore(files.copy().layer, (store) => recoveredIn(script, store), options))
        expectAtLeast(found, acknowledged, name)
        known.set(state, found)
        return before === undefined
      })

      const whole = MemoryLogFileSystem.make()
      yield* run(script, whole, nothing(), 1)
      const operations = whole.operations()
      assert.isAtLeast(operations, 40)
      for (const at of sample(Array.from({ length: operations }, (_, at) => at))) {
        const cut = MemoryLogFileSystem.make()
        const progress = nothing()
        yield* runUntilPowerFails(script, cut, progress, at, 1)
        for (const [fateName, fate] of fates) {
          const name = `operation ${at}, ${fateName}`
          const left = cut.copy()
          left.restart(fate)
          if (!(yield* isNew(left, progress, name))) continue
          // Recoveries are similar, so the power fails only in every fifth one, at each of its first
          // operations.
          for (let again = 0; at % 5 === 3 && again < 8; again++) {
            const twice = left.copy()
            const recovered = { ...progress }
            yield* runUntilPowerFails(script, twice, recovered, again, 2)
            twice.restart(fate)
            const nameOfBoth = `${name}, then operation ${again}`
            if (yield* isNew(twice, recovered, nameOfBoth)) yield* finish(script, twice, nameOfBoth)
          }
          yield* finish(script, left, name)
        }
      }
    })
  )

  it.effect("leaves no file behind that is not needed", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* run(script, files, nothing(), 1)
      yield* withStore(files.layer, () => Effect.void, options)
      const count = (ending: string) =>
        files.namesOf(directory).filter((name) => name.endsWith(ending)).length
      assert.strictEqual(count(".snapshot"), Math.min(1, script.snapshots.length))
      assert.strictEqual(count(".part") + count(".new"), 0)
      if (script.snapshots.length > 0) assert.isAtMost(count(".wal"), 2)
    })
  )
})

describe("the run with retained segments", () => {
  it.effect("retains two of them, and has reused and deleted others", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* run(scripts[3]!, files, nothing(), 1)
      assert.lengthOf(retainedIn(files), 2)
      assert.notMatch(files.namesOf(directory).join(), /0000000[12]\.wal/)
    })
  )
})

describe("the run over reused segments", () => {
  it.effect("ends in a reused file", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* run(scripts[2]!, files, nothing(), 1)
      assert.isTrue(isInReusedFile(files))
    })
  )
})
