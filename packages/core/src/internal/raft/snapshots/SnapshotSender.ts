/**
 * Sends one snapshot to one peer. It runs in that peer's fiber in `CatchUpFibers`, while the actor keeps
 * sending heartbeats. The actor also handles the peer's replies, so the sender reads the peer's progress from
 * the node's state.
 *
 * The _window_ is the set of chunks in flight. While the peer acknowledges chunks, it holds up to
 * {@link windowChunks}; otherwise only one.
 *
 * A chunk is resent only on evidence of loss: the connection broke, the peer asks for an earlier offset, or
 * it has answered a later heartbeat and still does not acknowledge the chunk. Silence is not evidence. On a
 * slow link the chunk is waiting in a queue, which a duplicate would only make longer. To tell which
 * heartbeats are later, we use the leader's _round_, a rising number that each heartbeat carries and each
 * reply echoes.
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
  /** The state as of the actor's last turn. */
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
  /** Called before each chunk and after each wait, but only while this node replicates to the peer. */
  readonly shouldGiveUp: () => boolean
}

/** The number of chunks that are read from the disk at once. */
const chunksPerRead = 4

/** A transfer that gets no further for this long is given up, as when the peer's disk is full. */
const maxStallMillis = 300_000

/**
 * Sends chunks until the peer needs no more of the snapshot, and then returns `true`. Returns `false` if it
 * gives up first. If this node stops replicating to the peer, the result may be either.
 */
export const send = Effect.fnUntraced(function* (
  node: SendingNode,
  { nextTurn, peer, reader, shouldGiveUp }: Transfer
) {
  const { electionTimeoutMillis, snapshotChunkBytes } = node.state().config
  const { meta, sizeBytes } = reader
  const options = { sizeBytes, chunkBytes: snapshotChunkBytes, stallTimeoutMillis: electionTimeoutMillis }
  const readChunk = makeChunkReader(reader, snapshotChunkBytes)
  let window = initial
  /** The highest offset that the peer has acknowledged, and when it first did so. */
  let furthest = { offset: 0, atMillis: node.nowMillis() }
  while (true) {
    const progress = Snapshotting.transferProgressOf(node.state(), peer, meta)
    if (progress === undefined) return true
    // A peer that has the whole snapshot reports it as installed, which ends the loop above. So an offset at
    // or past the end is invalid, and we start over.
    const offset = progress.offset < sizeBytes ? progress.offset : 0
    window = onPeerProgress(window, { ...progress, offset }, node.nowMillis(), options)
    if (offset > furthest.offset) furthest = { offset, atMillis: node.nowMillis() }
    if (shouldGiveUp() || node.nowMillis() - furthest.atMillis > maxStallMillis) return false
    if (progress.isLost || !hasCapacity(window, options)) {
      yield* nextTurn
      continue
    }

    const { sentBytes } = window
    const data = yield* readChunk(sentBytes)
    // The node may have stepped down during the read.
    const state = node.state()
    if (!isLeader(state)) return false
    const term = state.currentTerm
    node.send(peer, { _tag: "InstallSnapshot", term, snapshot: meta, sizeBytes, offset: sentBytes, data })
    window = onChunkSent(window, data.byteLength, state.role.round)
    // Yield after each chunk, so that a large snapshot does not block the event loop.
    yield* Effect.yieldNow
  }
})

/** Returns a function that reads the chunk at an offset. It reads a few chunks ahead, and buffers them. */
const makeChunkReader = (
  reader: SnapshotReader,
  chunkBytes: number
): ((offset: number) => Effect.Effect<Uint8Array, StorageError>) => {
  /** The result of the last read, which began at `bufferOffset` in the snapshot. */
  let buffer: Uint8Array = new Uint8Array(0)
  let bufferOffset = 0
  const bufferedChunk = (offset: number) => {
    const start = offset - bufferOffset
    return buffer.subarray(start, start + chunkBytes)
  }
  return (offset) => {
    const isBuffered = offset >= bufferOffset && offset < bufferOffset + buffer.byteLength
    if (isBuffered) return Effect.succeed(bufferedChunk(offset))
    return Effect.map(reader.read(offset, chunksPerRead * chunkBytes), (bytes) => {
      buffer = bytes
      bufferOffset = offset
      return bufferedChunk(offset)
    })
  }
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
  /**
   * Whether the peer has acknowledged a chunk since the transfer began, or since chunks last counted as lost.
   */
  readonly isResponding: boolean
  /** The round in which the last chunk was sent; `undefined` if there is none, or if it counts as lost. */
  readonly sentRound: number | undefined
  /**
   * When the peer was first seen to have answered a round after `sentRound` without acknowledging anything
   * new.
   */
  readonly overdueSinceMillis: number | undefined
  /**
   * How many times in a row the chunk at `ackedBytes` has been resent because it was overdue for too long.
   */
  readonly timeouts: number
}

/**
 * The maximum number of chunks in flight: enough to cover the time a follower takes to receive, write and
 * acknowledge one.
 */
const windowChunks = 16

/** The window before the first chunk is sent. */
export const initial: SnapshotWindow = {
  sentBytes: 0,
  ackedBytes: 0,
  isResponding: false,
  sentRound: undefined,
  overdueSinceMillis: undefined,
  timeouts: 0
}

/**
 * Updates the window with the peer's progress. If chunks count as lost, the window moves back so that they
 * are resent.
 */
export const onPeerProgress = (
  window: SnapshotWindow,
  { confirmedRound, isLost, offset }: TransferProgress,
  nowMillis: number,
  { stallTimeoutMillis }: WindowOptions
): SnapshotWindow => {
  const { ackedBytes, sentRound, timeouts } = window
  /** A window with nothing in flight, which continues at the peer's offset with a single chunk. */
  const restarted = { ...initial, sentBytes: offset, ackedBytes: offset }
  // An earlier offset means that the peer has lost its part of the snapshot, or that this is a delayed reply.
  if (isLost || offset < ackedBytes) return restarted
  if (offset > ackedBytes) {
    // The peer may be ahead of what we have sent, if it has a part of the snapshot from an earlier transfer.
    const sentBytes = Math.max(window.sentBytes, offset)
    return { ...restarted, sentBytes, sentRound, isResponding: true }
  }

  // Nothing new was acknowledged. Unless the peer has answered a later round, the chunks may still be on
  // their way.
  if (sentRound === undefined || confirmedRound <= sentRound) return window
  const overdueSinceMillis = window.overdueSinceMillis ?? nowMillis
  if (nowMillis - overdueSinceMillis > resendDelayMillis(window, stallTimeoutMillis))
    return { ...restarted, timeouts: timeouts + 1 }
  return { ...window, overdueSinceMillis }
}

/**
 * How long chunks may be overdue before they are resent. A peer that has been acknowledging chunks gets the
 * whole stall timeout to write them.
 *
 * Otherwise only one chunk is in flight, which is cheap to repeat, so the delay starts at an eighth of the
 * stall timeout. It doubles with each repeat, up to four stall timeouts, because the peer may keep dropping
 * the chunk, as it does when its disk is full.
 */
const resendDelayMillis = ({ isResponding, timeouts }: SnapshotWindow, stallTimeoutMillis: number): number =>
  isResponding ? stallTimeoutMillis : stallTimeoutMillis * Math.min(4, 2 ** timeouts / 8)

/** Whether another chunk may be sent. An empty snapshot has one empty chunk. */
export const hasCapacity = (
  { ackedBytes, isResponding, sentBytes, sentRound }: SnapshotWindow,
  { chunkBytes, sizeBytes }: WindowOptions
): boolean => {
  const hasUnsentChunk = sentBytes < sizeBytes || (sizeBytes === 0 && sentRound === undefined)
  const maxInFlightBytes = (isResponding ? windowChunks : 1) * chunkBytes
  return hasUnsentChunk && sentBytes - ackedBytes < maxInFlightBytes
}

/** Updates the window after a chunk of `bytes` was sent in `round`. */
export const onChunkSent = (window: SnapshotWindow, bytes: number, round: number): SnapshotWindow => ({
  ...window,
  sentBytes: window.sentBytes + bytes,
  sentRound: round,
  overdueSinceMillis: undefined
})
