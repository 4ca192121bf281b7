/**
 * Starts the fibers that take and receive a node's snapshots. Those that send them belong to the leader's role.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as BackupSource from "../backup/BackupSource.ts"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import type { MachineSnapshot } from "../model/Snapshot.ts"
import type { StorageError } from "../ports/RaftStorage.ts"
import { bytesOf } from "../snapshots/DiskState.ts"
import * as SnapshotReceiver from "../snapshots/SnapshotReceiver.ts"
import * as Snapshotter from "../snapshots/Snapshotter.ts"
import type { Applier } from "./Applier.ts"
import * as DiskSnapshots from "./DiskSnapshots.ts"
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
  /** The applied state as a snapshot in memory. */
  readonly capture: () => MachineSnapshot
  /** The applied state, or a later one, for a backup. */
  readonly backup: Effect.Effect<BackupSource.BackupSource, StorageError, Scope.Scope>
  /** Absent if the state is in memory. */
  readonly onDisk: DiskSnapshots.DiskSnapshots | undefined
  /** The size of the newest snapshot on disk. */
  readonly sizeBytes: () => number
}

export const start = Effect.fnUntraced(function* (node: Node, peers: Peers, applier: Applier) {
  const { disk, mailbox, store, supervisor } = node
  const describe = (lastEntry: Snapshotter.AppliedEntry, snapshot: Snapshotter.ReplicaSnapshot) =>
    Snapshotter.makeMeta(
      node.owner.nodeId,
      node.randomNumber(),
      node.state().configurations,
      lastEntry,
      snapshot
    )
  const capture = (): MachineSnapshot => {
    const state = applier.currentState()
    const snapshot = state.snapshot()
    return { meta: describe(state.lastEntry, snapshot), chunks: snapshot.chunks }
  }
  const onDisk = disk && DiskSnapshots.make(node, disk, applier, capture)
  const snapshotter = yield* Snapshotter.make({
    config: node.config,
    store: onDisk?.store ?? store.snapshots,
    sizeBytes: disk?.files.sizeBytes,
    nowMillis: node.nowMillis,
    lastIndex: node.recovered.snapshotIndex,
    describe: disk ? (lastEntry, snapshot) => disk.markOf(describe(lastEntry, snapshot)) : describe,
    onTaken: mailbox.post
  })
  const offerState = (consider: (state: Snapshotter.AppliedState) => void) => (): void => {
    if (onDisk?.isLogHeld() === true) return
    const state = applier.currentState()
    if (Snapshotter.hasMembershipAt(node.state().configurations, state.lastEntry)) consider(state)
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
  yield* supervisor.fork("idleSnapshots", Snapshotter.runIdle({ applier, snapshotter, onIdle }))
  yield* supervisor.fork("snapshotReceiver", Effect.scoped(receiver.run))

  const snapshots: Snapshots = {
    onTurn: ({ actions }) => {
      for (const action of actions) {
        if (action._tag === "KeepSnapshotChunk") receiver.keep(action)
        else if (action._tag === "RestoreMachine") snapshotter.startAfter(action.snapshot.lastIndex)
      }
    },
    onApplied: offerState(snapshotter.consider),
    onRestored: snapshotter.restored,
    capture,
    onDisk,
    backup:
      onDisk === undefined
        ? Effect.sync(() => BackupSource.fromMemory(capture()))
        : Effect.map(onDisk.copy, (copy) => ({ meta: copy.meta, chunks: bytesOf(copy, 0, copy.sizeBytes) })),
    sizeBytes: snapshotter.sizeBytes
  }
  return snapshots
})
