/**
 * Sends snapshots to one peer, when the peer needs entries that are no longer in the log.
 *
 * The fiber runs alongside heartbeats and appends. While the peer acknowledges chunks, up to
 * {@link windowChunks} are in flight. A peer that does not respond gets one chunk at a time, which is resent
 * when the peer responds again: chunks for an unreachable peer would only queue up and delay other messages.
 * The transfer then resumes from the peer's offset, or starts over with a newer snapshot if the log no longer
 * contains the entries after this one.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberMap from "effect/FiberMap"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import type { SnapshotReader, StorageError } from "../ports/RaftStorage.ts"
import * as Compaction from "../consensus/Compaction.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import * as Replication from "../consensus/Replication.ts"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import type { TransferProgress } from "../consensus/Snapshotting.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"
import * as FailedSnapshots from "./FailedSnapshots.ts"

/** The parts of a node that a sender can access. */
export interface SendingNode {
  /** The state as of the last turn. */
  readonly state: () => NodeState
  /** The monotonic clock, in milliseconds. */
  readonly nowMillis: () => number
  readonly send: (to: NodeId, message: RaftMessage) => void
  /** Opens the newest snapshot on disk, for sending to a peer. */
  readonly openSnapshot: Effect.Effect<SnapshotReader | undefined, StorageError, Scope.Scope>
  /**
   * Replaces `openSnapshot` for on-disk state. A copy is expensive, so it is kept only while the peer is
   * responding.
   */
  readonly makeCopy?: Effect.Effect<SnapshotReader, StorageError, Scope.Scope> | undefined
  /** Starts a fiber in the current Scope, and stops the node if the fiber fails. */
  readonly fork: (
    name: string,
    effect: Effect.Effect<never, StorageError>
  ) => Effect.Effect<Fiber.Fiber<unknown, unknown>, never, Scope.Scope>
}

/** A copy is discarded when its peer has not responded for this many election timeouts. */
const copyTimeoutFactor = 60

/** The number of chunks that are read from the disk at once. */
const readChunks = 4

/** The fibers that send snapshots to a leader's peers during one term. */
export const makeAll = (node: SendingNode) =>
  Effect.gen(function* () {
    const scope = yield* Effect.scope
    const fibers = yield* FiberMap.make<NodeId>()
    const latchesOf = new Map<NodeId, Latches>()

    const wake = (latches: Latches, peer: NodeId): void => {
      latches.moved.openUnsafe()
      if (isDue(node, peer)) latches.needed.openUnsafe()
    }

    const start = (peer: NodeId) => {
      const latches = { needed: Latch.makeUnsafe(false), moved: Latch.makeUnsafe(false) }
      latchesOf.set(peer, latches)
      wake(latches, peer)
      return node.fork("snapshotSender", sendWhenNeeded(node, peer, latches)).pipe(
        Scope.provide(scope),
        Effect.flatMap((fiber) => FiberMap.set(fibers, peer, fiber))
      )
    }

    const stop = (peer: NodeId) => {
      latchesOf.delete(peer)
      return FiberMap.remove(fibers, peer)
    }

    return {
      /** Starts and stops fibers so that there is one for each of `peers`. */
      reconcile: (peers: ReadonlyArray<NodeId>) =>
        Effect.gen(function* () {
          for (const peer of latchesOf.keys()) if (!peers.includes(peer)) yield* stop(peer)
          for (const peer of peers) if (!latchesOf.has(peer)) yield* start(peer)
        }),
      /** Runs after every turn: wakes the fibers whose peers need a snapshot or have answered. */
      onTurn: () => latchesOf.forEach(wake)
    }
  })

const isDue = (node: SendingNode, peer: NodeId): boolean =>
  Replication.needsSnapshot(node.state(), peer) &&
  (node.makeCopy === undefined || Compaction.isPeerResponding(node.state(), peer, node.nowMillis()))

/** `needed` is open while the peer needs a snapshot. `moved` is opened after every turn. */
interface Latches {
  readonly needed: Latch.Latch
  readonly moved: Latch.Latch
}

/**
 * Sends a snapshot whenever the peer needs one. After a transfer it checks again, because the peer may
 * already need the next snapshot. If nothing was sent, it waits for the next turn. A snapshot that cannot be
 * read stops the node. A failed copy does not: the state itself is intact, and the next leader's disk may be
 * just as full.
 */
const sendWhenNeeded = (
  node: SendingNode,
  peer: NodeId,
  { moved, needed }: Latches
): Effect.Effect<never, StorageError> => {
  const sendNewest = Effect.flatMap(node.makeCopy ?? node.openSnapshot, (reader) =>
    reader === undefined ? Effect.succeed(false) : transfer(node, peer, moved, reader)
  ).pipe(Effect.scoped)
  const failures = FailedSnapshots.make("Send")
  let hasSentCopy = false
  const warnOfNextCopy = Effect.logWarning(
    `${peer} needs another copy of the state. If this keeps happening, the log cannot hold all the writes that arrive while a copy is sent and installed, ` +
      "and the peer will catch up only when the writes slow down"
  )
  const sendCopy = Effect.suspend(() => (hasSentCopy ? warnOfNextCopy : Effect.void)).pipe(
    Effect.andThen(sendNewest),
    Effect.tap((hasSent) => Effect.sync(() => ((hasSentCopy = hasSent), failures.onSuccess()))),
    Effect.catch((error) => Effect.as(failures.onFailure(error), false))
  )
  return Latch.await(needed).pipe(
    Effect.andThen(node.makeCopy === undefined ? sendNewest : sendCopy),
    Effect.map((hasSent) => {
      if (!hasSent || !isDue(node, peer)) needed.closeUnsafe()
    }),
    Effect.forever
  )
}

/** Sends one snapshot. Returns whether anything was sent. */
const transfer = (node: SendingNode, peer: NodeId, moved: Latch.Latch, reader: SnapshotReader) =>
  Effect.gen(function* () {
    const { electionTimeoutMillis, snapshotChunkBytes } = node.state().config
    const { meta, sizeBytes } = reader
    const options = { sizeBytes, chunkBytes: snapshotChunkBytes, stallTimeoutMillis: electionTimeoutMillis }
    const chunkAt = chunks(reader, snapshotChunkBytes)
    let window = initial
    let hasSent = false
    while (true) {
      const progress = Snapshotting.transferProgressOf(node.state(), peer, meta)
      if (progress === undefined) return hasSent
      // A peer that has the whole snapshot reports that it is installed. An offset at or past the end is
      // otherwise invalid.
      const offset = progress.offset < sizeBytes ? progress.offset : 0
      window = onPeerProgress(window, { ...progress, offset }, node.nowMillis(), options)
      if (!window.isResponding && Snapshotting.isOutdated(node.state(), meta)) return hasSent
      const silentMillis = node.nowMillis() - progress.contactMillis
      if (node.makeCopy !== undefined && silentMillis > copyTimeoutFactor * electionTimeoutMillis)
        return hasSent
      if (!hasCapacity(window, options)) {
        moved.closeUnsafe()
        yield* Effect.timeoutOption(Latch.await(moved), electionTimeoutMillis)
        continue
      }
      const { sentBytes } = window
      const data = yield* chunkAt(sentBytes)
      const { currentTerm: term } = node.state()
      node.send(peer, { _tag: "InstallSnapshot", term, snapshot: meta, sizeBytes, offset: sentBytes, data })
      hasSent = true
      window = onChunkSent(window, data.byteLength, node.nowMillis())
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
  /** After this time without progress the peer counts as unresponsive. */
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
  /** When the last chunk was sent; `-Infinity` if there is none, or if it counts as lost. */
  readonly sentMillis: number
  /** When the peer last made progress, or was found to be unresponsive. */
  readonly progressMillis: number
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
  sentMillis: Number.NEGATIVE_INFINITY,
  progressMillis: Number.NEGATIVE_INFINITY
}

/** Updates the window with the peer's progress. */
export const onPeerProgress = (
  window: SnapshotWindow,
  { contactMillis, isLost, offset }: TransferProgress,
  nowMillis: number,
  { stallTimeoutMillis }: WindowOptions
): SnapshotWindow => {
  if (offset > window.ackedBytes) {
    // The peer may have a part of the snapshot from an earlier transfer.
    const sentBytes = Math.max(window.sentBytes, offset)
    return { ...window, sentBytes, ackedBytes: offset, isResponding: !isLost, progressMillis: nowMillis }
  }
  // The peer has lost its part of the snapshot, or this is a delayed reply.
  const hasLostChunks = offset < window.ackedBytes
  const isStalled = isLost || nowMillis - window.progressMillis >= stallTimeoutMillis
  if (hasLostChunks || (window.isResponding && isStalled))
    return {
      ...window,
      sentBytes: offset,
      ackedBytes: offset,
      isResponding: false,
      progressMillis: nowMillis
    }
  const isReachableAgain = !window.isResponding && !isLost && contactMillis > window.sentMillis
  return isReachableAgain
    ? { ...window, sentBytes: window.ackedBytes, sentMillis: Number.NEGATIVE_INFINITY }
    : window
}

/** Whether another chunk may be sent. An empty snapshot has one empty chunk. */
export const hasCapacity = (
  { ackedBytes, isResponding, sentBytes, sentMillis }: SnapshotWindow,
  { chunkBytes, sizeBytes }: WindowOptions
): boolean => {
  const inFlight = sentBytes - ackedBytes
  const isMore = sentBytes < sizeBytes || (sizeBytes === 0 && sentMillis === Number.NEGATIVE_INFINITY)
  return isMore && inFlight < (isResponding ? windowChunks : 1) * chunkBytes
}

/** A chunk of this size was sent. */
export const onChunkSent = (window: SnapshotWindow, bytes: number, nowMillis: number): SnapshotWindow => ({
  ...window,
  sentBytes: window.sentBytes + bytes,
  sentMillis: nowMillis
})
