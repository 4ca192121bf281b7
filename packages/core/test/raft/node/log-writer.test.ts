/**
 * Tests `LogWriter.merge`, which implements group commit: the writes that are waiting for the disk are merged
 * into one. The merged write must have the same result as the writes one after another.
 *
 * No node or disk is involved. The tests draw random sequences of valid writes, and apply them to a
 * `StoredState`, the in-memory model of a store. A log's _base_ is the entry just before its first one, so a
 * write that moves the base forward compacts the log.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import { applyBatch, emptyState, lastIndexOf } from "../../../src/internal/raft/ports/StoredState.ts"
import type { StoredState, WriteBatch } from "../../../src/RaftStorage.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import { merge } from "../../../src/internal/raft/node/LogWriter.ts"
import * as Build from "../../support/consensus/Build.ts"

/** The contents of a store, entry by entry, because the division into blocks does not matter. */
const contents = ({ hardState, base, blocks, committed }: StoredState) => ({
  hardState,
  base,
  committed,
  entries: blocks
    .flatMap(LogEntry.entries)
    .map(({ index, term, payload }) => `${index}@${term} ${Build.textOf(payload)}`)
})

/** `applyBatch` changes a state and its list of blocks in place, so both are copied. */
const copy = (state: StoredState): StoredState => ({ ...state, blocks: [...state.blocks] })

/** Draws a write that is valid for `state`. Any entries, base or vote in it belong to `term`. */
const drawBatch = (rng: Rng, state: StoredState, term: number): WriteBatch => {
  const lastIndex = lastIndexOf(state)
  const firstIndex = state.base.index + 1
  // The index of any entry, or the one after the last.
  const someIndex = firstIndex + rng.below(lastIndex - firstIndex + 2)
  // The terms of up to three new entries.
  const entryTerms = Array.from({ length: rng.below(4) }, () => term)
  const hardState = { currentTerm: term as Term, votedFor: rng.oneOf([null, Build.id("n2")]) }
  const vote = rng.happens(1 / 4) ? { hardState } : undefined
  switch (rng.below(6)) {
    case 0: {
      // The leader's log has other entries from here on.
      const truncateFrom = someIndex as LogIndex.LogIndex
      return {
        ...vote,
        truncateFrom,
        blocks: Build.blocks(entryTerms, Math.min(truncateFrom, lastIndex + 1))
      }
    }
    case 1: {
      // The node has taken a snapshot, and compacts its log.
      const base = Build.logBase({ index: Math.min(someIndex, lastIndex), term })
      return { ...vote, base, blocks: [] }
    }
    case 2: {
      // A leader's snapshot replaces the whole log.
      const base = Build.logBase({ index: someIndex + rng.below(10), term })
      return { ...vote, truncateFrom: LogIndex.plus(state.base.index, 1), base, blocks: [] }
    }
    case 3: {
      // A leader's snapshot replaces the log, in one write with the leader's next entries.
      const base = Build.logBase({ index: lastIndex + 1 + rng.below(10), term })
      return { ...vote, base, blocks: Build.blocks(entryTerms, base.index + 1) }
    }
    default:
      // The most common write only appends entries.
      return { ...vote, blocks: Build.blocks(entryTerms, lastIndex + 1) }
  }
}

/** Draws `count` batches that follow one another on `state`, and writes them one by one. */
const writeOneByOne = (rng: Rng, state: StoredState, count: number): ReadonlyArray<WriteBatch> =>
  Array.from({ length: count }, (_, at) => {
    // The terms never decrease along the log.
    const term = 1 + at + Number(state.hardState.currentTerm)
    const batch = drawBatch(rng, state, term)
    expect(RaftStorage.validateBatch(RaftStorage.extentOf(state), batch)).toBeUndefined()
    applyBatch(state, batch)
    return batch
  })

/** The fields of a batch that a failure prints. The bytes of the entries are left out. */
const printedFields = ["hardState", "truncateFrom", "base", "index", "firstIndex", "offsets", "blocks"]

describe("a merged write", () => {
  it("is valid, and leaves the store as its writes would have left it one by one", () => {
    const seen = { withTruncation: 0, withNewBase: 0, withSeveralBlocks: 0 }
    for (let seed = 1; seed <= scaled(5_000); seed++) {
      // Two stores begin with the same random contents.
      const rng = makeRng(seed)
      const oneByOne = emptyState()
      writeOneByOne(rng, oneByOne, rng.below(5))
      const together = copy(oneByOne)

      // The first store gets up to six writes, and the second gets their merge.
      const batches = writeOneByOne(rng, oneByOne, 1 + rng.below(6))
      const merged = batches.reduce(merge)
      const context = `seed ${seed}: ${JSON.stringify(batches, printedFields)}`
      expect(RaftStorage.validateBatch(RaftStorage.extentOf(together), merged), context).toBeUndefined()
      applyBatch(together, merged)
      expect(contents(together), context).toEqual(contents(oneByOne))

      if (merged.truncateFrom !== undefined) seen.withTruncation++
      if (merged.base !== undefined) seen.withNewBase++
      if (merged.blocks.length > 1) seen.withSeveralBlocks++
    }
    // The test would prove little if one of these kinds were rare, so a tenth of the seeds must have each.
    for (const count of Object.values(seen)) expect(count).toBeGreaterThan(scaled(500))
  })

  // A store refuses a base that its newest snapshot does not cover.
  it("moves the log's base no further than the furthest of its writes does", () => {
    for (let seed = 1; seed <= scaled(2_000); seed++) {
      const rng = makeRng(seed)
      const batches = writeOneByOne(rng, emptyState(), 6)
      const furthestBase = Math.max(0, ...batches.map(({ base }) => base?.index ?? 0))
      const mergedBase = batches.reduce(merge).base?.index ?? 0
      expect(mergedBase).toBeLessThanOrEqual(furthestBase)
    }
  })
})
