/**
 * Builds entries and batches from named fields, for the tests in which indexes, terms and sizes all matter.
 * Unless a test says otherwise, an entry has term 1 and a payload of 24 bytes.
 */
import type { EntryBlock } from "@effect-raft/core/LogEntry"
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import { append, beginAfter, block } from "@effect-raft/testing/internal/contracts/StorageScripts"

interface Contents {
  readonly term?: number
  /** The size of each entry's payload. */
  readonly payloadBytes?: number
}

/** The indexes from `from` up to and including `to`. */
interface Range {
  readonly from: number
  readonly to: number
}

/** A block with one entry for each index of the range. */
export const entries = ({ from, payloadBytes, term = 1, to }: Range & Contents): EntryBlock =>
  block(from, term, to - from + 1, payloadBytes)

/** A block with a single entry. */
export const entry = ({ index, ...contents }: { readonly index: number } & Contents): EntryBlock =>
  entries({ from: index, to: index, ...contents })

/** Batches that append the entries of the range one at a time. */
export const oneBatchPerEntry = ({ from, to, ...contents }: Range & Contents): ReadonlyArray<WriteBatch> =>
  Array.from({ length: to - from + 1 }, (_, at) => append(entry({ index: from + at, ...contents })))

/** A batch that compacts the log up to and including this entry, and then appends `blocks`. */
export const compactUpTo = (
  { index, term = 1 }: { readonly index: number; readonly term?: number },
  ...blocks: ReadonlyArray<EntryBlock>
): WriteBatch => beginAfter(index, term, ...blocks)
