/**
 * Starts the fibers that take and receive a node's snapshots. Those that send them belong to the leader's role.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import type { MachineSnapshot, ReplicasSnapshot } from "../model/Snapshot.ts"
import type { StorageError } from "../ports/RaftStorage.ts"
import * as SnapshotReceiver from "../snapshots/SnapshotReceiver.ts"
import * as Snapshotter from "../snapshots/Snapshotter.ts"
import type { Applier } from "../replica/Applier.ts"
import * as DiskSnapshots from "../replica/DiskSnapshots.ts"
import type { Node } from "./Node.ts"
import type { Peers } from "./Peers.ts"
import type { Turn } from "./Turn.ts"

export interface Snapshots {
  /** Passes the chunks of a leader's snapshot to the receiver. */
  readonly onTurn: (turn: Turn) => void
  /** Takes a snapshot of the applied state if one is due. */
  readonly onApplied: () => void
  /** The state was restored from a snapshot of this size. */
  readonly onRestored: (sizeBytes: number) => void
  /** The applied state, or a later one, for a backup. */
  readonly backup: Effect.Effect<Snapshotter.SnapshotStream, StorageError, Scope.Scope>
  /** Commits and copies of the state on disk; absent if all states are in memory. */
  readonly onDisk: DiskSnapshots.DiskSnapshots | undefined
  /** The size of the newest snapshot on disk. */
  readonly sizeBytes: () => number
}

export const start = Effect.fnUntraced(function* (node: Node, peers: Peers, applier: Applier) {
  const { disk, mailbox, store, supervisor } = node
  const { replicas } = applier
  const describe = (snapshot: Omit<ReplicasSnapshot, "chunks">) =>
    Snapshotter.makeMeta(node.owner.nodeId, node.randomNumber(), node.state().configurations, snapshot)
  const capture = (): MachineSnapshot => {
    const snapshot = replicas.snapshotWithoutDisk()
    return { meta: describe(snapshot), chunks: snapshot.chunks }
  }
  const onDisk = disk && DiskSnapshots.make(node, disk, applier, describe)
  const snapshotter = yield* Snapshotter.make({
    config: node.config,
    store: onDisk?.store ?? store.snapshots,
    onDiskBytes: disk?.files.sizeBytes,
    nowMillis: node.nowMillis,
    lastIndex: node.recovered.snapshotIndex,
    onTaken: mailbox.post
  })
  const offerState = (consider: (state: Snapshotter.SnapshotSource) => void) => (): void => {
    if (!node.checked.isOpen() || onDisk?.isLogHeld() === true) return
    const { configurations, log } = node.state()
    const index = applier.appliedIndex()
    if (Snapshotter.hasMembershipAt(configurations, index))
      consider({ log, index, machineChangeIndex: replicas.lastChangeIndex(), snapshot: capture })
  }
  const receiver = yield* SnapshotReceiver.make({
    store: store.snapshots,
    onReceived: mailbox.post,
    onArrival: applier.addChunk,
    onProgress: (leader, snapshotId, offset) => {
      const reply = Snapshotting.progressReply(node.state(), leader, snapshotId, offset)
      if (reply !== undefined) peers.send(leader, reply)
    }
  })

  const onIdle = offerState(snapshotter.considerIdle)
  if (onDisk !== undefined) yield* supervisor.fork("committer", onDisk.run)
  yield* supervisor.fork("snapshotter", snapshotter.run)
  yield* supervisor.fork(
    "idleSnapshots",
    node.checked.whenOpen(Snapshotter.runIdle({ applier, snapshotter, onIdle }))
  )
  yield* supervisor.fork("snapshotReceiver", Effect.scoped(receiver.run))

  const snapshots: Snapshots = {
    onTurn: ({ actions }) => {
      onDisk?.onTurn()
      for (const action of actions) {
        if (action._tag === "KeepSnapshotChunk") receiver.keep(action)
        else if (action._tag === "RestoreMachine") snapshotter.startAfter(action.snapshot.lastIndex)
      }
    },
    onApplied: offerState(snapshotter.consider),
    onRestored: snapshotter.restored,
    onDisk,
    backup: onDisk?.backup ?? Effect.sync(() => Snapshotter.toStream(capture())),
    sizeBytes: snapshotter.sizeBytes
  }
  return snapshots
})
