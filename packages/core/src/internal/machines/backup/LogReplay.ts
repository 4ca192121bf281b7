/**
 * Applies entries to a backup outside a node, checks digests on the way, and makes a snapshot of the result.
 * There is no scheduler, so no job runs, and a timer fires only where the log says that it has.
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
import { selectState } from "./BackupFormat.ts"

/** A state machine has thrown at `index`, or has a different state there than the cluster had. */
class ReplayFailed extends Schema.TaggedError<ReplayFailed>()("ReplayFailed", {
  index: Schema.Natural,
  detail: Schema.String
}) {}

export interface Options<E> {
  /** The machines to replay. All others are left out of the result. */
  readonly machines: ReadonlyArray<{
    readonly machine: Machine
    readonly makeReplica: typeof DatabaseReplica.make
  }>
  /** An empty directory for a database. Without it, that state is in memory. */
  readonly directory: string | undefined
  readonly meta: SnapshotMeta
  readonly contents: Stream.Stream<Uint8Array, E>
  /** Consecutive entries, from the one after the snapshot. */
  readonly entries: Stream.Stream<ReadonlyArray<LogEntry>, E>
  /** The digests that the cluster had, by index. */
  readonly digests: ReadonlyMap<number, MachineDigests>
}

/** The files are never opened again, so their commits need no real position. */
const position = Uint8Array.of(0)

/** The files are committed after this many bytes of entries, which bounds their write-ahead log. */
const commitBytes = 4 * 1024 * 1024

const attempt = <A>(index: number, use: () => A) =>
  Effect.try({ try: use, catch: (cause) => new ReplayFailed({ index, detail: describeFailure(cause) }) })

/**
 * The message of an `EngineMismatch` has the steps for a node. A machine may come with its own copy of that
 * class.
 */
const describeFailure = (cause: unknown): string => {
  if (!Predicate.isTagged(cause, "EngineMismatch")) return describeError(cause)
  const { detail, needed, own } = cause as typeof EngineMismatch.Encoded
  return `${detail}. The cluster ran ${needed.runtime} with ${needed.name}, but this is ${own.runtime} with ${own.name}`
}

/** Returns the snapshot after the last entry, which can be read until the Scope closes. */
export const run = Effect.fnUntraced(function* <E>(options: Options<E>) {
  const { directory, meta } = options
  const machines = options.machines.map(({ machine }) => machine)
  const databasePort = machines.find((machine) => machine.isDatabase)?.databasePort
  const files =
    databasePort === undefined || directory === undefined ? undefined : yield* databasePort.open(directory)
  const makeReplica: typeof DatabaseReplica.make = (machine, open) =>
    options.machines[machines.indexOf(machine)]!.makeReplica(machine, open)
  const replicas = yield* attempt(meta.lastIndex, () =>
    DatabaseReplicas.make(machines, files && { files, position: undefined }, makeReplica)
  )
  const replayCheck = DatabaseReplica.find(replicas)?.replayCheck
  if (replayCheck !== undefined) replayCheck.runsAnyMigration = true
  let { membership } = meta
  let checkedIndex: number | undefined
  let uncommittedBytes = 0

  const commit = Effect.gen(function* () {
    uncommittedBytes = 0
    if (files === undefined) return
    yield* attempt(replicas.clock.index, () => files.commit(position))
    yield* files.afterCommit
  })

  const checkDigests = Effect.fnUntraced(function* (index: number) {
    const expected = options.digests.get(index) ?? []
    const state = yield* attempt(index, () => replicas.digest(expected.map(({ machine }) => machine)))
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
    // The entry of a machine that is left out still advances the clock of the others.
    replicas.routeEntry(replicas.get(entry.machine) === undefined ? { ...entry, machine: 0 } : entry)
    uncommittedBytes += entry.payload.byteLength
  }

  const prepareMigration = Effect.fnUntraced(function* (entry: LogEntry) {
    const plan = yield* attempt(entry.index, () => MigrationPlan.make(replicas, entry, () => meta))
    if (plan === undefined || files?.prepareMigration === undefined) return
    yield* commit
    yield* files.prepareMigration(plan.scripts, plan.inputs, position)
  })

  const applyEntries = Effect.fnUntraced(function* (entries: ReadonlyArray<LogEntry>) {
    for (const entry of entries) {
      if (entry.kind === Kind.Migration) yield* prepareMigration(entry)
      yield* attempt(entry.index, () => applyEntry(entry))
      for (const finding of replayCheck?.findings.splice(0) ?? []) yield* Effect.logWarning(finding)
      if (options.digests.has(entry.index)) yield* checkDigests(entry.index)
      if (uncommittedBytes >= commitBytes) yield* commit
    }
  })

  yield* load(replicas, files, options)
  yield* checkDigests(meta.lastIndex)
  yield* Stream.runForEach(options.entries, applyEntries)
  yield* commit

  const { index } = replicas.clock
  const taken = yield* attempt(index, () => replicas.snapshot())
  const copy =
    DatabaseReplicas.findInFiles(replicas)?.lifecycle() === "Present"
      ? yield* files!.export(Effect.void)
      : undefined
  const configurations = Configurations.beginning({ index, membership })
  return {
    meta: completeMeta(Snapshotter.makeMeta(NodeId.make("replay"), 0, configurations, taken.clock), taken),
    chunks: Stream.concat(
      Stream.fromIterable(taken.chunks, { chunkSize: 1 }),
      copy === undefined ? Stream.empty : bytesOf(copy, 0, copy.sizeBytes)
    ),
    ownFileBytes: copy?.sizeBytes,
    checkedIndex
  }
})

/**
 * Restores the replicas in one pass over the snapshot. A node's restorer needs it in a store, which would be
 * one more copy.
 */
const load = Effect.fnUntraced(function* <E>(
  replicas: Replicas,
  files: Files<unknown> | undefined,
  { contents, meta }: Options<E>
) {
  const { lastIndex, machines: sections = [] } = meta
  const parts = yield* attempt(lastIndex, () =>
    sections.map((section) => {
      const replica = replicas.get(machineIdOf(section.name))
      checkSignature(replica?.machine, section)
      return replica?.restore(section, lastIndex)
    })
  )
  const inFiles = sections.find(({ name }) => name === DatabaseReplicas.findInFiles(replicas)?.machine.name)

  const splitter = new Sections.Splitter(sections.length, (at, bytes) => {
    parts[at]?.add(bytes)
    while (parts[at]?.step?.() === true);
  })
  const chunks = Stream.tap(contents, (chunk) => attempt(lastIndex, () => splitter.add(chunk)))
  yield* inFiles === undefined
    ? Stream.runDrain(chunks)
    : install(files!, selectState(chunks, meta, inFiles.name))
  yield* attempt(lastIndex, () => {
    splitter.finish()
    for (const part of parts) part?.finish()
    // Sets the clock and the removed machines.
    replicas.restore({ ...meta, machines: [] }).finish()
  })
})

/** The files accept only a `StorageError` from their source, so any other error takes a way around them. */
const install = Effect.fnUntraced(function* <E>(files: Files<unknown>, bytes: Stream.Stream<Uint8Array, E>) {
  const failed = yield* Deferred.make<never, E>()
  const source = Stream.catch(bytes, (error) =>
    Stream.fromEffect(Effect.andThen(Deferred.fail(failed, error), Effect.never))
  )
  const switchState = yield* Effect.raceFirst(files.install(source, position), Deferred.await(failed))
  switchState()
})
