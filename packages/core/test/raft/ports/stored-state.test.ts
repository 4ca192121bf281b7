/**
 * Tests that `StoredState`, the in-memory contents of a node's store, can compact a log of very many blocks.
 * A _block_ holds consecutive entries, and the log's _base_ is the last entry that compaction has removed.
 */
import { describe, expect, it } from "vitest"
import type * as RaftStorage from "../../../src/RaftStorage.ts"
import { applyBatch, emptyState, lastIndexOf } from "../../../src/internal/raft/ports/StoredState.ts"
import type { EntryBlock } from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index } from "../../support/consensus/Harness.ts"

/**
 * More than the number of arguments that a function can take, so code such as `push(...blocks)` would throw.
 * A real log can have this many, because a client that sends one command at a time causes a block for each.
 */
const blockCount = 200_000

/** A state whose log has `blockCount` blocks of one entry each. */
const makeLongLog = (): RaftStorage.StoredState => {
  const state = emptyState()
  const [block] = Build.blocks([1])
  for (let firstIndex = 1; firstIndex <= blockCount; firstIndex++) {
    const next: EntryBlock = { ...block!, firstIndex: index(firstIndex) }
    applyBatch(state, { blocks: [next] })
  }
  return state
}

describe("a log of very many blocks", () => {
  it("keeps all entries after the new base when it is compacted", () => {
    const state = makeLongLog()
    applyBatch(state, { blocks: [], base: Build.logBase({ index: 10, term: 1 }) })
    expect(state.base.index).toBe(10)
    expect([state.blocks.length, state.blocks[0]?.firstIndex]).toEqual([blockCount - 10, 11])
    expect(lastIndexOf(state)).toBe(blockCount)
  })
})
