/**
 * Write sequences for the storage contract. Each has a name, which states the requirement, and a list of
 * batches. A store passes if it returns what `StorageModel` computes from the batches.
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

/** A payload derived from its index and term, so that a wrong entry is detected. */
const payloadOf = (index: number, term: number, bytes: number): Uint8Array =>
  new Uint8Array(bytes).map((_, at) => (index * 31 + term * 101 + at * 7 + 1) & 0xff)

/** `count` commands of one term, starting at `firstIndex`. */
export const block = (firstIndex: number, term: number, count = 1, payloadBytes = 24): EntryBlock =>
  LogEntry.encodeBlock(
    Array.from({ length: count }, (_, position) => ({
      kind: "Command" as const,
      payload: payloadOf(firstIndex + position, term, payloadBytes)
    })),
    {
      firstIndex: firstIndex as LogIndex,
      term: term as Term,
      timestampMillis: 1_700_000_000_000 + firstIndex
    }
  )

/** Joins consecutive blocks, like a leader that sends missing entries to a follower. */
export const joined = (...blocks: ReadonlyArray<EntryBlock>): EntryBlock => {
  const bytes = new Uint8Array(blocks.reduce((total, one) => total + one.bytes.byteLength, 0))
  let at = 0
  for (const one of blocks) {
    bytes.set(one.bytes, at)
    at += one.bytes.byteLength
  }
  const whole = LogEntry.decodeBlock(bytes, blocks[0]!.firstIndex)
  if (whole instanceof LogEntry.MalformedBlock) throw whole
  return whole
}

export const append = (...blocks: ReadonlyArray<EntryBlock>): WriteBatch => ({ blocks })

export const truncate = (from: number, ...blocks: ReadonlyArray<EntryBlock>): WriteBatch => ({
  truncateFrom: from as LogIndex,
  blocks
})

export const vote = (
  term: number,
  votedFor: string | null,
  ...blocks: ReadonlyArray<EntryBlock>
): WriteBatch => ({
  hardState: hardState(term, votedFor),
  blocks
})

/** Moves the beginning of the log to after this entry. */
export const beginAfter = (
  index: number,
  term: number,
  ...blocks: ReadonlyArray<EntryBlock>
): WriteBatch & Required<Pick<WriteBatch, "base">> => ({
  base: { index: index as LogIndex, term: term as Term },
  blocks
})

/** Adds a commit index to `batch`. */
export const knowing = (committed: number, batch: WriteBatch): WriteBatch => ({
  ...batch,
  committed: committed as LogIndex
})

export const hardState = (term: number, votedFor: string | null): HardState => ({
  currentTerm: term as Term,
  votedFor: votedFor === null ? null : NodeId.make(votedFor)
})

/** The entries from `from` to `to` of a block. */
export const cut = (from: number, to: number, of: EntryBlock) =>
  LogEntry.slice(of, from as LogIndex, to as LogIndex)

const mixedKinds = LogEntry.encodeBlock(
  [
    { kind: "NoOp", payload: new Uint8Array(0) },
    { kind: "Configuration", payload: new TextEncoder().encode("{}") },
    { kind: "Command", payload: Uint8Array.of(0, 255, 0) }
  ],
  { firstIndex: 1 as LogIndex, term: 1 as Term, timestampMillis: 0.5 }
)

const noOp = LogEntry.encodeBlock([{ kind: "NoOp", payload: new Uint8Array(0) }], {
  firstIndex: 1 as LogIndex,
  term: 1 as Term,
  timestampMillis: 0
})

const zeros = LogEntry.encodeBlock([{ kind: "Command", payload: new Uint8Array(5000) }], {
  firstIndex: 1 as LogIndex,
  term: 1 as Term,
  timestampMillis: 0
})

const hardStates: ReadonlyArray<StorageScript> = [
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

const appends: ReadonlyArray<StorageScript> = [
  { name: "keeps one entry", batches: [append(block(1, 1))] },
  { name: "keeps an entry without payload", batches: [append(block(1, 1, 1, 0))] },
  { name: "keeps a no-op alone", batches: [append(noOp)] },
  { name: "keeps every kind of entry and its timestamp", batches: [append(mixedKinds)] },
  { name: "keeps a payload of zeros", batches: [append(zeros), append(block(2, 1))] },
  { name: "keeps a block of a thousand entries", batches: [append(block(1, 1, 1000))] },
  {
    name: "keeps payloads of every length from 0 to 70",
    batches: Array.from({ length: 71 }, (_, bytes) => append(block(bytes + 1, 1, 1, bytes)))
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

const truncations: ReadonlyArray<StorageScript> = [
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
    batches: [append(block(1, 1, 5)), { ...truncate(4, block(4, 3)), ...{ hardState: hardState(3, "n2") } }]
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
    batches: Array.from({ length: 40 }, (_, round) => truncate(2, block(2, round + 1))).toSpliced(
      0,
      0,
      append(block(1, 1))
    )
  }
]

const commits: ReadonlyArray<StorageScript> = [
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
  ...hardStates,
  ...appends,
  ...truncations,
  ...commits
]

/** Long scripts: the store is reopened only at the end. */
export const longScripts: ReadonlyArray<StorageScript> = [
  {
    name: "keeps three thousand small batches in order",
    batches: Array.from({ length: 3000 }, (_, position) =>
      append(block(position + 1, 1 + (position >> 9), 1, 16))
    )
  },
  {
    name: "keeps a thousand batches with truncations",
    batches: Array.from({ length: 1000 }, (_, round) =>
      truncate(1 + round * 2, block(1 + round * 2, round + 1, 5))
    )
  },
  {
    name: "keeps the last of a thousand terms",
    batches: Array.from({ length: 1000 }, (_, position) =>
      vote(position + 1, position % 3 === 0 ? null : `n${position % 3}`)
    )
  },
  {
    name: "keeps batches of all sizes in order",
    batches: Array.from({ length: 60 }, (_, position) =>
      append(block(position + 1, 1, 1, (position * position * 97) % 200_000))
    )
  }
]
