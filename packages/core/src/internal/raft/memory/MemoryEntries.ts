/** The entries of a store in memory, including the compacted ones that it retains. */
import * as Effect from "effect/Effect"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import * as RaftStorage from "../ports/RaftStorage.ts"

const defaultMaxBytes = 16 * 1024 * 1024

const pageBounds = { maxBytes: 4 * 1024 * 1024, maxEntries: 4096 }

export interface MemoryEntries extends RaftStorage.StoredEntries {
  /** Applies a valid batch to the state, and retains what it compacts. */
  readonly apply: (batch: RaftStorage.WriteBatch) => void
  /**
   * Call this when the store is closed. It forgets the function of `retain`, which refers to the whole node.
   */
  readonly release: () => void
}

export const make = (state: RaftStorage.StoredState): MemoryEntries => {
  /** Ends with the base of the log. */
  let retained = RaftLog.empty(state.base)
  const retainedBytes = () => RaftLog.bytesBetween(retained, retained.base.index, retained.lastIndex)
  const unchanged = (): RaftStorage.Retention => ({ bytes: retainedBytes(), maxBytes: Infinity })
  let wanted = unchanged

  /** Retains the entries up to `base`, unless the log lacks some of them. */
  const retainUpTo = (base: LogEntry.EntryId, truncateFrom = Infinity): RaftLog.RaftLog => {
    if (base.index >= truncateFrom || base.index > RaftStorage.lastIndexOf(state)) return RaftLog.empty(base)
    const compacted = state.blocks.slice()
    RaftStorage.truncateBlocks(compacted, LogIndex.plus(base.index, 1))
    const all = compacted.reduce(RaftLog.append, retained)
    const { bytes, maxBytes = defaultMaxBytes } = wanted()
    let [dropped, leftBytes] = [0, all.blockEnds.at(-1)!]
    for (const {
      bytes: { byteLength }
    } of all.blocks) {
      if (leftBytes <= maxBytes && leftBytes - byteLength < bytes) break
      leftBytes -= byteLength
      dropped++
    }
    return dropped === 0 ? all : RaftLog.compactTo(all, LogEntry.lastIndex(all.blocks[dropped - 1]!))
  }

  const has = (index: number) => index > retained.base.index && index <= RaftStorage.lastIndexOf(state)

  return {
    apply: (batch) => {
      if (batch.base !== undefined && batch.base.index > state.base.index)
        retained = retainUpTo(batch.base, batch.truncateFrom)
      RaftStorage.applyBatch(state, batch)
    },
    retain: (given) => void (wanted = given),
    retainedBytes,
    makeRoom: () => Effect.void,
    release: () => void (wanted = unchanged),
    bytesFrom: (from) =>
      has(from)
        ? LogEntry.dropBefore(state.blocks, from).reduce(
            (sum, { bytes }) => sum + bytes.byteLength,
            RaftLog.bytesBetween(retained, from, retained.lastIndex)
          )
        : undefined,
    read: (from) =>
      Effect.sync(() => {
        if (!has(from)) return []
        const log = from <= retained.lastIndex ? retained : RaftLog.fromBlocks(state.blocks, state.base)
        return RaftLog.blocksFrom(log, from, pageBounds)
      })
  }
}
