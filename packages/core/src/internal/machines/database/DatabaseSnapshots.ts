/**
 * Decides when a node saves a database that is in files, and keeps that consistent with its log and its
 * in-memory state machines (see `DatabaseFiles` and docs/decisions/databases.md). There are three ways to
 * save it:
 *
 * - A _commit_ stores the changes in the files, together with their position in the log. It needs no fsync,
 *   and happens up to ten times a second.
 * - A _mark_ is the snapshot in the node's own store. It has only the in-memory machines, and promises that
 *   the files are durable up to its index.
 * - A _copy_ of the files is made for a backup, or for a peer that needs a snapshot.
 *
 * Locks are taken in this order: `copyLock`, `commitLock`, and then the state's lock in `DatabaseFiles`. A
 * failed commit stops the node, but a failed copy does not, unless the files turn out to be damaged.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type { Copy } from "../model/DatabasePort.ts"
import type { MachineSnapshot, SnapshotMeta } from "../../raft/model/Snapshot.ts"
import { IoFailed, type SnapshotReader, StorageError } from "../../raft/ports/RaftStorage.ts"
import * as IntegrityCheck from "./IntegrityCheck.ts"
import { bytesOf, type DatabaseFiles } from "./DatabaseFiles.ts"
import * as SnapshotStream from "../../raft/snapshots/SnapshotStream.ts"
import type { NotYet } from "../../raft/Application.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import * as MigrationPlan from "./MigrationPlan.ts"
import type { MachineHost } from "../host/MachineHost.ts"
import { describeSnapshot } from "../host/Machines.ts"
import * as DroppedFields from "../replica/DroppedFields.ts"
import * as DatabaseReplicas from "./DatabaseReplicas.ts"

/**
 * The usual time between two commits. A commit writes every changed page, so one for each batch of entries
 * would cost more than the commands themselves.
 */
const commitIntervalMillis = 100

/**
 * With fewer uncommitted entries than this, a commit waits for more, because a restart would replay them
 * quickly anyway.
 */
const fewEntries = 100
/** The number of intervals after which even a few entries are committed. */
const maxIntervals = 10

/**
 * Each commit also stores the _tables_, which are the machine's sessions and schedule. If they are larger
 * than this, the interval grows in proportion, so that writing them takes at most 2.5 MiB/s.
 */
const tableBytesPerCommit = 256 * 1024

/** Whether a commit is made although no entry has been applied since the last one. */
type CommitCondition = "IfChanged" | "EvenIfUnchanged"

export type DatabaseSnapshots = ReturnType<typeof make>

export const make = (node: MachineHost, disk: DatabaseFiles) => {
  const { applier, replicas } = node
  const replica = DatabaseReplicas.findInFiles(replicas)!
  const describe: DatabaseReplicas.Describe = (taken) => describeSnapshot(node, taken)
  const backupCheck = IntegrityCheck.make(disk.machine)
  /** Opened after each turn of the Raft actor, which may have made more of the log durable. */
  const turnEnded = Latch.makeUnsafe(false)
  /**
   * Held during a commit. A copy holds it from its own commit until the copy is _pinned_, which means that
   * later commits no longer affect it.
   */
  const commitLock = Semaphore.makeUnsafe(1)
  /**
   * The files make only one copy at a time. A second copy waits here, because it would block all commits if
   * it waited while holding `commitLock`.
   */
  const copyLock = Semaphore.makeUnsafe(1)

  /**
   * Waits until this node's log is durable up to `index`.
   *
   * An entry is applied once a quorum has it, which may be before this node's own fsync. If the files were
   * committed beyond the durable log, a power failure could lose the entries that the in-memory machines need
   * to catch up with the files.
   */
  const awaitDurable = (index: () => number): Effect.Effect<void> =>
    Effect.suspend(() => {
      if (node.state().durability.durableIndex >= index()) return Effect.void
      turnEnded.closeUnsafe()
      return Effect.andThen(turnEnded.await, awaitDurable(index))
    })
  const awaitDurableLog = awaitDurable(applier.appliedIndex)

  /**
   * The position for a commit of the applied state, or `undefined` if the commit should be skipped.
   */
  const positionToCommit = (when: CommitCondition) => {
    const index = applier.appliedIndex()
    // If the log begins after the applied index, a leader's snapshot is about to replace the state. A
    // position includes the membership at its index, which is no longer known.
    if (index < node.state().log.base.index) return undefined
    const isNeeded = when === "EvenIfUnchanged" ? index >= disk.index : index > disk.index
    return isNeeded ? DatabaseReplicas.position(replicas, describe) : undefined
  }

  /**
   * Waits for the log to be durable, commits, and calls `then` before the next entry is applied. The caller
   * must hold `commitLock`.
   */
  const commitThen = <A>(when: CommitCondition, then: () => A) =>
    disk.betweenEntries(
      awaitDurableLog.pipe(Effect.andThen(disk.commit(() => positionToCommit(when))), Effect.map(then))
    )
  /** Commits the applied state, once the log is durable up to there. */
  const commit = commitLock.withPermit(commitThen("IfChanged", constVoid))
  /** Like `commit`, but it commits even if no entry has been applied since the last time. */
  const commitAgain = commitLock.withPermit(commitThen("EvenIfUnchanged", constVoid))

  /**
   * If `entry`, which is the next one to be applied, runs migrations, returns their `plan` and `migrateThen`.
   * That function has the files run the scripts, and then runs the batch that applies the entry.
   *
   * A migration is committed even if the node has not passed its start check, because the check needs entries
   * that come after this one. That is safe: the scripts are in the log, so every release would run them in
   * the same way.
   */
  const planMigration = (entry: LogEntry) => {
    const plan = MigrationPlan.make(replicas, entry, describe)
    if (plan === undefined) return undefined
    const migrateThen: NotYet["withBatch"] = Effect.fnUntraced(function* (batch) {
      yield* awaitDurable(() => entry.index)
      const migrateAndApply = Effect.andThen(disk.prepareMigration(plan), batch)
      const postponed = yield* commitLock.withPermit(disk.change(migrateAndApply))
      // In the background, the files free the space that the migration has needed. A failed commit can be
      // ignored there, because `run` stops the node.
      const cleanUp = disk.files.afterMigration?.(Effect.ignore(commitAgain))
      if (cleanUp !== undefined) node.supervisor.runFork(node.checked.whenOpen(cleanUp))
      return postponed
    })
    return { plan, migrateThen }
  }

  /** Waits until there is something to commit and the interval has passed, and then commits. */
  const commitWhenDue = Effect.gen(function* () {
    // Nothing is committed before the machine's first entry, so `disk.index` stays behind. Waiting for an
    // entry after that index would then never block.
    const seenIndex = replica.lifecycle() === "Absent" ? applier.appliedIndex() : disk.index
    yield* applier.appliedBeyond(seenIndex)
    const tableBytes = disk.position?.tables.byteLength ?? 0
    yield* Effect.sleep(commitIntervalMillis * Math.max(1, tableBytes / tableBytesPerCommit))
    for (let intervals = 1; intervals < maxIntervals; intervals++) {
      if (applier.appliedIndex() - disk.index >= fewEntries) break
      yield* Effect.sleep(commitIntervalMillis)
    }
    yield* commit
  })

  /** Takes a snapshot of the in-memory machines and a copy of the files, both after the same entry. */
  const captureAll = Effect.gen(function* () {
    // There must be an applied entry. After a restart, the in-memory machines must also have caught up with
    // the files, and a leader's snapshot that is pending must have been restored.
    const minIndex = Math.max(1, disk.index, node.state().log.base.index)
    yield* applier.appliedBeyond(minIndex - 1)

    // `commitLock` is released as soon as the copy is pinned, or at the end if it never is.
    const permit = makePermit(commitLock)
    return yield* Effect.gen(function* () {
      yield* permit.take
      const { findDropped, taken } = yield* commitThen("IfChanged", () => ({
        taken: replicas.snapshot(),
        findDropped: DroppedFields.capture(replicas.all)
      }))
      const snapshot: MachineSnapshot = { meta: describe(taken), chunks: taken.chunks }
      // The machine has no section before its first entry, or after its removal.
      const hasFiles = taken.machines.at(-1)?.name === replica.machine.name
      const files = hasFiles ? yield* disk.export(taken.clock.index, permit.release) : noFiles
      return { snapshot, files, findDropped }
    }).pipe(Effect.ensuring(permit.release))
  }).pipe((effect) => copyLock.withPermit(effect))

  /**
   * A snapshot of all machines, for a peer that is too far behind to catch up from the log. The peer may ask
   * for any offset, so the in-memory machines are encoded in advance.
   */
  const copyForPeer = Effect.gen(function* () {
    // The copy needs a commit, and a node should save nothing before it has passed its start check. But this
    // peer may be the only one with which it could compare its state, so the wait is limited.
    if (!node.checked.isOpen() && applier.appliedIndex() > disk.index)
      yield* Effect.timeoutOption(node.checked.await, node.config.requestTimeoutMillis)
    const { files, findDropped, snapshot } = yield* captureAll
    // The copy replaces the peer's log, so the peer would never get a field that it drops.
    yield* Effect.mapError(DroppedFields.refuse(findDropped), toCopyFailed)
    // If this node's state differs from another voter's, the copy is checked for damage first. The peer gets
    // this state and will side with it, so two damaged nodes would outvote the healthy one.
    const finding = node.health.isDiverged() && files.checkIntegrity ? yield* files.checkIntegrity : undefined
    if (finding !== undefined)
      return yield* disk.reportDamage(
        `the database differs from another node's, and its check reports "${finding}"`
      )
    const chunks = yield* Stream.runCollect(SnapshotStream.make(snapshot).chunks)
    return toReader(snapshot.meta, chunks, files)
  })

  return {
    disk,
    replica,
    /** Commits the database and makes it durable, and then returns the writer for a mark. */
    writer: (meta: SnapshotMeta) => Effect.andThen(commit, disk.markWriter(meta)),
    /**
     * A snapshot of all machines after the same entry, which is the last applied one or a later one. Its copy
     * of the files is checked for damage in the background.
     */
    backup: Effect.flatMap(backupCheck.withCheck(captureAll), ({ files, findDropped, snapshot }) =>
      Effect.map(findDropped, (dropped) => ({
        meta: DroppedFields.addToMeta(snapshot.meta, dropped),
        chunks: Stream.concat(SnapshotStream.make(snapshot).chunks, bytesOf(files, 0, files.sizeBytes))
      }))
    ),
    copyForPeer,
    commit,
    commitAgain,
    planMigration,
    /** Call it after every turn: wakes a commit that waits for the log to be durable. */
    onTurn: () => {
      turnEnded.openUnsafe()
    },
    /**
     * Once the node has passed its start check, commits the state whenever it has changed. Also runs the
     * checks of backups. Fails when a commit or flush has failed, or the files are damaged.
     */
    run: Effect.raceAllFirst([
      node.checked.whenOpen(Effect.forever(commitWhenDue)),
      disk.failure,
      backupCheck.run
    ])
  }
}

/**
 * One use of a lock. `release` may run more than once, or without `take`, and acts only while the lock is
 * held.
 */
const makePermit = (lock: Semaphore.Semaphore) => {
  let isHeld = false
  return {
    take: Effect.uninterruptibleMask((restore) =>
      Effect.map(restore(lock.take(1)), () => {
        isHeld = true
      })
    ),
    release: Effect.suspend(() => {
      if (!isHeld) return Effect.void
      isHeld = false
      return Effect.asVoid(lock.release(1))
    })
  }
}

const toCopyFailed = ({ message }: Error) =>
  new StorageError({
    reason: new IoFailed({ operation: "snapshot", location: "the state", detail: message })
  })

type CopiedFiles = Pick<Copy, "checkIntegrity" | "read" | "sizeBytes">

const noFiles: CopiedFiles = { sizeBytes: 0, read: () => Effect.succeed(new Uint8Array()) }

/**
 * Makes a reader for a snapshot that consists of the `chunks`, followed by the copy of the files.
 */
const toReader = (
  meta: SnapshotMeta,
  chunks: ReadonlyArray<Uint8Array>,
  files: CopiedFiles
): SnapshotReader => {
  const head = Bytes.concat(chunks)
  return {
    meta,
    sizeBytes: head.byteLength + files.sizeBytes,
    read: (offset, maxBytes) =>
      offset < head.byteLength || files.sizeBytes === 0
        ? Effect.succeed(head.subarray(offset, offset + maxBytes))
        : files.read(offset - head.byteLength, maxBytes)
  }
}
