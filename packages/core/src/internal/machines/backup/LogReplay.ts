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
import * as DatabaseReplicas from "../database/DatabaseReplicas.ts"
import { completeMeta, type Replicas } from "../replica/Replicas.ts"
import type { SnapshotMeta } from "../model/SnapshotMeta.ts"
import { bytesOf } from "../database/DatabaseFiles.ts"
import * as Sections from "../model/Sections.ts"
import * as Snapshotter from "../../raft/snapshots/Snapshotter.ts"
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

/**
 * Replays the entries, and returns the snapshot after the last one:
 *
 * - `meta` and `chunks` are the snapshot. The chunks can be read until the Scope closes.
 * - `ownFileBytes` is the size of the database in it, if that was kept in files.
 * - `checkedIndex` is the last index at which digests were compared, if there was one.
 */
export const run = Effect.fnUntraced(function* <E>(options: Options<E>) {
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
  const applier = makeApplier(replicas, files, options)

  yield* loadSnapshot(replicas, files, options)
  yield* applier.checkDigests(meta.lastIndex)
  yield* Stream.runForEach(options.entries, applier.applyEntries)
  yield* applier.commit

  const { index } = replicas.clock
  const taken = yield* tryAtIndex(index, () => replicas.snapshot())
  // `taken` leaves out a state that is in files. It comes last in a snapshot, so a copy of the files is
  // appended.
  const hasStateInFiles =
    files !== undefined && DatabaseReplicas.findInFiles(replicas)?.lifecycle() === "Present"
  const copy = hasStateInFiles ? yield* files.export(Effect.void) : undefined
  const configurations = Configurations.beginning({ index, membership: applier.membership() })
  const raftMeta = Snapshotter.makeMeta(NodeId.make("replay"), 0, configurations, taken.clock)
  return {
    meta: completeMeta(raftMeta, taken),
    chunks: Stream.concat(
      Stream.fromIterable(taken.chunks, { chunkSize: 1 }),
      copy === undefined ? Stream.empty : bytesOf(copy, 0, copy.sizeBytes)
    ),
    ownFileBytes: copy?.sizeBytes,
    checkedIndex: applier.checkedIndex()
  }
})

/** Applies log entries to the replicas, and compares their states with the cluster's digests on the way. */
const makeApplier = (
  replicas: Replicas,
  files: Files<unknown> | undefined,
  { digests, meta }: Pick<Options<unknown>, "digests" | "meta">
) => {
  const replayCheck = DatabaseReplica.find(replicas)?.replayCheck
  // A node refuses to run a migration on a different SQLite version than the leader had. The version of an
  // old archive may no longer be available, so the replay only warns.
  if (replayCheck !== undefined) replayCheck.runsAnyMigration = true

  /** The membership as of the last applied entry. */
  let { membership } = meta
  let checkedIndex: number | undefined
  /** The size of the entries that have been applied since the last commit of the database. */
  let uncommittedBytes = 0

  const commit = Effect.gen(function* () {
    uncommittedBytes = 0
    if (files === undefined) return
    yield* tryAtIndex(replicas.clock.index, () => files.commit(dummyPosition))
    yield* files.afterCommit
  })

  /**
   * Fails if the current state differs from the digests that the cluster had at `index`, if there are any.
   */
  const checkDigests = Effect.fnUntraced(function* (index: number) {
    const expected = digests.get(index) ?? []
    const state = yield* tryAtIndex(index, () => replicas.digest(expected.map(({ machine }) => machine)))
    // With a clock that stands still, `compute` takes no pauses. Those are only for a running node.
    const found = yield* ConsistencyCheck.compute(state, () => 0)
    const machine = findDifference(found, expected)
    if (machine !== undefined) {
      const detail = `the state of ${machine} differs from the one that a majority of the cluster had`
      return yield* new ReplayFailed({ index, detail })
    }
    if (found.length > 0) checkedIndex = index
  })

  const applyEntry = (entry: LogEntry): void => {
    if (entry.index !== replicas.clock.index + 1)
      throw new Error(`expected entry ${replicas.clock.index + 1}`)
    if (entry.kind === "Configuration") membership = Membership.fromPayload(entry.payload)
    // The entry of a machine that is left out must still advance the clock of the others. So it is routed
    // with the id 0, which belongs to no machine.
    const isLeftOut = replicas.get(entry.machine) === undefined
    replicas.routeEntry(isLeftOut ? { ...entry, machine: 0 } : entry)
    uncommittedBytes += entry.payload.byteLength
  }

  /**
   * As on a node, the files run the scripts of a migration before its entry is applied, and everything
   * earlier must be committed by then. The plan's positions are not used, so it doesn't matter which metadata
   * they get.
   */
  const prepareMigration = Effect.fnUntraced(function* (entry: LogEntry) {
    const plan = yield* tryAtIndex(entry.index, () => MigrationPlan.make(replicas, entry, () => meta))
    if (plan === undefined || files?.prepareMigration === undefined) return
    yield* commit
    yield* files.prepareMigration(plan.scripts, plan.inputs, dummyPosition)
  })

  const applyEntries = Effect.fnUntraced(function* (entries: ReadonlyArray<LogEntry>) {
    for (const entry of entries) {
      if (entry.kind === Kind.Migration) yield* prepareMigration(entry)
      yield* tryAtIndex(entry.index, () => applyEntry(entry))
      for (const finding of replayCheck?.takeFindings() ?? []) yield* Effect.logWarning(finding)
      if (digests.has(entry.index)) yield* checkDigests(entry.index)
      if (uncommittedBytes >= commitEveryBytes) yield* commit
    }
  })

  return {
    applyEntries,
    checkDigests,
    commit,
    membership: () => membership,
    checkedIndex: () => checkedIndex
  }
}

/**
 * Restores the replicas in a single pass over the snapshot, and skips the sections of machines that are left
 * out. A node's `SnapshotRestorer` reads from a snapshot store, so using it would take one more copy of the
 * snapshot.
 */
const loadSnapshot = Effect.fnUntraced(function* <E>(
  replicas: Replicas,
  files: Files<unknown> | undefined,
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
