/**
 * The snapshots of a node that has a database (see database/DatabaseFiles): commits, marks and copies.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type { Copy } from "../model/DatabasePort.ts"
import type { MachineSnapshot, SnapshotMeta } from "../../raft/model/Snapshot.ts"
import type { SnapshotReader } from "../../raft/ports/RaftStorage.ts"
import * as IntegrityCheck from "./IntegrityCheck.ts"
import { bytesOf, type DatabaseFiles } from "./DatabaseFiles.ts"
import * as Snapshotter from "../../raft/snapshots/Snapshotter.ts"
import type { NotYet } from "../../raft/Application.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import * as MigrationPlan from "./MigrationPlan.ts"
import type { MachineHost } from "../host/MachineHost.ts"
import { describeSnapshot } from "../host/Machines.ts"
import * as DatabaseReplicas from "./DatabaseReplicas.ts"

/**
 * The interval of commits. Each writes every changed page, so one per batch would cost more than the
 * commands.
 */
const commitMillis = 100

/**
 * A restart replays fewer entries than this quickly, so their commit waits for more, for up to
 * `maxIntervals`.
 */
const fewEntries = 100
const maxIntervals = 10

/**
 * Each commit also stores all sessions and the schedule. Above this size commits become rarer, so that they
 * write at most 2.5 MB/s.
 */
const tableBytesPerCommit = 256 * 1024

export type DatabaseSnapshots = ReturnType<typeof make>

export const make = (node: MachineHost, disk: DatabaseFiles) => {
  const { applier, replicas } = node
  const replica = DatabaseReplicas.findInFiles(replicas)!
  const describe: DatabaseReplicas.Describe = (taken) => describeSnapshot(node, taken)
  const backupCheck = IntegrityCheck.make(disk.machine)
  const persisted = Latch.makeUnsafe(false)
  /** Held for a commit, and from the commit of a copy until later ones no longer affect that copy. */
  const committing = Semaphore.makeUnsafe(1)
  /** The files make one copy at a time, and commits must not be held while it waits for another. */
  const copying = Semaphore.makeUnsafe(1)

  /**
   * An entry is applied when a quorum has it, which may be before this node's own fsync. If the files were
   * committed beyond the durable log, a power failure would leave no entries with which the other machines
   * could reach their position.
   */
  const awaitDurable = (index: () => number): Effect.Effect<void> =>
    Effect.suspend(() => {
      if (node.state().durability.durableIndex >= index()) return Effect.void
      persisted.closeUnsafe()
      return Effect.andThen(persisted.await, awaitDurable(index))
    })
  const awaitDurableLog = awaitDurable(applier.appliedIndex)

  const position = (isRepeated = false) => {
    const index = applier.appliedIndex()
    // Before the log's base, a leader's snapshot is about to replace the state, and the members are no longer
    // known.
    const isKnown = index >= node.state().log.base.index
    return isKnown && (index > disk.index || (isRepeated && index === disk.index))
      ? DatabaseReplicas.position(replicas, describe)
      : undefined
  }

  /** Commits, and runs `then` before the next entry is applied. */
  const commitThen = <A>(then: () => A, current = position) =>
    disk.betweenEntries(awaitDurableLog.pipe(Effect.andThen(disk.commit(current)), Effect.map(then)))
  /** Commits what is applied, when the log is durable up to there. */
  const commit = committing.withPermit(commitThen(() => undefined))
  /** Like `commit`, but also if no entry was applied since the last one. */
  const commitAgain = committing.withPermit(
    commitThen(
      () => undefined,
      () => position(true)
    )
  )

  /**
   * If the next entry runs migrations, returns their plan. `migrateThen` has the files run them, and then
   * runs the batch with that entry. It commits even before the start check, which needs later entries. Every
   * release would run this entry in the same way.
   */
  const planMigration = (entry: LogEntry) => {
    const plan = MigrationPlan.make(replicas, entry, describe)
    if (plan === undefined) return undefined
    const migrateThen: NotYet["withBatch"] = Effect.fnUntraced(function* (batch) {
      yield* awaitDurable(() => entry.index)
      const migrated = Effect.andThen(disk.prepareMigration(plan), batch)
      const postponed = yield* committing.withPermit(disk.change(migrated))
      // `run` stops the node if a commit fails.
      const cleanUp = disk.files.afterMigration?.(Effect.ignore(commitAgain))
      if (cleanUp !== undefined) node.supervisor.runFork(node.checked.whenOpen(cleanUp))
      return postponed
    })
    return { plan, migrateThen }
  }

  const commitLater = Effect.gen(function* () {
    yield* applier.appliedBeyond(replica.lifecycle() === "Absent" ? applier.appliedIndex() : disk.index)
    const tableBytes = disk.position?.tables.byteLength ?? 0
    yield* Effect.sleep(commitMillis * Math.max(1, tableBytes / tableBytesPerCommit))
    for (let waited = 1; waited < maxIntervals && applier.appliedIndex() - disk.index < fewEntries; waited++)
      yield* Effect.sleep(commitMillis)
    yield* commit
  })

  /** Captures the machines in memory and the files at the same index. */
  const captureAll = Effect.gen(function* () {
    // After a restart the machines in memory first catch up with the files.
    const first = Math.max(1, disk.index, node.state().log.base.index)
    yield* applier.appliedBeyond(first - 1)
    let isHeld = false
    const release = Effect.suspend(() => {
      if (!isHeld) return Effect.void
      isHeld = false
      return Effect.asVoid(committing.release(1))
    })
    return yield* Effect.gen(function* () {
      yield* Effect.uninterruptibleMask((restore) =>
        Effect.map(restore(committing.take(1)), () => (isHeld = true))
      )
      const taken = yield* commitThen(() => replicas.snapshot())
      const snapshot: MachineSnapshot = { meta: describe(taken), chunks: taken.chunks }
      const hasFiles = taken.machines.at(-1)?.name === replica.machine.name
      return { snapshot, files: hasFiles ? yield* disk.export(taken.clock.index, release) : noFiles }
    }).pipe(Effect.ensuring(release))
  }).pipe((effect) => copying.withPermit(effect))

  /**
   * A snapshot of all machines for a peer, which then needs the entries after it. The peer may ask for any
   * offset, so the machines in memory are encoded in advance.
   */
  const copyForPeer = Effect.gen(function* () {
    // The copy needs a commit. This peer may be the only one with which the state could be checked, so the
    // wait is limited.
    if (!node.checked.isOpen() && applier.appliedIndex() > disk.index)
      yield* Effect.timeoutOption(node.checked.await, node.config.requestTimeoutMillis)
    const { files, snapshot } = yield* captureAll
    // The peer will side with this node, because it gets its state. Two copies of a damaged one would outvote
    // the healthy node.
    const finding = node.health.isDiverged() && files.checkIntegrity ? yield* files.checkIntegrity : undefined
    if (finding !== undefined)
      return yield* disk.reportDamage(
        `the database differs from another node's, and its check reports "${finding}"`
      )
    return toReader(snapshot.meta, yield* Stream.runCollect(Snapshotter.toStream(snapshot).chunks), files)
  })

  return {
    disk,
    replica,
    /** Makes the database durable, and then writes the snapshot of the machines in memory. */
    writer: (meta: SnapshotMeta) => Effect.andThen(commit, disk.markWriter(meta)),
    /** A snapshot of all machines after the same entry: the last applied or a later one. */
    backup: Effect.map(backupCheck.withCheck(captureAll), ({ files, snapshot }) => ({
      meta: snapshot.meta,
      chunks: Stream.concat(Snapshotter.toStream(snapshot).chunks, bytesOf(files, 0, files.sizeBytes))
    })),
    copyForPeer,
    commit,
    commitAgain,
    planMigration,
    /** Call it after every turn: wakes a commit that waits for the log to be durable. */
    onTurn: () => void persisted.openUnsafe(),
    /** Commits the state while it changes, and checks backups. Fails when any commit or flush has failed. */
    run: Effect.raceAllFirst([
      node.checked.whenOpen(Effect.forever(commitLater)),
      disk.failure,
      backupCheck.run
    ])
  }
}

type Files = Pick<Copy, "checkIntegrity" | "read" | "sizeBytes">

const noFiles: Files = { sizeBytes: 0, read: () => Effect.succeed(new Uint8Array()) }

/** Reads the chunks, followed by the copy of the files. */
const toReader = (meta: SnapshotMeta, chunks: ReadonlyArray<Uint8Array>, files: Files): SnapshotReader => {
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
