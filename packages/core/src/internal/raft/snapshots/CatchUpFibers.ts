/**
 * The leader's fibers for peers that are far behind. `RoleFibers` keeps one for each peer while this node
 * leads.
 *
 * A fiber sleeps until its peer needs an entry that is no longer in the leader's memory. It then reads the
 * missing entries from disk, one _page_ (a few MiB of consecutive entries) at a time, and posts each page to
 * the actor, which sends it by the rules in `consensus/CatchUp`. If the entries are gone, or a snapshot is
 * cheaper, the fiber first sends a snapshot itself.
 *
 * If the application keeps its state in files of its own, such as a database, the stored snapshot leaves
 * those files out. The peer then gets a _copy_: a temporary snapshot that includes them.
 *
 * If a page can't be read, the peer gets a snapshot instead. If a copy fails, it is made again after a
 * backoff. If the stored snapshot can't be read, the node stops.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberMap from "effect/FiberMap"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import type { Mutable } from "effect/Types"
import * as CatchUp from "../consensus/CatchUp.ts"
import * as CheckPhase from "../consensus/CheckPhase.ts"
import type { PageRead } from "../consensus/Event.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import { isResponding, type Progress } from "../consensus/Progress.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { Term } from "../model/Term.ts"
import type { SnapshotReader, SnapshotStore, StorageError, StoredEntries } from "../ports/RaftStorage.ts"
import type { CatchingUp } from "./CatchingUp.ts"
import * as FailedSnapshots from "./FailedSnapshots.ts"
import type { PeerLag } from "./PeerLag.ts"
import * as SnapshotSender from "./SnapshotSender.ts"

/** The parts of a node that these fibers can access. */
export interface LeadingNode extends SnapshotSender.SendingNode {
  readonly store: { readonly entries: StoredEntries; readonly snapshots: Pick<SnapshotStore, "reader"> }
  readonly lag: PeerLag
  /**
   * Makes the copy that a peer gets instead of the stored snapshot; `undefined` if the stored one is
   * complete.
   */
  readonly copyForPeer: Effect.Effect<SnapshotReader, StorageError, Scope.Scope> | undefined
  /** How far the start check has come, which verifies the state with which this node started. */
  readonly checkPhase: () => CheckPhase.CheckPhase
  readonly post: (event: PageRead) => void
  /** Starts a fiber in the current Scope, and stops the node if the fiber fails. */
  readonly fork: (
    name: string,
    effect: Effect.Effect<never, StorageError>
  ) => Effect.Effect<Fiber.Fiber<unknown, unknown>, never, Scope.Scope>
}

/** The latches on which a peer's fiber waits. `wake` opens them, and the fiber closes them. */
interface Latches {
  /** Open from when the peer needs a page or a snapshot until it has caught up or is gone. */
  readonly needsCatchUp: Latch.Latch
  /** Opened after every turn of the actor, in which the peer's progress may have changed. */
  readonly turnEnded: Latch.Latch
}

/** Manages the fibers for one term of leadership. They end when the Scope closes. */
export const make = Effect.fnUntraced(function* (node: LeadingNode) {
  const scope = yield* Effect.scope
  const fibers = yield* FiberMap.make<NodeId>()
  const latchesByPeer = new Map<NodeId, Latches>()
  /**
   * Held while a copy exists, so that peers get their copies one at a time. Two copies might not fit on the
   * volume, or might leave no space for the compacted entries that the peers need afterwards.
   */
  const copyLock = Semaphore.makeUnsafe(1)

  const wake = (latches: Latches, peer: NodeId): void => {
    latches.turnEnded.openUnsafe()
    if (shouldServe(node, peer)) latches.needsCatchUp.openUnsafe()
  }

  const start = (peer: NodeId) => {
    const latches = { needsCatchUp: Latch.makeUnsafe(false), turnEnded: Latch.makeUnsafe(false) }
    latchesByPeer.set(peer, latches)
    wake(latches, peer)
    const run = Effect.forever(latches.needsCatchUp.whenOpen(serve(node, peer, latches, copyLock)))
    return node.fork("catchUp", run).pipe(
      Scope.provide(scope),
      Effect.flatMap((fiber) => FiberMap.set(fibers, peer, fiber))
    )
  }

  const stop = (peer: NodeId) => {
    latchesByPeer.delete(peer)
    return FiberMap.remove(fibers, peer)
  }

  return {
    /** Starts and stops fibers so that there is one for each of `peers`. */
    reconcile: Effect.fnUntraced(function* (peers: ReadonlyArray<NodeId>) {
      for (const peer of latchesByPeer.keys()) if (!peers.includes(peer)) yield* stop(peer)
      for (const peer of peers) if (!latchesByPeer.has(peer)) yield* start(peer)
    }),
    /** Call this after every turn of the actor. It wakes the fibers that have work. */
    onTurn: () => latchesByPeer.forEach(wake)
  }
})

/**
 * Whether the peer needs a page or a snapshot now. Nothing is read or copied for a peer that does not answer,
 * because it is unlikely to receive the result.
 */
const shouldServe = (node: LeadingNode, peer: NodeId): boolean =>
  CatchUp.needsPageOrSnapshot(node.state(), peer) &&
  isResponding(CatchUp.progressOf(node.state(), peer)!, node.state().config, node.nowMillis())

/**
 * Supplies a peer with pages and snapshots until it has caught up, has been silent for so long that it counts
 * as gone, or is no longer replicated to. Checks after each turn of the actor what the peer needs next.
 */
const serve = Effect.fnUntraced(function* (
  node: LeadingNode,
  peer: NodeId,
  { needsCatchUp, turnEnded }: Latches,
  copyLock: Semaphore.Semaphore
) {
  const catchingUp: Mutable<CatchingUp> = {
    peer,
    receiving: "Entries",
    sending: undefined,
    installed: undefined
  }
  yield* node.lag.track(catchingUp)
  const nextTurn = Effect.suspend(() => {
    turnEnded.closeUnsafe()
    return turnEnded.await
  })
  const sendWholeState = sendSnapshotOrCopy(node, catchingUp, nextTurn, copyLock)
  while (true) {
    const state = node.state()
    const progress = CatchUp.progressOf(state, peer)
    if (progress === undefined || CatchUp.isGone(state, progress, node.nowMillis())) break
    if (hasCaughtUp(state, progress, catchingUp)) break

    turnEnded.closeUnsafe()
    if (shouldServe(node, peer)) {
      recordLagAfterInstall(node, progress, catchingUp)
      const page = node.lag.shouldSendEntries(progress, catchingUp)
        ? yield* readPage(node, progress, catchingUp)
        : undefined
      if (page !== undefined) {
        catchingUp.receiving = "Entries"
        // A turn that ended during the read has not seen this page. If it woke us, we would read the page
        // again.
        turnEnded.closeUnsafe()
        node.post({ _tag: "PageRead", term: state.currentTerm, peer, page })
      } else {
        yield* node.lag.warnOfRepeatedSnapshot(catchingUp)
        catchingUp.receiving = "Snapshot"
        catchingUp.installed = undefined
        yield* awaitStartCheck(node, nextTurn)
        yield* sendWholeState
      }
    }
    yield* turnEnded.await
  }
  needsCatchUp.closeUnsafe()
}, Effect.scoped)

/**
 * Whether the peer has stored and applied both the compacted part of the log and any snapshot it was sent.
 */
const hasCaughtUp = ({ log }: NodeState, progress: Progress, { installed }: CatchingUp): boolean => {
  const targetIndex = installed === undefined ? log.base.index : Math.max(log.base.index, installed.index)
  return progress.matchIndex >= targetIndex && progress.appliedIndex >= targetIndex
}

/**
 * Records how many bytes the peer is missing when it is first seen to have loaded the snapshot that it was
 * sent. `shouldSendEntries` compares later figures with this one, to tell whether the peer is losing ground.
 */
const recordLagAfterInstall = ({ lag }: LeadingNode, progress: Progress, catchingUp: Mutable<CatchingUp>) => {
  const { installed } = catchingUp
  if (installed === undefined || installed.missingBytes !== undefined) return
  const hasLoadedSnapshot = progress.nextIndex > installed.index && progress.appliedIndex >= installed.index
  if (!hasLoadedSnapshot) return
  catchingUp.installed = { ...installed, missingBytes: lag.bytesAfter(LogIndex.plus(progress.nextIndex, -1)) }
}

/**
 * Waits until the start check allows this node to send a snapshot. A snapshot that has not been checked could
 * spread a wrong state to the peer. But the check needs a committed entry, so the wait also ends once the
 * leader has gone a request timeout without a quorum of peers that need no snapshot (see
 * `CheckPhase.maySendSnapshot`).
 */
const awaitStartCheck = Effect.fnUntraced(function* (node: LeadingNode, nextTurn: Effect.Effect<void>) {
  const needsSnapshot = (peer: NodeId) => node.lag.describe(peer).receiving === "Snapshot"
  let lastQuorumMillis = node.nowMillis()
  while (!CheckPhase.maySendSnapshot(node.checkPhase(), node.state(), node.nowMillis() - lastQuorumMillis)) {
    yield* nextTurn
    if (CheckPhase.canCommitWithout(node.state(), needsSnapshot, node.nowMillis()))
      lastQuorumMillis = node.nowMillis()
  }
})

/**
 * Reads the peer's next entries from disk; `undefined` if the store no longer has them, or can't read them.
 */
const readPage = Effect.fnUntraced(
  function* ({ store: { entries } }: LeadingNode, { nextIndex, page }: Progress, { installed }: CatchingUp) {
    // An append also needs the term of the entry before it. Unless we know that term, we read that entry too.
    const prevIndex = LogIndex.plus(nextIndex, -1)
    const prevTerm = knownTermAt(prevIndex, installed, page)
    const blocks = yield* entries.read(prevTerm === undefined ? prevIndex : nextIndex)
    if (blocks.length === 0) return undefined
    return RaftLog.fromBlocks(LogEntry.dropBefore(blocks, nextIndex), {
      index: prevIndex,
      term: prevTerm ?? blocks[0]!.firstTerm
    })
  },
  // The error's own message would advise replacing this node, although the node itself no longer needs these
  // entries.
  Effect.catch(({ reason }) => {
    const detail = "detail" in reason ? reason.detail : reason._tag
    const warning = Effect.logWarning(
      `Old entries in ${reason.location} are unreadable (${detail}), so a peer ` +
        "gets a snapshot instead. Unless someone has deleted the file, check this node's disk"
    )
    return Effect.as(warning, undefined)
  })
)

/** The term of an entry, if the snapshot that the peer has installed or its previous page shows it. */
const knownTermAt = (
  index: LogIndex.LogIndex,
  installed: CatchingUp["installed"],
  page: Progress["page"]
): Term | undefined => {
  if (installed?.index === index) return installed.term
  return page === undefined ? undefined : RaftLog.termAt(page, index)
}

/**
 * Returns an Effect that makes one attempt to send the whole state. Running the same Effect again continues
 * its backoff.
 *
 * If the stored snapshot can't be read, the Effect fails, which stops the node. A failed copy only causes a
 * backoff: the state itself is intact, and the next leader's disk may be just as full.
 */
const sendSnapshotOrCopy = (
  node: LeadingNode,
  catchingUp: Mutable<CatchingUp>,
  nextTurn: Effect.Effect<void>,
  copyLock: Semaphore.Semaphore
): Effect.Effect<void, StorageError> => {
  if (node.copyForPeer === undefined)
    return sendSnapshot(node, catchingUp, nextTurn, node.store.snapshots.reader)
  const failures = FailedSnapshots.make("Send")
  return copyLock.withPermit(sendSnapshot(node, catchingUp, nextTurn, node.copyForPeer)).pipe(
    Effect.map(failures.onSuccess),
    // Let a peer that is waiting for the lock take it before this fiber can take it again.
    Effect.andThen(Effect.yieldNow),
    Effect.catch(failures.onFailure)
  )
}

/** Opens a snapshot and sends it. Sets `catchingUp.installed` unless the transfer is skipped or given up. */
const sendSnapshot = Effect.fnUntraced(function* (
  node: LeadingNode,
  catchingUp: Mutable<CatchingUp>,
  nextTurn: Effect.Effect<void>,
  openSnapshot: SnapshotStore["reader"]
) {
  const { peer } = catchingUp
  // Check again, because the peer may have left while this fiber waited for the copy lock.
  if (!shouldServe(node, peer)) return
  const reader = yield* openSnapshot
  if (reader === undefined) return
  const { lastIndex, lastTerm } = reader.meta
  yield* Effect.logInfo(`Sending ${peer} a snapshot of ${reader.sizeBytes} bytes, up to index ${lastIndex}`)
  catchingUp.sending = reader
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      catchingUp.sending = undefined
    })
  )
  const shouldGiveUp = (): boolean => {
    // The sender calls this only while this node replicates to the peer, so there is a progress.
    const progress = CatchUp.progressOf(node.state(), peer)!
    // If the entries after this snapshot are gone, the peer will need another snapshot anyway. So after a
    // broken connection, it is better to start over than to resume this one.
    const isOutdated = progress.isLost && node.lag.bytesAfter(lastIndex) === undefined
    return isOutdated || CatchUp.isGone(node.state(), progress, node.nowMillis())
  }
  const isInstalled = yield* SnapshotSender.send(node, { peer, reader, nextTurn, shouldGiveUp })
  if (!isInstalled) return
  catchingUp.receiving = "Entries"
  catchingUp.installed = { index: lastIndex, term: lastTerm }
}, Effect.scoped)
