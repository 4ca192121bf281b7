/**
 * Group commit: writes that wait for the disk are written as one, with the same result as one after another.
 * `RaftStorage.absorb` defines the expected result.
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

const copy = (state: StoredState): StoredState => ({ ...state, blocks: [...state.blocks] })

/** A batch that a node may write to a log like this, in a new term. */
const draw = (rng: Rng, state: StoredState, term: number): WriteBatch => {
  const lastIndex = lastIndexOf(state)
  const firstIndex = state.base.index + 1
  const anywhere = firstIndex + rng.below(lastIndex - firstIndex + 2)
  const terms = Array.from({ length: rng.below(4) }, () => term)
  const hardState = { currentTerm: term as Term, votedFor: rng.oneOf([null, Build.id("n2")]) }
  const vote = rng.happens(1 / 4) ? { hardState } : undefined
  switch (rng.below(6)) {
    case 0: {
      // The leader's log has other entries from here on.
      const truncateFrom = anywhere as LogIndex.LogIndex
      return { ...vote, truncateFrom, blocks: Build.blocks(terms, Math.min(truncateFrom, lastIndex + 1)) }
    }
    case 1: {
      // A snapshot of this node: the log begins later.
      const base = Build.logBase({ index: Math.min(anywhere, lastIndex), term })
      return { ...vote, base, blocks: [] }
    }
    case 2: {
      // A leader's snapshot replaces the whole log.
      const base = Build.logBase({ index: anywhere + rng.below(10), term })
      return { ...vote, truncateFrom: LogIndex.plus(state.base.index, 1), base, blocks: [] }
    }
    case 3: {
      // A leader's snapshot replaces the log, in one write with the leader's next entries.
      const base = Build.logBase({ index: lastIndex + 1 + rng.below(10), term })
      return { ...vote, base, blocks: Build.blocks(terms, base.index + 1) }
    }
    default:
      return { ...vote, blocks: Build.blocks(terms, lastIndex + 1) }
  }
}

/** Draws `count` batches that follow one another on `state`, and writes them one by one. */
const writeOneByOne = (rng: Rng, state: StoredState, count: number): ReadonlyArray<WriteBatch> =>
  Array.from({ length: count }, (_, position) => {
    const batch = draw(rng, state, 1 + position + Number(state.hardState.currentTerm))
    expect(RaftStorage.validateBatch(RaftStorage.extentOf(state), batch)).toBeUndefined()
    applyBatch(state, batch)
    return batch
  })

describe("writes that wait for the disk", () => {
  it("have the same result together as one by one, in random histories", () => {
    const kinds = { cut: 0, moved: 0, bigger: 0 }
    for (let seed = 1; seed <= scaled(5_000); seed++) {
      const rng = makeRng(seed)
      const oneByOne = emptyState()
      writeOneByOne(rng, oneByOne, rng.below(5))
      const together = copy(oneByOne)
      const batches = writeOneByOne(rng, oneByOne, 1 + rng.below(6))
      const merged = batches.reduce(merge)
      const context = `seed ${seed}: ${JSON.stringify(batches, ["hardState", "truncateFrom", "base", "index", "firstIndex", "offsets", "blocks"])}`
      expect(RaftStorage.validateBatch(RaftStorage.extentOf(together), merged), context).toBeUndefined()
      applyBatch(together, merged)
      expect(contents(together), context).toEqual(contents(oneByOne))
      if (merged.truncateFrom !== undefined) kinds.cut++
      if (merged.base !== undefined) kinds.moved++
      if (merged.blocks.length > 1) kinds.bigger++
    }
    // The histories must contain enough of each kind of write.
    for (const count of Object.values(kinds)) expect(count).toBeGreaterThan(scaled(500))
  })

  it("need no newer snapshot together than one by one", () => {
    for (let seed = 1; seed <= scaled(2_000); seed++) {
      const rng = makeRng(seed)
      const batches = writeOneByOne(rng, emptyState(), 6)
      const furthest = Math.max(0, ...batches.map(({ base }) => base?.index ?? 0))
      expect(batches.reduce(merge).base?.index ?? 0).toBeLessThanOrEqual(furthest)
    }
  })
})
