/**
 * The snapshots of a node whose state is on disk (see snapshots/DiskState): commits, marks and copies.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { MachineSnapshot } from "../model/Snapshot.ts"
import type { SnapshotReader, SnapshotStore, StorageError } from "../ports/RaftStorage.ts"
import type { DiskState } from "../snapshots/DiskState.ts"
import * as Position from "../snapshots/Position.ts"
import * as Snapshotter from "../snapshots/Snapshotter.ts"
import type { Applier } from "./Applier.ts"
import type { Node } from "./Node.ts"

/** A commit writes every changed page, so one for each batch would cost more than the commands. */
const commitMillis = 100

/** Each commit also stores all sessions. Above this size commits become rarer, so that they write at most 2.5 MB/s. */
const sessionBytesPerCommit = 256 * 1024

/** While a copy is sent, the log may grow to this multiple of `snapshotTrailingBytes`. */
const heldLogFactor = 4

export interface DiskSnapshots {
  /** Takes a snapshot by making the state durable. */
  readonly store: Pick<SnapshotStore, "writer">
  /** A copy of the applied state, or of a later one. */
  readonly copy: Effect.Effect<SnapshotReader, StorageError, Scope.Scope>
  /** The same for a peer, which then needs the entries after it. */
  readonly copyForPeer: Effect.Effect<SnapshotReader, StorageError, Scope.Scope>
  /** Whether the log must not be compacted now, because a peer would need the next copy as soon as it has this one. */
  readonly isLogHeld: () => boolean
  /** Why the migration to this version fails on a copy of the state; `undefined` if it succeeds. */
  readonly rehearse: (to: number) => Effect.Effect<string | undefined, StorageError>
  /** Commits the state while it changes. Fails when any commit or flush has failed. */
  readonly run: Effect.Effect<never, StorageError>
}

export const make = (
  node: Node,
  disk: DiskState,
  applier: Applier,
  capture: () => MachineSnapshot
): DiskSnapshots => {
  let copiesForPeers = 0

  const commit = disk.commit(() => {
    const { log, lastEntry } = applier.currentState()
    // Before the log's base, a leader's snapshot is about to replace the state, and the members are no longer known.
    const isKnown =
      lastEntry.index >= log.base.index && Snapshotter.hasMembershipAt(node.state().configurations, lastEntry)
    return isKnown && lastEntry.index > disk.index ? Position.ofSnapshot(capture()) : undefined
  })

  const commitLater = Effect.gen(function* () {
    yield* applier.appliedBeyond(LogIndex.LogIndex.make(disk.index))
    const sessionBytes = disk.position?.sessions.byteLength ?? 0
    yield* Effect.sleep(commitMillis * Math.max(1, sessionBytes / sessionBytesPerCommit))
    yield* commit
  })

  const copy = Effect.andThen(
    commit,
    disk.copy((index) => Snapshotter.idOf(node.owner.nodeId, index, node.randomNumber()))
  )

  return {
    store: {
      writer: ({ meta }) =>
        Effect.succeed({
          offset: () => 0,
          write: () => Effect.void,
          commit: Effect.andThen(commit, disk.mark(meta))
        })
    },
    copy,
    copyForPeer: Effect.acquireRelease(
      Effect.sync(() => copiesForPeers++),
      () => Effect.sync(() => copiesForPeers--)
    ).pipe(Effect.andThen(copy)),
    isLogHeld: () => {
      if (copiesForPeers === 0) return false
      const { config, log } = node.state()
      const logBytes = RaftLog.bytesBetween(log, LogIndex.plus(log.base.index, 1), log.lastIndex)
      return logBytes < heldLogFactor * config.snapshotTrailingBytes
    },
    rehearse: (to) => Effect.andThen(commit, () => disk.files.rehearse(applier.version(), to)),
    run: Effect.raceFirst(Effect.forever(commitLater), disk.failure)
  }
}
