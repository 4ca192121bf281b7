/**
 * The log entries of an in-memory store, for `MemoryStorage` and for the simulated disk of the tests.
 *
 * Besides the log, a store keeps some of the entries that have been compacted away. These are called
 * retained. With them, a leader can bring a peer that is far behind up to date without sending it a
 * snapshot.
 */
import * as Effect from "effect/Effect"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type * as RaftStorage from "../ports/RaftStorage.ts"
import * as StoredState from "../ports/StoredState.ts"

/** The cap on retained entries if the setting `maxRetainedBytes` is not given. */
const defaultMaxRetainedBytes = 16 * 1024 * 1024

/** The most that one call of `read` returns. */
const readLimits = { maxBytes: 4 * 1024 * 1024, maxEntries: 4096 }

export interface MemoryEntries extends RaftStorage.StoredEntries {
  /** Applies a valid batch to the stored state, and retains the entries that the batch compacts. */
  readonly apply: (batch: RaftStorage.WriteBatch) => void
  /**
   * Call this when the store is closed. It forgets the function that was passed to `retain`, which would
   * otherwise keep the whole closed node in memory.
   */
  readonly release: () => void
}

/** `state` holds the log. It is not copied, and `apply` changes it in place. */
export const make = (state: StoredState.StoredState): MemoryEntries => {
  /** The retained entries. They end at `state.base`, so the log continues them without a gap. */
  let retained = RaftLog.empty(state.base)
  const retainedBytes = () => RaftLog.bytesBetween(retained, retained.base.index, retained.lastIndex)
  const keepCurrentSize = (): RaftStorage.Retention => ({ bytes: retainedBytes(), maxBytes: Infinity })
  /** Says how much to retain. A running node replaces it with `retain`, and `release` resets it. */
  let wantedRetention = keepCurrentSize

  /**
   * The entries to retain when a batch compacts the log up to `newBase`. Call it before the batch is applied.
   */
  const retainedAfterCompaction = (newBase: LogEntry.EntryId, truncateFrom = Infinity): RaftLog.RaftLog => {
    // When a leader's snapshot is installed, the log may not reach the new base, or the batch may truncate it
    // before that. The older entries would then be followed by a gap, so none are retained.
    const leavesGap = newBase.index >= truncateFrom || newBase.index > StoredState.lastIndexOf(state)
    if (leavesGap) return RaftLog.empty(newBase)
    const compactedBlocks = state.blocks.slice()
    StoredState.truncateBlocks(compactedBlocks, LogIndex.plus(newBase.index, 1))
    const candidates = compactedBlocks.reduce(RaftLog.append, retained)
    return dropOldestBlocks(candidates, wantedRetention())
  }

  /** Whether the entry is either retained or in the log. */
  const hasEntry = (index: number) => index > retained.base.index && index <= StoredState.lastIndexOf(state)

  return {
    apply: (batch) => {
      if (batch.base !== undefined && batch.base.index > state.base.index)
        retained = retainedAfterCompaction(batch.base, batch.truncateFrom)
      StoredState.applyBatch(state, batch)
    },
    retain: (wanted) => {
      wantedRetention = wanted
    },
    retainedBytes,
    // This store shares no disk with a database, so it never has to make room for one.
    makeRoom: () => Effect.void,
    release: () => {
      wantedRetention = keepCurrentSize
    },
    bytesFrom: (from) => {
      if (!hasEntry(from)) return undefined
      let bytes = RaftLog.bytesBetween(retained, from, retained.lastIndex)
      for (const block of LogEntry.dropBefore(state.blocks, from)) bytes += block.bytes.byteLength
      return bytes
    },
    read: (from) =>
      Effect.sync(() => {
        if (!hasEntry(from)) return []
        // A read that begins among the retained entries ends with them. A later read continues in the log.
        const log = from <= retained.lastIndex ? retained : RaftLog.fromBlocks(state.blocks, state.base)
        return RaftLog.blocksFrom(log, from, readLimits)
      })
  }
}

/**
 * Drops whole blocks from the front of a non-empty log. The result is the shortest suffix that still has the
 * wanted number of bytes, or a shorter one if that would exceed the cap.
 */
const dropOldestBlocks = (log: RaftLog.RaftLog, retention: RaftStorage.Retention): RaftLog.RaftLog => {
  const { bytes: wantedBytes, maxBytes = defaultMaxRetainedBytes } = retention
  let remainingBytes = log.blockEnds.at(-1)!
  let lastDropped: LogEntry.EntryBlock | undefined
  for (const block of log.blocks) {
    const bytesWithoutBlock = remainingBytes - block.bytes.byteLength
    const isNeeded = bytesWithoutBlock < wantedBytes
    if (isNeeded && remainingBytes <= maxBytes) break
    remainingBytes = bytesWithoutBlock
    lastDropped = block
  }
  return lastDropped === undefined ? log : RaftLog.compactTo(log, LogEntry.lastIndex(lastDropped))
}
