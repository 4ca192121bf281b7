/**
 * The scripts of the storage contract in which the log is compacted. A _script_ is a list of batches, with a
 * name that states a requirement. A store passes if, once reopened, it contains what `StorageModel` computes
 * from those batches.
 *
 * The _base_ of a log is the entry just before its first one. The names of the scripts call it the log's
 * start.
 *
 * - `block(firstIndex, term, count, payloadBytes)` is a block of consecutive entries; one by default.
 * - `beginAfter(index, term, ...blocks)` moves the base to that entry, and then appends the blocks. A store
 *   allows this only if a snapshot covers the base, so the contract takes one before each such batch.
 * - `truncate(from, ...blocks)` removes the entries from that index on, and then appends the blocks.
 * - `joined` makes one block of several, and `cut(from, to, block)` takes a part of one.
 */
import type { LogIndex } from "@effect-raft/core/LogEntry"
import {
  append,
  beginAfter,
  block,
  cut,
  hardState,
  joined,
  type StorageScript,
  truncate,
  vote
} from "./StorageScripts.ts"

/** Short scripts: the store is closed and reopened after each batch. */
export const shortScripts: ReadonlyArray<StorageScript> = [
  {
    name: "begins after the end of a block",
    batches: [append(block(1, 1, 5)), append(block(6, 1, 5)), beginAfter(5, 1)]
  },
  {
    name: "begins inside a block",
    batches: [append(block(1, 1, 9)), beginAfter(4, 1), append(block(10, 1))]
  },
  {
    name: "begins inside a block of several terms",
    batches: [append(joined(block(1, 1, 2), block(3, 4, 4), block(7, 9))), beginAfter(4, 4)]
  },
  {
    name: "begins inside a block that was cut before",
    batches: [append(cut(1, 6, block(1, 1, 9))), truncate(6), beginAfter(2, 1)]
  },
  {
    name: "begins after its last entry",
    batches: [append(block(1, 1, 5)), beginAfter(5, 1), append(block(6, 2))]
  },
  {
    name: "begins after an index that it never had",
    batches: [append(block(1, 1, 5)), beginAfter(90, 3), append(block(91, 3, 2))]
  },
  { name: "advances its start while empty", batches: [beginAfter(7, 2), append(block(8, 2))] },
  {
    name: "advances its start twice within one block",
    batches: [append(block(1, 1, 9)), beginAfter(3, 1), beginAfter(6, 1), append(block(10, 1))]
  },
  {
    name: "begins at the same index again",
    batches: [append(block(1, 1, 9)), beginAfter(3, 1), beginAfter(3, 1), append(block(10, 1))]
  },
  {
    name: "does not move its start back",
    batches: [append(block(1, 1, 9)), beginAfter(6, 1), beginAfter(3, 1), append(block(10, 1))]
  },
  {
    name: "advances its start and grows in one batch",
    batches: [append(block(1, 1, 5)), beginAfter(3, 1, block(6, 2, 2), block(8, 2))]
  },
  {
    name: "advances its start, with a gap, and grows in one batch",
    batches: [append(block(1, 1, 5)), beginAfter(40, 3, block(41, 3, 2))]
  },
  {
    name: "truncates its tail, advances its start and grows in one batch",
    batches: [append(block(1, 1, 9)), { ...beginAfter(4, 1, block(7, 2, 2)), truncateFrom: 7 as LogIndex }]
  },
  {
    name: "drops all its entries, advances its start and grows in one batch",
    batches: [append(block(1, 1, 9)), { ...beginAfter(6, 2, block(7, 2, 2)), truncateFrom: 2 as LogIndex }]
  },
  {
    name: "votes, truncates its tail, advances its start and grows in one batch",
    batches: [
      vote(1, "n1", block(1, 1, 9)),
      {
        ...beginAfter(4, 1, block(8, 3)),
        truncateFrom: 8 as LogIndex,
        hardState: hardState(3, "n2")
      }
    ]
  },
  {
    name: "truncates its tail after advancing its start",
    batches: [
      append(block(1, 1, 9)),
      beginAfter(4, 1),
      truncate(7, block(7, 2)),
      truncate(5),
      append(block(5, 3))
    ]
  },
  {
    name: "keeps term and vote when it advances its start",
    batches: [vote(3, "n2", block(1, 3, 4)), beginAfter(4, 3), append(block(5, 3))]
  },
  {
    name: "keeps the largest index as its start",
    batches: [beginAfter(Number.MAX_SAFE_INTEGER - 5, 9), append(block(Number.MAX_SAFE_INTEGER - 4, 9))]
  },
  {
    name: "restores no entries from before its start",
    batches: [
      append(block(1, 1, 9)),
      truncate(4, block(4, 2)),
      beginAfter(3, 1),
      append(block(5, 2, 3)),
      beginAfter(6, 2),
      truncate(7, block(7, 5))
    ]
  }
]

/** Long scripts: the store is reopened only at the end. */
export const longScripts: ReadonlyArray<StorageScript> = [
  {
    name: "advances its start many times while it grows",
    // Every 100th batch compacts all but the last 29 to 40 entries. Each of the others appends one entry.
    batches: Array.from({ length: 1200 }, (_, round) => {
      if (round % 100 === 99) return beginAfter(round - 40, 1)
      const earlierCompactions = Math.floor(round / 100)
      return append(block(round + 1 - earlierCompactions, 1, 1, 200))
    })
  },
  {
    name: "advances its start many times while its tail is overwritten",
    // Each round writes five entries in a new term. It begins two indexes after the previous round, and so
    // overwrites three of that round's entries. Every 50th round instead compacts the log, up to the last
    // surviving entry of 21 rounds earlier.
    batches: Array.from({ length: 600 }, (_, round) => {
      if (round % 50 === 49) return beginAfter(round * 2 - 40, round - 20)
      const firstIndex = 1 + round * 2
      return truncate(firstIndex, block(firstIndex, round + 1, 5, 100))
    })
  }
]
