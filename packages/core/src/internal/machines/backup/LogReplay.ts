/**
 * Computes the state at a later point than a backup, without running a node: loads the backup, applies the
 * log entries after it, and makes a snapshot of the result. The export from an archive uses this for
 * point-in-time recovery.
 *
 * Wherever the cluster has recorded digests of its state, the replay must reach the same ones. It fails with
 * `ReplayFailed` if it doesn't, or if a state machine throws. There is no scheduler, so no job runs, and a
 * timer fires only where the log says that it has.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Files } from "../model/DatabasePort.ts"
import type { EngineMismatch } from "../../../RaftError.ts"
import { describeError } from "../../util/ErrorText.ts"
import * as Configurations from "../../raft/consensus/Configurations.ts"
import type { Machine } from "../definition/Machine.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import { type MachineDigests, machineIdOf } from "../model/StateDigest.ts"
import * as Membership from "../../raft/model/Membership.ts"
import { NodeId } from "../../raft/model/NodeId.ts"
import * as MigrationPlan from "../database/MigrationPlan.ts"
import * as DatabaseReplica from "../database/DatabaseReplica.ts"
import * as DroppedFields from "../replica/DroppedFields.ts"
import * as DatabaseReplicas from "../database/DatabaseReplicas.ts"
import { completeMeta, type Replicas } from "../replica/Replicas.ts"
import type { SnapshotMeta } from "../model/SnapshotMeta.ts"
import { bytesOf } from "../database/DatabaseFiles.ts"
import * as Sections from "../model/Sections.ts"
import * as CapturedSnapshot from "../../raft/snapshots/CapturedSnapshot.ts"
import { checkSignature } from "./BackupCheck.ts"
import * as ConsistencyCheck from "../checks/ConsistencyCheck.ts"
import { findDifference } from "../checks/DigestComparison.ts"
import { Kind } from "../model/EntryKinds.ts"
import { selectState } from "./MachineState.ts"

/** A state machine has thrown at `index`, or has a different state there than the cluster had. */
class ReplayFailed extends Schema.TaggedError<ReplayFailed>()("ReplayFailed", {
  index: Schema.Natural,
  detail: Schema.String
}) {}

export interface Options<E> {
  /** The machines to replay. All others are left out of the result. */
  readonly machines: ReadonlyArray<{
    readonly machine: Machine
    /** A machine may come with its own copy of the core, and its replica must be made by that copy. */
    readonly makeReplica: typeof DatabaseReplica.make
  }>
  /** An empty directory for the files of a SQL machine. Without it, the database is kept in memory. */
  readonly directory: string | undefined
  /** The metadata of the backup's snapshot, whose bytes are `contents`. */
  readonly meta: SnapshotMeta
  readonly contents: Stream.Stream<Uint8Array, E>
  /** Consecutive entries, beginning with the one after the snapshot. */
  readonly entries: Stream.Stream<ReadonlyArray<LogEntry>, E>
  /** The digests that a majority of the cluster had, by log index. */
  readonly digests: ReadonlyMap<number, MachineDigests>
}

/**
 * A database stores its position in the log with each commit, so that a node can continue from there. These
 * files are never opened again, so any bytes will do.
 */
const dummyPosition = Uint8Array.of(0)

/**
 * The database is committed after this many bytes of entries, which bounds the size of its write-ahead log.
 */
const commitEveryBytes = 4 * 1024 * 1024

/** What the steps of a replay work on. The state of the machines changes, but these references don't. */
interface Target {
  /** The state machines, with the clock that says which entry they have applied last. */
  readonly replicas: Replicas
  /** The database of a SQL machine. `undefined` if there is none, or if it is kept in memory. */
  readonly files: Files<unknown> | undefined
  /** Compares what a SQL machine's entries do here with what the leader has recorded. */
  readonly replayCheck: DatabaseReplica.DatabaseReplica["replayCheck"] | undefined
}

/** What the replay must remember from one entry to the next, besides the state of the machines. */
interface Progress {
  /** The membership as of the last applied entry. */
  readonly membership: Membership.Membership
  /** The last index at which digests were compared, if there was one. */
  readonly checkedIndex: number | undefined
  /** The size of the entries that have been applied since the last commit of the database. */
  readonly uncommittedBytes: number
}

/**
 * Replays the entries, and returns the snapshot after the last one:
 *
 * - `meta` and `chunks` are the snapshot. The chunks can be read until the Scope closes.
 * - `ownFileBytes` is the size of the database in it, if that was kept in files.
 * - `checkedIndex` is the last index at which digests were compared, if there was one.
 */
export const run = Effect.fnUntraced(function* <E>(options: Options<E>) {
  const { digests, entries, meta } = options
  const target = yield* openTarget(options)

  yield* loadSnapshot(target, options)
  const isBackupChecked = yield* checkDigests(target, meta.lastIndex, digests.get(meta.lastIndex) ?? [])

  let progress: Progress = {
    membership: meta.membership,
    checkedIndex: isBackupChecked ? meta.lastIndex : undefined,
    uncommittedBytes: 0
  }
  yield* Stream.runForEach(
    entries,
    Effect.fnUntraced(function* (batch) {
      for (const entry of batch) progress = yield* replayEntry(target, options, progress, entry)
    })
  )
  yield* commit(target)

  const snapshot = yield* takeSnapshot(target, progress.membership, meta)
  return { ...snapshot, checkedIndex: progress.checkedIndex }
})

/** Makes the replicas, with their initial states, and opens the files of a SQL machine. */
const openTarget = Effect.fnUntraced(function* (
  options: Pick<Options<unknown>, "directory" | "machines" | "meta">
) {
  const { directory, meta } = options
  const machines = options.machines.map(({ machine }) => machine)
  const databasePort = machines.find((machine) => machine.isDatabase)?.databasePort
  const files =
    databasePort === undefined || directory === undefined ? undefined : yield* databasePort.open(directory)
  const makeReplica: typeof DatabaseReplica.make = (machine, open) =>
    options.machines[machines.indexOf(machine)]!.makeReplica(machine, open)
  const replicas = yield* tryAtIndex(meta.lastIndex, () =>
    DatabaseReplicas.make(machines, files && { files, position: undefined }, makeReplica)
  )

  const replayCheck = DatabaseReplica.find(replicas)?.replayCheck
  // A node refuses to run a migration on a different SQLite version than the leader had. The version of an
  // old archive may no longer be available, so the replay only warns.
  if (replayCheck !== undefined) replayCheck.runsAnyMigration = true
  const target: Target = { replicas, files, replayCheck }
  return target
})

// --- applying the entries -----------------------------------------------------------------------------

/**
 * Applies the next entry, compares the state with the cluster's digests if it has any, and commits if due.
 */
const replayEntry = Effect.fnUntraced(function* (
  target: Target,
  { digests, meta }: Pick<Options<unknown>, "digests" | "meta">,
  before: Progress,
  entry: LogEntry
) {
  const { index } = entry
  const expectedIndex = target.replicas.clock.index + 1
  if (index !== expectedIndex)
    return yield* new ReplayFailed({ index, detail: `expected entry ${expectedIndex}` })

  const hasJustCommitted = entry.kind === Kind.Migration && (yield* prepareMigration(target, entry, meta))
  const membership =
    entry.kind === "Configuration"
      ? yield* tryAtIndex(index, () => Membership.fromPayload(entry.payload))
      : before.membership
  yield* tryAtIndex(index, () => applyEntry(target.replicas, entry))
  for (const finding of target.replayCheck?.takeFindings() ?? []) yield* Effect.logWarning(finding)

  const expectedDigests = digests.get(index)
  const isChecked = expectedDigests !== undefined && (yield* checkDigests(target, index, expectedDigests))

  const uncommittedBytes = (hasJustCommitted ? 0 : before.uncommittedBytes) + entry.payload.byteLength
  const isCommitDue = uncommittedBytes >= commitEveryBytes
  if (isCommitDue) yield* commit(target)

  const after: Progress = {
    membership,
    checkedIndex: isChecked ? index : before.checkedIndex,
    uncommittedBytes: isCommitDue ? 0 : uncommittedBytes
  }
  return after
})

/** The id of no state machine. */
const noMachine = 0

const applyEntry = (replicas: Replicas, entry: LogEntry): void => {
  // The entry of a machine that is left out must still advance the clock of the others.
  const isLeftOut = replicas.get(entry.machine) === undefined
  replicas.routeEntry(isLeftOut ? { ...entry, machine: noMachine } : entry)
}

/**
 * As on a node, the files run the scripts of a migration before its entry is applied, and everything earlier
 * must be committed by then. Returns whether it has committed and run them.
 */
const prepareMigration = Effect.fnUntraced(function* (target: Target, entry: LogEntry, meta: SnapshotMeta) {
  const { files, replicas } = target
  // The plan's positions are not used, so it doesn't matter which metadata they get.
  const plan = yield* tryAtIndex(entry.index, () => MigrationPlan.make(replicas, entry, () => meta))
  if (plan === undefined || files?.prepareMigration === undefined) return false
  yield* commit(target)
  yield* files.prepareMigration(plan.scripts, plan.inputs, dummyPosition)
  return true
})

const commit = Effect.fnUntraced(function* ({ files, replicas }: Target) {
  if (files === undefined) return
  yield* tryAtIndex(replicas.clock.index, () => files.commit(dummyPosition))
  yield* files.afterCommit
})

/**
 * Fails if the current state differs from the digests that the cluster had at `index`. Returns whether
 * anything was compared, which needs the digest of a machine that is being replayed.
 */
const checkDigests = Effect.fnUntraced(function* (
  { replicas }: Target,
  index: number,
  expected: MachineDigests
) {
  const state = yield* tryAtIndex(index, () => replicas.digest(expected.map(({ machine }) => machine)))
  // With a clock that stands still, `compute` takes no pauses. Those are only for a running node.
  const found = yield* ConsistencyCheck.compute(state, () => 0)
  const machine = findDifference(found, expected)
  if (machine !== undefined) {
    const detail = `the state of ${machine} differs from the one that a majority of the cluster had`
    return yield* new ReplayFailed({ index, detail })
  }
  return found.length > 0
})

// --- snapshots ----------------------------------------------------------------------------------------

/**
 * Makes a snapshot of the current state, which must have been committed. It also lacks the fields that the
 * backup lacked, whose metadata is `loaded`.
 */
const takeSnapshot = Effect.fnUntraced(function* (
  { files, replicas }: Target,
  membership: Membership.Membership,
  loaded: SnapshotMeta
) {
  const { index } = replicas.clock
  const taken = yield* tryAtIndex(index, () => replicas.snapshot())
  const dropped = new Map(yield* DroppedFields.capture(replicas.all))
  for (const { droppedFields, name } of loaded.machines ?? [])
    if (droppedFields !== undefined)
      dropped.set(name, [...new Set([...droppedFields, ...(dropped.get(name) ?? [])])])
  // `taken` leaves out a state that is in files. It comes last in a snapshot, so a copy of the files is
  // appended.
  const hasStateInFiles =
    files !== undefined && DatabaseReplicas.findInFiles(replicas)?.lifecycle() === "Present"
  const copy = hasStateInFiles ? yield* files.export(Effect.void) : undefined
  const configurations = Configurations.beginning({ index, membership })
  const raftMeta = CapturedSnapshot.makeMeta(NodeId.make("replay"), 0, configurations, taken.clock)
  return {
    meta: DroppedFields.addToMeta(completeMeta(raftMeta, taken), dropped),
    chunks: Stream.concat(
      Stream.fromIterable(taken.chunks, { chunkSize: 1 }),
      copy === undefined ? Stream.empty : bytesOf(copy, 0, copy.sizeBytes)
    ),
    ownFileBytes: copy?.sizeBytes
  }
})

/**
 * Restores the replicas in a single pass over the snapshot, and skips the sections of machines that are left
 * out. A node's `SnapshotRestorer` reads from a snapshot store, so using it would take one more copy of the
 * snapshot.
 */
const loadSnapshot = Effect.fnUntraced(function* <E>(
  { files, replicas }: Target,
  { contents, meta }: Options<E>
) {
  const { lastIndex, machines: sections = [] } = meta
  const restorations = yield* tryAtIndex(lastIndex, () =>
    sections.map((section) => {
      const replica = replicas.get(machineIdOf(section.name))
      checkSignature(replica?.machine, section)
      return replica?.restore(section, lastIndex)
    })
  )
  const machineInFiles = DatabaseReplicas.findInFiles(replicas)?.machine
  const sectionInFiles = sections.find(({ name }) => name === machineInFiles?.name)

  const splitter = new Sections.Splitter(sections.length, (sectionIndex, bytes) => {
    const restoration = restorations[sectionIndex]
    restoration?.add(bytes)
    // Each step decodes a part of what has been added.
    let hasMoreSteps = true
    while (hasMoreSteps) hasMoreSteps = restoration?.step?.() === true
  })
  // Every chunk passes through the replicas. A replica whose state is in files takes only its sessions and
  // its schedule, so the bytes of that state also go into the files.
  const chunks = Stream.tap(contents, (chunk) => tryAtIndex(lastIndex, () => splitter.add(chunk)))
  if (files === undefined || sectionInFiles === undefined) yield* Stream.runDrain(chunks)
  else yield* installInFiles(files, selectState(chunks, meta, sectionInFiles.name))
  yield* tryAtIndex(lastIndex, () => {
    splitter.finish()
    for (const restoration of restorations) restoration?.finish()
    // Restoring a snapshot without machines sets only the log's clock and the list of removed machines.
    replicas.restore({ ...meta, machines: [] }).finish()
  })
})

/**
 * Replaces the state in the files with `bytes`. `files.install` accepts only a stream that fails with
 * `StorageError`. So when `bytes` fails, the stream that the files read just hangs, and the error reaches the
 * caller through a race, which interrupts the installation.
 */
const installInFiles = Effect.fnUntraced(function* <E>(
  files: Files<unknown>,
  bytes: Stream.Stream<Uint8Array, E>
) {
  const failed = yield* Deferred.make<never, E>()
  const source = Stream.catch(bytes, (error) =>
    Stream.fromEffect(Effect.andThen(Deferred.fail(failed, error), Effect.never))
  )
  const switchState = yield* Effect.raceFirst(files.install(source, dummyPosition), Deferred.await(failed))
  switchState()
})

// --- failures -----------------------------------------------------------------------------------------

/** Runs code of the state machines, and reports whatever it throws as a failure at `index`. */
const tryAtIndex = <A>(index: number, use: () => A) =>
  Effect.try({ try: use, catch: (cause) => new ReplayFailed({ index, detail: describeFailure(cause) }) })

/**
 * An `EngineMismatch` gets its own text, because its message tells an operator how to fix a node, which
 * doesn't apply here. It is recognized by its tag, because a machine may come with its own copy of that
 * class.
 */
const describeFailure = (cause: unknown): string => {
  if (!Predicate.isTagged(cause, "EngineMismatch")) return describeError(cause)
  const { detail, needed, own } = cause as typeof EngineMismatch.Encoded
  return `${detail}. The cluster ran ${needed.runtime} with ${needed.name}, but this is ${own.runtime} with ${own.name}`
}
