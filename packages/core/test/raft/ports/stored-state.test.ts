/** The state of a store after very many batches. */
import { describe, expect, it } from "vitest"
import type * as RaftStorage from "../../../src/RaftStorage.ts"
import { applyBatch, emptyState, lastIndexOf } from "../../../src/internal/raft/ports/StoredState.ts"
import type { EntryBlock } from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index } from "../../support/consensus/Harness.ts"

/**
 * More than a function takes arguments: a client that writes one small command after the other makes a block
 * of each.
 */
const blockCount = 200_000

const written = (): RaftStorage.StoredState => {
  const state = emptyState()
  const [block] = Build.blocks([1])
  for (let at = 1; at <= blockCount; at++) {
    const next: EntryBlock = { ...block!, firstIndex: index(at) }
    applyBatch(state, { blocks: [next] })
  }
  return state
}

describe("a log of very many blocks", () => {
  it("keeps all later entries when it is compacted", () => {
    const state = written()
    applyBatch(state, { blocks: [], base: Build.logBase({ index: 10, term: 1 }) })
    expect(state.base.index).toBe(10)
    expect([state.blocks.length, state.blocks[0]?.firstIndex]).toEqual([blockCount - 10, 11])
    expect(lastIndexOf(state)).toBe(blockCount)
  })
})
