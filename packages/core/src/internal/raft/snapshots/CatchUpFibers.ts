/**
 * The leader's fibers for peers that are far behind, one for each peer. A fiber sleeps until its peer needs
 * an entry that is no longer in memory. It then reads pages from the disk, after a snapshot if necessary,
 * until the peer has caught up. The rules are in `consensus/CatchUp`.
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
import { isResponding, type Progress } from "../consensus/Progress.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { SnapshotReader, SnapshotStore, StorageError, StoredEntries } from "../ports/RaftStorage.ts"
import * as FailedSnapshots from "./FailedSnapshots.ts"
import type { CatchingUp, PeerLag } from "./PeerLag.ts"
import * as SnapshotSender from "./SnapshotSender.ts"

/** The parts of a node that these fibers can access. */
export interface LeadingNode extends SnapshotSender.SendingNode {
  readonly store: { readonly entries: StoredEntries; readonly snapshots: Pick<SnapshotStore, "reader"> }
  readonly lag: PeerLag
  /** Replaces the stored snapshot, if that leaves out the application's own files. */
  readonly copyForPeer: Effect.Effect<SnapshotReader, StorageError, Scope.Scope> | undefined
  readonly checkPhase: () => CheckPhase.CheckPhase
  readonly post: (event: PageRead) => void
  /** Starts a fiber in the current Scope, and stops the node if the fiber fails. */
  readonly fork: (
    name: string,
    effect: Effect.Effect<never, StorageError>
  ) => Effect.Effect<Fiber.Fiber<unknown, unknown>, never, Scope.Scope>
}

/** `needed` is opened when the peer needs a page or a snapshot, and `turned` after every turn. */
interface Latches {
  readonly needed: Latch.Latch
  readonly turned: Latch.Latch
}

/** The fibers of one term. */
export const make = Effect.fnUntraced(function* (node: LeadingNode) {
  const scope = yield* Effect.scope
  const fibers = yield* FiberMap.make<NodeId>()
  const latchesOf = new Map<NodeId, Latches>()
  /**
   * Held while a copy exists. Two copies might not fit on the volume, or leave no space for retained entries.
   */
  const copying = Semaphore.makeUnsafe(1)

  const wake = (latches: Latches, peer: NodeId): void => {
    latches.turned.openUnsafe()
    if (isDue(node, peer)) latches.needed.openUnsafe()
  }

  const start = (peer: NodeId) => {
    const latches = { needed: Latch.makeUnsafe(false), turned: Latch.makeUnsafe(false) }
    latchesOf.set(peer, latches)
    wake(latches, peer)
    const run = Effect.forever(latches.needed.whenOpen(serve(node, peer, latches, copying)))
    return node.fork("catchUp", run).pipe(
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
    reconcile: Effect.fnUntraced(function* (peers: ReadonlyArray<NodeId>) {
      for (const peer of latchesOf.keys()) if (!peers.includes(peer)) yield* stop(peer)
      for (const peer of peers) if (!latchesOf.has(peer)) yield* start(peer)
    }),
    /** Runs after every turn: wakes the fibers that have work. */
    onTurn: () => latchesOf.forEach(wake)
  }
})

/** Nothing is read or copied for a peer that does not answer. */
const isDue = (node: LeadingNode, peer: NodeId): boolean =>
  CatchUp.needsPageOrSnapshot(node.state(), peer) &&
  isResponding(CatchUp.progressOf(node.state(), peer)!, node.state().config, node.nowMillis())

/** Serves a peer until it has applied all that is compacted, or is gone. */
const serve = Effect.fnUntraced(function* (
  node: LeadingNode,
  peer: NodeId,
  { needed, turned }: Latches,
  copying: Semaphore.Semaphore
) {
  const catchingUp: Mutable<CatchingUp> = {
    peer,
    receiving: "Entries",
    sending: undefined,
    installed: undefined
  }
  yield* node.lag.track(catchingUp)
  const failures = FailedSnapshots.make("Send")
  const nextTurn = Effect.suspend(() => (turned.closeUnsafe(), turned.await))
  // A snapshot that cannot be read stops the node. A failed copy does not: the state itself is intact, and
  // the next leader's disk may be just as full.
  const send =
    node.copyForPeer === undefined
      ? sendSnapshot(node, catchingUp, nextTurn, node.store.snapshots.reader)
      : copying.withPermit(sendSnapshot(node, catchingUp, nextTurn, node.copyForPeer)).pipe(
          Effect.map(failures.onSuccess),
          // Lets a waiting peer take the permit first.
          Effect.andThen(Effect.yieldNow),
          Effect.catch(failures.onFailure)
        )
  while (true) {
    const state = node.state()
    const progress = CatchUp.progressOf(state, peer)
    if (progress === undefined || CatchUp.isGone(state, progress, node.nowMillis())) break
    const targetIndex = Math.max(state.log.base.index, catchingUp.installed?.index ?? 0)
    if (Math.min(progress.matchIndex, progress.appliedIndex) >= targetIndex) break
    turned.closeUnsafe()
    if (isDue(node, peer)) {
      recordLagAfterInstall(node, progress, catchingUp)
      const page = node.lag.shouldReplay(progress, catchingUp)
        ? yield* readPage(node, progress, catchingUp)
        : undefined
      if (page !== undefined) {
        catchingUp.receiving = "Entries"
        turned.closeUnsafe()
        node.post({ _tag: "PageRead", term: state.currentTerm, peer, page })
      } else {
        yield* node.lag.warnOfRepeat(catchingUp)
        catchingUp.receiving = "Snapshot"
        catchingUp.installed = undefined
        yield* awaitCheck(node, nextTurn)
        yield* send
      }
    }
    yield* turned.await
  }
  needed.closeUnsafe()
}, Effect.scoped)

/** Records, once for each snapshot, how much the peer is missing when it has loaded that snapshot. */
const recordLagAfterInstall = ({ lag }: LeadingNode, progress: Progress, catchingUp: Mutable<CatchingUp>) => {
  const { installed } = catchingUp
  if (installed === undefined || installed.missingBytes !== undefined) return
  if (progress.nextIndex <= installed.index || progress.appliedIndex < installed.index) return
  catchingUp.installed = { ...installed, missingBytes: lag.bytesAfter(LogIndex.plus(progress.nextIndex, -1)) }
}

/** Waits until the start check allows this node to send its snapshot. */
const awaitCheck = Effect.fnUntraced(function* (node: LeadingNode, nextTurn: Effect.Effect<void>) {
  const isWaiting = (peer: NodeId) => node.lag.describe(peer).receiving === "Snapshot"
  let lastQuorumMillis = node.nowMillis()
  while (!CheckPhase.maySendSnapshot(node.checkPhase(), node.state(), node.nowMillis() - lastQuorumMillis)) {
    yield* nextTurn
    if (CheckPhase.canCommitWithout(node.state(), isWaiting, node.nowMillis()))
      lastQuorumMillis = node.nowMillis()
  }
})

/** Reads the peer's next entries; `undefined` if the store can't supply them. */
const readPage = Effect.fnUntraced(
  function* ({ store: { entries } }: LeadingNode, { nextIndex, page }: Progress, { installed }: CatchingUp) {
    // An append also needs the term of the entry before it.
    const index = LogIndex.plus(nextIndex, -1)
    const knownTerm = installed?.index === index ? installed.term : page && RaftLog.termAt(page, index)
    const blocks = yield* entries.read(knownTerm === undefined ? index : nextIndex)
    if (blocks.length === 0) return undefined
    return RaftLog.fromBlocks(LogEntry.dropBefore(blocks, nextIndex), {
      index,
      term: knownTerm ?? blocks[0]!.firstTerm
    })
  },
  // The error's own message would advise replacing this node.
  Effect.catch(({ reason }) =>
    Effect.as(
      Effect.logWarning(
        `Old entries in ${reason.location} are unreadable (${"detail" in reason ? reason.detail : reason._tag}), so a peer ` +
          "gets a snapshot instead. Unless someone has deleted the file, check this node's disk"
      ),
      undefined
    )
  )
)

const sendSnapshot = Effect.fnUntraced(function* (
  node: LeadingNode,
  catchingUp: Mutable<CatchingUp>,
  nextTurn: Effect.Effect<void>,
  open: SnapshotStore["reader"]
) {
  const { peer } = catchingUp
  // The peer may have left while another peer got its copy.
  const reader = isDue(node, peer) ? yield* open : undefined
  if (reader === undefined) return
  const { lastIndex, lastTerm } = reader.meta
  yield* Effect.logInfo(`Sending ${peer} a snapshot of ${reader.sizeBytes} bytes, up to index ${lastIndex}`)
  catchingUp.sending = reader
  yield* Effect.addFinalizer(() => Effect.sync(() => (catchingUp.sending = undefined)))
  const isFutile = (): boolean => {
    const progress = CatchUp.progressOf(node.state(), peer)!
    // After a broken connection it is better to start over than to resume a snapshot whose next entries are
    // gone.
    const isOutdated = progress.isLost && node.lag.bytesAfter(lastIndex) === undefined
    return isOutdated || CatchUp.isGone(node.state(), progress, node.nowMillis())
  }
  const isInstalled = yield* SnapshotSender.send(node, { peer, reader, nextTurn, isFutile })
  if (!isInstalled) return
  catchingUp.receiving = "Entries"
  catchingUp.installed = { index: lastIndex, term: lastTerm }
}, Effect.scoped)
