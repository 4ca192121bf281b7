/** Whatever happens to a log and its retained files, a read returns the right entries or none. */
import type { LogStore, WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex, MemoryStorage } from "@effect-raft/core/unstable"
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { checkRead, expectEntries } from "@effect-raft/testing/internal/contracts/CatchUpContract"
import { expectStored, sumOf, writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { toHistory } from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, beginAfter, block, truncate } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Logger, Random } from "effect"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { mebibyte, retain, retainedIn, smallSegments } from "../support/Retaining.ts"
import { directory, openStore, owner, withStore } from "../support/Stores.ts"

/**
 * Appends, truncations, compactions and installs, also merged into one batch. Each batch has its own term.
 */
const drawBatches = (rng: Rng, count: number): ReadonlyArray<WriteBatch> => {
  const terms = [0]
  let base = 0
  return Array.from({ length: count }, (_, at) => {
    const term = at + 1
    let batch = append()
    if (rng.happens(0.3)) {
      terms.length = Math.max(base + 1, terms.length - rng.within([1, 6]))
      batch = truncate(terms.length)
    }
    const isInstall = rng.happens(0.02)
    if (isInstall) terms.push(...Array<number>(rng.within([1, 3])).fill(term))
    if (isInstall || (rng.happens(0.2) && terms.length > base + 1)) {
      base = isInstall ? terms.length - 1 : rng.within([base + 1, terms.length - 1])
      batch = { ...batch, ...beginAfter(base, terms[base]!) }
    }
    const added = rng.below(5)
    const blocks =
      added === 0 ? [] : [block(terms.length, term, added, rng.below(rng.oneOf([50, 400, 400, 1500])))]
    terms.push(...Array<number>(added).fill(term))
    return { ...batch, blocks }
  })
}

const damage = (files: MemoryLogFileSystem.MemoryLogFileSystem, rng: Rng): void => {
  const names = retainedIn(files).slice(-4)
  if (names.length === 0) return
  const name = rng.oneOf(names)
  const bytes = files.bytesOf(directory, name)
  const at = rng.below(bytes.byteLength)
  rng.oneOf<() => unknown>([
    () => bytes.fill(7, at, at + 1),
    () => bytes.fill(0, at - (at % 512)),
    () => files.replace(directory, name, bytes.slice(0, at)),
    () => files.replace(directory, name, files.bytesOf(directory, rng.oneOf(names)).slice()),
    () => files.remove(directory, name)
  ])()
}

describe("random batches and restarts", () => {
  const [lives, steps] = [8, 25]

  it.effect.each(["files", "memory"])("leave all entries since the last gap readable in %s", (kind) =>
    Effect.gen(function* () {
      for (let seed = 1; seed <= scaled(8); seed++) {
        const batches = drawBatches(makeRng(`${seed}`), lives * steps)
        const open =
          kind === "files"
            ? openStore(MemoryLogFileSystem.make().layer, smallSegments)
            : MemoryStorage.make().open(owner)
        for (let done = 0; done < batches.length; done += steps)
          yield* Effect.scoped(
            Effect.gen(function* () {
              const store = yield* open
              retain(store, Infinity)
              yield* writeAll(store, batches.slice(done, done + steps))
              yield* expectEntries(store, batches.slice(0, done + steps))
            })
          )
      }
    })
  )

  it.effect("with power failures, damage and deleted files never yield a wrong entry or a failed log", () =>
    Effect.gen(function* () {
      const seen = { retained: 0, refused: 0 }
      for (let seed = 1; seed <= scaled(15, 4); seed++) {
        const [rng, files] = [makeRng(`${seed}`), MemoryLogFileSystem.make()]
        const batches = drawBatches(rng, lives * steps)
        const written: Array<WriteBatch> = []
        const live = Effect.fnUntraced(function* (store: LogStore) {
          yield* expectStored(sumOf(written), store, `seed ${seed}`)
          retain(store, rng.oneOf([1, 20_000, Infinity]))
          let { base } = store.recovered
          for (const batch of batches.slice(written.length, written.length + steps)) {
            yield* writeAll(store, [batch])
            written.push(batch)
            base = batch.base ?? base
            if (rng.happens(0.1)) damage(files, rng)
            const history = toHistory(written)
            const from = Math.max(1, (history.at(-1)?.index ?? base.index) - rng.below(50))
            const has = yield* Effect.catchTag(checkRead(store, history, from), "StorageError", () =>
              Effect.succeed("refused")
            )
            if (has === "refused") seen.refused++
            if (from > base.index && history.length > 0) assert.isTrue(has, `seed ${seed}`)
            else if (has === true) seen.retained++
          }
          if (rng.happens(0.5))
            files.restart({ bytes: { firstBytes: 0 }, names: rng.oneOf(["Lost", "Kept"]) })
        })
        yield* Random.withSeed(
          Effect.replicateEffect(withStore(files.layer, live, smallSegments), lives),
          seed
        )
      }
      assert.isAbove(seen.retained, 50)
      assert.isAbove(seen.refused, 5)
    }).pipe(Effect.provide(Logger.layer([])))
  )
})

describe("a large segment is read in slices, also after a restart", () => {
  const appends = (from: number, count: number, term: number, bytes: number) =>
    Array.from({ length: count }, (_, at) => append(block(from + at, term, 1, bytes)))

  it.effect.each([
    [
      "with many small records",
      mebibyte,
      () => [...appends(1, 4200, 1, 8), truncate(4000), ...appends(4000, 300, 2, 8)],
      [2048, 3999, 4299]
    ],
    [
      "with records that are larger than a slice",
      16 * mebibyte,
      () => [
        ...appends(1, 3, 1, 1.5 * mebibyte),
        truncate(2),
        ...appends(2, 1, 2, 5 * mebibyte),
        ...appends(3, 2, 2, 8)
      ],
      [1, 2, 4]
    ]
  ] as const)("$0", ([, segmentBytes, makeBatches, ends]) =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const filler = append(block(ends[2] + 1, 2, 1, segmentBytes / 1.5))
      const batches = [...makeBatches(), filler, beginAfter(ends[2], 2)]
      const history = toHistory(batches)
      for (const written of [batches, []])
        yield* Effect.scoped(
          Effect.gen(function* () {
            const store = yield* openStore(files.layer, { directory, segmentBytes })
            retain(store, Infinity)
            yield* writeAll(store, written)
            for (const [at, end] of ends.entries()) {
              const from = LogIndex.LogIndex.make((ends[at - 1] ?? 0) + 1)
              assert.isTrue(yield* checkRead(store, history, from))
              assert.strictEqual<number>(LogEntry.lastIndex((yield* store.entries.read(from)).at(-1)!), end)
            }
            assert.lengthOf(retainedIn(files), 1)
          })
        )
    })
  )
})
