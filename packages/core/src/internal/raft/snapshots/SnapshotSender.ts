/**
 * Sends one snapshot to one peer, alongside heartbeats and appends.
 *
 * While the peer acknowledges chunks, up to {@link windowChunks} are in flight; otherwise only one. A chunk is
 * resent only on evidence of loss: the connection broke, the peer asks for an earlier offset, or it has
 * answered a later heartbeat and still does not acknowledge the chunk. Silence is not evidence. On a slow
 * link the chunk is waiting in a queue, which a second copy would only make longer.
 */
import * as Effect from "effect/Effect"
import type { SnapshotReader, StorageError } from "../ports/RaftStorage.ts"
import { isLeader, type NodeState } from "../consensus/NodeState.ts"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import type { TransferProgress } from "../consensus/Snapshotting.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"

/** The parts of a node that a sender can access. */
export interface SendingNode {
  /** The state as of the last turn. */
  readonly state: () => NodeState
  /** The monotonic clock, in milliseconds. */
  readonly nowMillis: () => number
  readonly send: (to: NodeId, message: RaftMessage) => void
}

export interface Transfer {
  readonly peer: NodeId
  readonly reader: SnapshotReader
  /** Waits for the actor's next turn. A leader has one at least every heartbeat interval. */
  readonly nextTurn: Effect.Effect<void>
  /** Whether to give up. */
  readonly isFutile: () => boolean
}

/** The number of chunks that are read from the disk at once. */
const readChunks = 4

/** A transfer that gets no further for this long is given up, as when the peer's disk is full. */
const maxStallMillis = 300_000

/** Returns whether the peer has all that the snapshot covers, or needs it no longer. */
export const send = Effect.fnUntraced(function* (
  node: SendingNode,
  { isFutile, nextTurn, peer, reader }: Transfer
) {
  const { electionTimeoutMillis, snapshotChunkBytes } = node.state().config
  const { meta, sizeBytes } = reader
  const options = { sizeBytes, chunkBytes: snapshotChunkBytes, stallTimeoutMillis: electionTimeoutMillis }
  const chunkAt = chunks(reader, snapshotChunkBytes)
  let window = initial
  let furthest = { offset: 0, millis: node.nowMillis() }
  while (true) {
    const progress = Snapshotting.transferProgressOf(node.state(), peer, meta)
    if (progress === undefined) return true
    // A peer that has the whole snapshot reports that it is installed. An offset at or past the end is
    // otherwise invalid.
    const offset = progress.offset < sizeBytes ? progress.offset : 0
    window = onPeerProgress(window, { ...progress, offset }, node.nowMillis(), options)
    if (offset > furthest.offset) furthest = { offset, millis: node.nowMillis() }
    if (isFutile() || node.nowMillis() - furthest.millis > maxStallMillis) return false
    if (progress.isLost || !hasCapacity(window, options)) {
      yield* nextTurn
      continue
    }
    const { sentBytes } = window
    const data = yield* chunkAt(sentBytes)
    const state = node.state()
    if (!isLeader(state)) return false
    const term = state.currentTerm
    node.send(peer, { _tag: "InstallSnapshot", term, snapshot: meta, sizeBytes, offset: sentBytes, data })
    window = onChunkSent(window, data.byteLength, state.role.round)
    // Yields after each chunk, so that a large snapshot does not block the event loop.
    yield* Effect.yieldNow
  }
})

/** Returns a function that reads one chunk, and reads a few chunks ahead. */
const chunks = (
  reader: SnapshotReader,
  chunkBytes: number
): ((offset: number) => Effect.Effect<Uint8Array, StorageError>) => {
  let start = 0
  let buffer: Uint8Array = new Uint8Array(0)
  const cut = (offset: number) => buffer.subarray(offset - start, offset - start + chunkBytes)
  return (offset) =>
    offset >= start && offset < start + buffer.byteLength
      ? Effect.succeed(cut(offset))
      : Effect.map(reader.read(offset, readChunks * chunkBytes), (read) => {
          start = offset
          buffer = read
          return cut(offset)
        })
}

/** The constants of one transfer. */
export interface WindowOptions {
  readonly sizeBytes: number
  readonly chunkBytes: number
  /** How long a peer may take to write a chunk that has arrived. */
  readonly stallTimeoutMillis: number
}

/** Which chunks of a snapshot are in flight. */
export interface SnapshotWindow {
  /** The offset of the next chunk to send. */
  readonly sentBytes: number
  /** The offset up to which the peer has the snapshot. */
  readonly ackedBytes: number
  /** Whether the peer is acknowledging chunks. */
  readonly isResponding: boolean
  /** The round in which the last chunk was sent; `undefined` if there is none, or if it counts as lost. */
  readonly sentRound: number | undefined
  /** Since when the peer is known to have answered a later round, without acknowledging anything. */
  readonly overdueMillis: number | undefined
  /** How often the chunk at `ackedBytes` was overdue for too long. */
  readonly timeouts: number
}

/**
 * The maximum number of chunks in flight: enough to cover the time a follower takes to receive, write and
 * acknowledge one.
 */
const windowChunks = 16

/** Before the first chunk. */
export const initial: SnapshotWindow = {
  sentBytes: 0,
  ackedBytes: 0,
  isResponding: false,
  sentRound: undefined,
  overdueMillis: undefined,
  timeouts: 0
}

/** Updates the window with the peer's progress. */
export const onPeerProgress = (
  window: SnapshotWindow,
  { confirmedRound, isLost, offset }: TransferProgress,
  nowMillis: number,
  { stallTimeoutMillis }: WindowOptions
): SnapshotWindow => {
  const { ackedBytes, isResponding, overdueMillis = nowMillis, sentRound, timeouts } = window
  const rewound = { ...initial, sentBytes: offset, ackedBytes: offset }
  // With an earlier offset, the peer has lost its part of the snapshot, or this is a delayed reply.
  if (isLost || offset < ackedBytes) return rewound
  // The peer may have a part of the snapshot from an earlier transfer.
  if (offset > ackedBytes)
    return { ...rewound, sentBytes: Math.max(window.sentBytes, offset), sentRound, isResponding: true }
  if (sentRound === undefined || confirmedRound <= sentRound) return window
  // A single chunk is cheap to repeat. The backoff is for a peer that keeps dropping it, as on a full disk.
  const waitMillis = stallTimeoutMillis * (isResponding ? 1 : Math.min(4, 2 ** timeouts / 8))
  return nowMillis - overdueMillis > waitMillis
    ? { ...rewound, timeouts: timeouts + 1 }
    : { ...window, overdueMillis }
}

/** Whether another chunk may be sent. An empty snapshot has one empty chunk. */
export const hasCapacity = (
  { ackedBytes, isResponding, sentBytes, sentRound }: SnapshotWindow,
  { chunkBytes, sizeBytes }: WindowOptions
): boolean => {
  const inFlight = sentBytes - ackedBytes
  const isMore = sentBytes < sizeBytes || (sizeBytes === 0 && sentRound === undefined)
  return isMore && inFlight < (isResponding ? windowChunks : 1) * chunkBytes
}

/** A chunk of this size was sent in this round. */
export const onChunkSent = (window: SnapshotWindow, bytes: number, round: number): SnapshotWindow => ({
  ...window,
  sentBytes: window.sentBytes + bytes,
  sentRound: round,
  overdueMillis: undefined
})
