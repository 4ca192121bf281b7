/**
 * The _scripts_ of the storage contract, and the functions that build their batches, which many other tests
 * of stores use too. A script has a name, which states a requirement, and a list of batches.
 * `RaftStorageContract` writes the batches and reopens the store, which must then contain what `StorageModel`
 * computes from them.
 *
 * For example, `[append(block(1, 1, 5)), truncate(3, block(3, 2))]` is two batches. The first appends the
 * entries 1 to 5 of term 1. The second removes those from index 3 on, and appends one entry of term 2.
 *
 * The scripts about compaction are in `LogBaseScripts.ts`.
 */
import type { HardState, WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogEntry } from "@effect-raft/core/unstable"
import type { EntryBlock, LogIndex, Term } from "@effect-raft/core/LogEntry"
import { NodeId } from "@effect-raft/core/Identity"

/** A requirement for stores, and the batches that test it. */
export interface StorageScript {
  readonly name: string
  readonly batches: ReadonlyArray<WriteBatch>
}

/**
 * A payload that depends on the index and term of its entry, so that a case notices if a store mixes up
 * entries. The factors are arbitrary.
 */
const payloadOf = (index: number, term: number, sizeBytes: number): Uint8Array =>
  new Uint8Array(sizeBytes).map((_, offset) => (index * 31 + term * 101 + offset * 7 + 1) & 0xff)

/** A block of `count` commands of one term, beginning at `firstIndex`. */
export const block = (firstIndex: number, term: number, count = 1, payloadBytes = 24): EntryBlock =>
  LogEntry.encodeBlock(
    Array.from({ length: count }, (_, at) => ({
      kind: "Command" as const,
      payload: payloadOf(firstIndex + at, term, payloadBytes)
    })),
    {
      firstIndex: firstIndex as LogIndex,
      term: term as Term,
      timestampMillis: 1_700_000_000_000 + firstIndex
    }
  )

/**
 * Joins consecutive blocks into one, like a leader that sends missing entries to a follower. The result can
 * have entries of several terms.
 */
export const joined = (...blocks: ReadonlyArray<EntryBlock>): EntryBlock => {
  const bytes = new Uint8Array(blocks.reduce((total, part) => total + part.bytes.byteLength, 0))
  let offset = 0
  for (const part of blocks) {
    bytes.set(part.bytes, offset)
    offset += part.bytes.byteLength
  }
  const whole = LogEntry.decodeBlock(bytes, blocks[0]!.firstIndex)
  if (whole instanceof LogEntry.MalformedBlock) throw whole
  return whole
}

export const append = (...blocks: ReadonlyArray<EntryBlock>): WriteBatch => ({ blocks })

/** A batch that removes the entries from index `from` on, and then appends `blocks`. */
export const truncate = (from: number, ...blocks: ReadonlyArray<EntryBlock>): WriteBatch => ({
  truncateFrom: from as LogIndex,
  blocks
})

/** A batch that stores a term and a vote, and appends `blocks`. */
export const vote = (
  term: number,
  votedFor: string | null,
  ...blocks: ReadonlyArray<EntryBlock>
): WriteBatch => ({
  hardState: hardState(term, votedFor),
  blocks
})

/**
 * A batch that compacts the log, so that it begins after the entry with this index and term, and then appends
 * `blocks`.
 */
export const beginAfter = (
  index: number,
  term: number,
  ...blocks: ReadonlyArray<EntryBlock>
): WriteBatch & Required<Pick<WriteBatch, "base">> => ({
  base: { index: index as LogIndex, term: term as Term },
  blocks
})

/** The same batch, written by a node that knows that the entries up to `committed` are committed. */
export const knowing = (committed: number, batch: WriteBatch): WriteBatch => ({
  ...batch,
  committed: committed as LogIndex
})

export const hardState = (term: number, votedFor: string | null): HardState => ({
  currentTerm: term as Term,
  votedFor: votedFor === null ? null : NodeId.make(votedFor)
})

/** The part of a block from index `from` up to and including `to`. */
export const cut = (from: number, to: number, whole: EntryBlock) =>
  LogEntry.slice(whole, from as LogIndex, to as LogIndex)

/** Entries of three kinds, with a timestamp that is not an integer. */
const mixedKindsBlock = LogEntry.encodeBlock(
  [
    { kind: "NoOp", payload: new Uint8Array(0) },
    { kind: "Configuration", payload: new TextEncoder().encode("{}") },
    { kind: "Command", payload: Uint8Array.of(0, 255, 0) }
  ],
  { firstIndex: 1 as LogIndex, term: 1 as Term, timestampMillis: 0.5 }
)

const noOpBlock = LogEntry.encodeBlock([{ kind: "NoOp", payload: new Uint8Array(0) }], {
  firstIndex: 1 as LogIndex,
  term: 1 as Term,
  timestampMillis: 0
})

const zerosBlock = LogEntry.encodeBlock([{ kind: "Command", payload: new Uint8Array(5000) }], {
  firstIndex: 1 as LogIndex,
  term: 1 as Term,
  timestampMillis: 0
})

const hardStateScripts: ReadonlyArray<StorageScript> = [
  { name: "keeps a term without a vote", batches: [vote(1, null)] },
  { name: "keeps a term and a vote", batches: [vote(3, "n2")] },
  { name: "keeps the later of two votes", batches: [vote(1, "n1"), vote(2, "n3")] },
  { name: "drops the vote of an older term", batches: [vote(4, "n1"), vote(5, null)] },
  { name: "keeps a vote cast later in the same term", batches: [vote(4, null), vote(4, "n2")] },
  { name: "keeps the largest term", batches: [vote(Number.MAX_SAFE_INTEGER, "n1")] },
  { name: "keeps the longest and the shortest node id", batches: [vote(1, "a"), vote(2, "n".repeat(64))] },
  {
    name: "keeps the hard state after later appends",
    batches: [vote(2, "n2"), append(block(1, 2)), append(block(2, 2))]
  },
  {
    name: "keeps the log after later hard states",
    batches: [append(block(1, 1, 3)), vote(2, null), vote(3, "n1")]
  },
  { name: "keeps hard state and entries of one batch", batches: [vote(7, "n1", block(1, 7, 4))] }
]

const appendScripts: ReadonlyArray<StorageScript> = [
  { name: "keeps one entry", batches: [append(block(1, 1))] },
  { name: "keeps an entry without payload", batches: [append(block(1, 1, 1, 0))] },
  { name: "keeps a no-op alone", batches: [append(noOpBlock)] },
  { name: "keeps every kind of entry and its timestamp", batches: [append(mixedKindsBlock)] },
  { name: "keeps a payload of zeros", batches: [append(zerosBlock), append(block(2, 1))] },
  { name: "keeps a block of a thousand entries", batches: [append(block(1, 1, 1000))] },
  {
    name: "keeps payloads of every length from 0 to 70",
    batches: Array.from({ length: 71 }, (_, payloadBytes) =>
      append(block(payloadBytes + 1, 1, 1, payloadBytes))
    )
  },
  {
    name: "keeps a 1 MiB entry",
    batches: [append(block(1, 1, 1, 1024 * 1024)), append(block(2, 1))]
  },
  {
    name: "keeps several blocks of one batch",
    batches: [append(block(1, 1, 2), block(3, 1), block(4, 2, 3))]
  },
  {
    name: "keeps a block of several terms",
    batches: [append(joined(block(1, 1, 2), block(3, 4), block(4, 9, 2)))]
  },
  {
    name: "keeps blocks with increasing terms",
    batches: [append(block(1, 1)), append(block(2, 5)), append(block(3, 8))]
  },
  { name: "keeps the front of a cut block", batches: [append(cut(1, 3, block(1, 1, 9)))] },
  {
    name: "keeps a cut from the middle of a block",
    batches: [append(block(1, 1)), append(cut(2, 4, block(1, 1, 9)))]
  },
  {
    name: "keeps the rest of a cut block",
    batches: [append(block(1, 1, 4)), append(cut(5, 9, block(1, 1, 9)))]
  },
  { name: "accepts an empty batch", batches: [append(), append(block(1, 1)), append()] }
]

const truncationScripts: ReadonlyArray<StorageScript> = [
  { name: "removes the last entry", batches: [append(block(1, 1, 5)), truncate(5)] },
  { name: "removes from the middle of a block", batches: [append(block(1, 1, 5)), truncate(3)] },
  {
    name: "removes from the first entry of a block",
    batches: [append(block(1, 1, 5)), append(block(6, 1, 5)), truncate(6)]
  },
  {
    name: "removes from the last entry of a block",
    batches: [append(block(1, 1, 5)), append(block(6, 1, 5)), truncate(5)]
  },
  {
    name: "removes several blocks",
    batches: [append(block(1, 1), block(2, 1)), append(block(3, 1)), truncate(2)]
  },
  { name: "removes the whole log", batches: [append(block(1, 1, 3)), append(block(4, 2)), truncate(1)] },
  {
    name: "removes nothing past the end",
    batches: [append(block(1, 1, 3)), truncate(4), append(block(4, 1))]
  },
  { name: "removes nothing from an empty log", batches: [truncate(1), append(block(1, 1))] },
  {
    name: "removes inside a block of several terms",
    batches: [append(joined(block(1, 1, 2), block(3, 4, 2))), truncate(4)]
  },
  { name: "removes from a cut block", batches: [append(cut(1, 6, block(1, 1, 9))), truncate(4)] },
  {
    name: "removes and appends in one batch",
    batches: [append(block(1, 1, 5)), truncate(3, block(3, 2, 4))]
  },
  {
    name: "removes all and appends in one batch",
    batches: [append(block(1, 1, 5)), truncate(1, block(1, 2))]
  },
  {
    name: "votes, removes and appends in one batch",
    batches: [append(block(1, 1, 5)), { ...truncate(4, block(4, 3)), hardState: hardState(3, "n2") }]
  },
  { name: "removes twice", batches: [append(block(1, 1, 9)), truncate(7), truncate(4), append(block(4, 2))] },
  {
    name: "restores no removed entry after a shorter log",
    batches: [append(block(1, 1, 9)), truncate(2, block(2, 2))]
  },
  {
    name: "restores no removed entry after the log has grown past it",
    batches: [
      append(block(1, 1, 4)),
      truncate(2),
      append(block(2, 2)),
      append(block(3, 2)),
      append(block(4, 2))
    ]
  },
  {
    name: "overwrites the same index many times",
    batches: [
      append(block(1, 1)),
      ...Array.from({ length: 40 }, (_, round) => truncate(2, block(2, round + 1)))
    ]
  }
]

const commitIndexScripts: ReadonlyArray<StorageScript> = [
  {
    name: "keeps the commit index",
    batches: [append(block(1, 1, 3)), knowing(2, append(block(4, 1))), vote(2, "n1")]
  },
  {
    name: "keeps a commit index that covers entries of the same batch",
    batches: [knowing(3, append(block(1, 1, 3)))]
  },
  {
    name: "keeps the highest commit index",
    batches: [knowing(3, append(block(1, 1, 4))), knowing(2, append(block(5, 1))), append(block(6, 1))]
  },
  {
    name: "keeps the commit index when later entries are truncated",
    batches: [knowing(2, append(block(1, 1, 5))), truncate(3, block(3, 2)), knowing(3, append(block(4, 2)))]
  },
  {
    name: "keeps the commit index when a leader's snapshot replaces the log",
    batches: [
      knowing(3, append(block(1, 1, 5))),
      { ...beginAfter(9, 2), truncateFrom: 1 as LogIndex },
      knowing(10, append(block(10, 2, 2)))
    ]
  }
]

/** Short scripts: the store is closed and reopened after each batch. */
export const shortScripts: ReadonlyArray<StorageScript> = [
  ...hardStateScripts,
  ...appendScripts,
  ...truncationScripts,
  ...commitIndexScripts
]

/** Long scripts: the store is reopened only at the end. */
export const longScripts: ReadonlyArray<StorageScript> = [
  {
    name: "keeps three thousand small batches in order",
    batches: Array.from({ length: 3000 }, (_, round) => {
      const term = 1 + Math.floor(round / 512)
      return append(block(round + 1, term, 1, 16))
    })
  },
  {
    name: "keeps a thousand batches with truncations",
    // Each batch replaces the last three entries with five of a new term, so the log grows by two.
    batches: Array.from({ length: 1000 }, (_, round) => {
      const firstIndex = 1 + round * 2
      return truncate(firstIndex, block(firstIndex, round + 1, 5))
    })
  },
  {
    name: "keeps the last of a thousand terms",
    // The terms cycle through no vote, a vote for n1, and a vote for n2.
    batches: Array.from({ length: 1000 }, (_, round) =>
      vote(round + 1, round % 3 === 0 ? null : `n${round % 3}`)
    )
  },
  {
    name: "keeps batches of all sizes in order",
    batches: Array.from({ length: 60 }, (_, round) => {
      // Irregular sizes from 0 to nearly 200 kB.
      const payloadBytes = (round * round * 97) % 200_000
      return append(block(round + 1, 1, 1, payloadBytes))
    })
  }
]
