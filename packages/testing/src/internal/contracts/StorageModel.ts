/**
 * The _model_ of a store: what it must contain after some batches, computed in the simplest way, with an
 * array of single entries. The storage contract compares each store with the model. So the model applies
 * batches with code of its own: if it shared `applyBatch` with the stores, a bug there would go unnoticed.
 *
 * `StorageWitness` uses only the comparison. Snapshots and the store's identity are not part of the model.
 */
import * as Bytes from "effect/Bytes"
import type { HardState, RecoveredState, WriteBatch } from "@effect-raft/core/RaftStorage"
import type { EntryId } from "@effect-raft/core/LogEntry"
import { LogEntry, LogIndex, Term } from "@effect-raft/core/unstable"

/** The content of a store in a form that can be compared. */
export interface StorageModel {
  readonly hardState: HardState
  /** The entry just before the first of `entries`. */
  readonly base: EntryId
  readonly entries: ReadonlyArray<LogEntry.LogEntry>
  /** The highest commit index that a batch has stored. */
  readonly committed: number
}

export const empty: StorageModel = {
  hardState: { currentTerm: Term.zero, votedFor: null },
  base: { index: LogIndex.zero, term: Term.zero },
  entries: [],
  committed: 0
}

/** The model after one more batch. */
export const after = (model: StorageModel, batch: WriteBatch): StorageModel => afterAll(model, [batch])

/**
 * The model after these batches, which must be valid. A batch first truncates, then compacts, then appends.
 */
export const afterAll = (model: StorageModel, batches: ReadonlyArray<WriteBatch>): StorageModel => {
  let { base, committed, hardState } = model
  let entries = model.entries.slice()
  for (const batch of batches) {
    const { truncateFrom = Infinity } = batch
    hardState = batch.hardState ?? hardState
    committed = Math.max(committed, batch.committed ?? 0)
    while (lastIndexOf(entries) >= truncateFrom) entries.pop()
    if (batch.base !== undefined && batch.base.index >= base.index) {
      base = batch.base
      entries = entries.filter(({ index }) => index > base.index)
    }
    for (const block of batch.blocks) entries.push(...LogEntry.entries(block))
  }
  return { hardState, base, entries, committed }
}

/**
 * The entries that a store could still return after these batches if it retained all those that were
 * compacted. They are consecutive, but need not begin at index 1: a leader's snapshot can move the base past
 * the end of the log, and the entries before that gap are dropped.
 */
export const toHistory = (batches: ReadonlyArray<WriteBatch>): ReadonlyArray<LogEntry.LogEntry> => {
  const entries: Array<LogEntry.LogEntry> = []
  for (const { base = empty.base, blocks, truncateFrom = Infinity } of batches) {
    while (lastIndexOf(entries) >= truncateFrom) entries.pop()
    const leavesGap = base.index > lastIndexOf(entries)
    if (leavesGap) entries.length = 0
    entries.push(...blocks.flatMap(LogEntry.entries))
  }
  return entries
}

const lastIndexOf = (entries: ReadonlyArray<LogEntry.LogEntry>): number => entries.at(-1)?.index ?? 0

/**
 * Converts what a store has recovered into a model. Blocks are split into entries, so that it doesn't matter
 * how the store has grouped them.
 */
export const ofRecovered = (
  recovered: Pick<RecoveredState, "hardState" | "base" | "blocks" | "committed">
): StorageModel => ({
  hardState: recovered.hardState,
  base: recovered.base,
  entries: recovered.blocks.flatMap(LogEntry.entries),
  committed: recovered.committed
})

/** Describes the first difference between two models; `undefined` if they are equal. */
export const difference = (expected: StorageModel, found: StorageModel): string | undefined => {
  const { hardState } = expected
  if (hardState.currentTerm !== found.hardState.currentTerm) {
    return `currentTerm is ${found.hardState.currentTerm}, not ${hardState.currentTerm}`
  }
  if (hardState.votedFor !== found.hardState.votedFor) {
    return `votedFor is ${found.hardState.votedFor}, not ${hardState.votedFor}`
  }
  const { base } = expected
  if (base.index !== found.base.index || base.term !== found.base.term) {
    return `the log begins after ${showBase(found.base)}, not ${showBase(base)}`
  }
  if (expected.committed !== found.committed) {
    return `the commit index is ${found.committed}, not ${expected.committed}`
  }
  if (expected.entries.length !== found.entries.length) {
    return `the log has ${found.entries.length} entries, not ${expected.entries.length}`
  }
  for (const [at, entry] of expected.entries.entries()) {
    const problem = entryDifference(entry, found.entries[at]!)
    if (problem !== undefined) return `entry ${entry.index}: ${problem}`
  }
  return undefined
}

const showBase = ({ index, term }: EntryId): string => `index ${index} of term ${term}`

/** Describes how `found` differs from `expected`, or returns `undefined` if it does not. */
export const entryDifference = (
  expected: LogEntry.LogEntry,
  found: LogEntry.LogEntry
): string | undefined => {
  if (found.index !== expected.index) return `it is at index ${found.index}`
  if (found.term !== expected.term) return `term is ${found.term}, not ${expected.term}`
  if (found.kind !== expected.kind) return `kind is ${found.kind}, not ${expected.kind}`
  if (found.timestampMillis !== expected.timestampMillis) return `timestamp is ${found.timestampMillis}`
  if (found.payload.byteLength !== expected.payload.byteLength)
    return `payload has ${found.payload.byteLength} bytes`
  return Bytes.Equivalence(found.payload, expected.payload) ? undefined : "payload differs"
}
