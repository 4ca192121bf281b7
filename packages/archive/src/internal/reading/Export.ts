/**
 * Turns a backup of the archive and the segments after it into an ordinary backup.
 *
 * The segments are read twice. Digests are confirmed after their entry, often in a later segment, but the
 * replay must know them when it passes that entry. The first pass also finds damage and missing code before a
 * large backup is loaded.
 */
import * as Backup from "@effect-raft/core/Backup"
import { NodeId } from "@effect-raft/core/Identity"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogReplay, machineIdOf, OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Digest } from "effect/crypto/Digest"
import type * as ObjectStore from "../../ObjectStore.ts"
import * as Catalog from "../Catalog.ts"
import * as Forks from "../Forks.ts"
import type { Segment } from "../Segment.ts"
import { ArchiveError, BadObject, toUnreachable, withoutObjects } from "./ArchiveError.ts"
import * as Reader from "./Reader.ts"

/**
 * What to export, and where to replay it.
 *
 * @since 0.1.0
 * @category models
 */
export interface ExportOptions extends Reader.ReadOptions {
  /** Leaves out the in-memory machines, so their code is not needed. */
  readonly sqlOnly?: boolean | undefined
  /**
   * An empty directory with space for twice the database; the caller removes it. Without it, the database is
   * in memory.
   */
  readonly directory?: string | undefined
  /** Called with the progress of each step of the export. */
  readonly onProgress?:
    | ((step: {
        readonly label: string
        readonly doneBytes: number
        readonly totalBytes: number
      }) => Effect.Effect<void>)
    | undefined
}

const schema = OptionSchema.struct<ExportOptions>()({
  ...Reader.schema.fields,
  sqlOnly: Schema.optional(Schema.Boolean),
  directory: Schema.optional(Schema.String),
  onProgress: Schema.optional(OptionSchema.Callback)
})

/**
 * The result of an export.
 *
 * @since 0.1.0
 * @category models
 */
export interface Exported {
  readonly history: string
  readonly header: Backup.BackupHeader
  /** An ordinary backup. It can be read once, until the Scope closes. */
  readonly bytes: Stream.Stream<Uint8Array, StorageError, Digest>
  readonly replayedEntries: number
  /**
   * The last index at which the state was compared with a majority's digest; `undefined` if the replay
   * encountered no digest.
   */
  readonly checkedIndex: number | undefined
  /** The machines that `sqlOnly` has left out. */
  readonly omitted: ReadonlyArray<string>
}

/**
 * Computes the state that the cluster had at an index or a time. No job runs. If an object is damaged, an
 * overlapping segment or an earlier backup takes its place, with a warning. If that exact state cannot be
 * reached, it fails with an `ArchiveError` that names the nearest times. A `StorageError` concerns
 * `directory`.
 *
 * **Example**
 *
 * ```ts
 * import { Archive, ObjectStore } from "@effect-raft/archive"
 * import { KvMachine } from "@effect-raft/kv/KvMachine"
 * import { Effect, FileSystem, Stream } from "effect"
 * import * as Digest from "effect/crypto/Digest"
 *
 * const program = Effect.gen(function* () {
 *   const fs = yield* FileSystem.FileSystem
 *   const store = yield* ObjectStore.open("file:/mnt/archive/store")
 *   const at = { millis: Date.parse("2026-03-01T14:30:00Z") }
 *   const exported = yield* Archive.export(store, { at, machines: [KvMachine] })
 *   yield* Stream.run(exported.bytes, fs.sink("store.backup.part"))
 *   yield* fs.rename("store.backup.part", "store.backup")
 * }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))
 * ```
 *
 * @since 0.1.0
 * @category reading
 */
export const exportBackup = Effect.fnUntraced(function* (
  store: ObjectStore.Service,
  options: ExportOptions
): Effect.fn.Return<
  Exported,
  ArchiveError | ObjectStore.ObjectStoreError | StorageError,
  Digest | Scope.Scope
> {
  yield* Reader.decodeOptions(schema, options)
  let { history, target } = yield* Reader.select(store, options)
  const bad: Array<BadObject> = []
  while (true) {
    const usable = withoutObjects(history, bad)
    const plan = Catalog.findPlan(usable, target)
    if (plan === undefined) return yield* toUnreachable(history, target, bad)
    const scope = yield* Scope.fork(yield* Effect.scope)
    const job = { ...plan, store, options, history: usable, target }
    const result = yield* Effect.flatMap(scan(job), (scanned) => replay(job, scanned)).pipe(
      Scope.provide(scope),
      Effect.catchTag("BadObject", Effect.succeed)
    )
    if (!(result instanceof BadObject)) {
      for (const { detail, key } of bad) yield* Effect.logWarning(`The export skipped ${key}: ${detail}`)
      return result
    }
    bad.push(result)
    yield* Scope.close(scope, Exit.void)
    // An earlier backup needs earlier segments.
    if (result.key === plan.backup.key)
      ({ history, target } = yield* Reader.select(store, { ...options, at: target }, { bad }))
  }
})

interface Job extends Catalog.Plan {
  readonly store: ObjectStore.Service
  readonly options: ExportOptions
  readonly history: Catalog.History
  readonly target: Catalog.Target
}

/** Returns a function that reports further bytes of `objects` as done. */
const makeProgress = ({ options }: Job, label: string, objects: ReadonlyArray<Catalog.Listed>) => {
  const totalBytes = objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  let doneBytes = 0
  return (bytes: number) =>
    options.onProgress?.({ label, doneBytes: (doneBytes += bytes), totalBytes }) ?? Effect.void
}

/** The segments of the plan, each with those of its entries that are to be applied. */
const readEntries = (job: Job, label: string) => {
  const { backup, segments, store, target } = job
  const report = makeProgress(job, label, segments)
  return Stream.fromIterable(segments).pipe(
    Stream.mapEffect((object) => Reader.readSegment(store, object), { concurrency: Reader.concurrency }),
    Stream.mapEffect((segment, at) => {
      const previous = segments[at - 1] ?? backup
      if (!Forks.continues(segment, previous)) return Effect.fail(Forks.toError([previous, segments[at]!]))
      const entries = segment.blocks
        .flatMap(LogEntry.entries)
        .filter(
          ({ index, timestampMillis }) =>
            index > previous.lastIndex && Catalog.compare(index, timestampMillis, target) <= 0
        )
      return Effect.as(report(segments[at]!.sizeBytes), { segment, entries })
    })
  )
}

/** How many segments after the target are searched for digests of entries before it. */
const lookAheadSegments = 4

interface Scanned {
  readonly digests: Map<number, Segment["digests"][number]["digests"]>
  readonly names: Map<number, Reader.MachineName>
  /** The ids of the machines that have entries to apply. */
  readonly used: Set<number>
}

const scan = Effect.fnUntraced(function* (job: Job) {
  const scanned: Scanned = { digests: new Map(), names: new Map(), used: new Set() }
  const addHeader = (segment: Segment): void => {
    for (const { digests, index } of segment.digests) scanned.digests.set(index, digests)
    for (const machine of segment.machines) scanned.names.set(machineIdOf(machine.name), machine)
  }
  yield* Stream.runForEach(readEntries(job, "checking segments"), ({ entries, segment }) =>
    Effect.sync(() => {
      addHeader(segment)
      for (const { machine } of entries) if (machine !== 0) scanned.used.add(machine)
    })
  )
  const later = Catalog.findChain(job.history, (job.segments.at(-1) ?? job.backup).lastIndex)
  for (const object of later.slice(0, lookAheadSegments))
    yield* Reader.readSegment(job.store, object).pipe(
      Effect.map(addHeader),
      Effect.catchTag("BadObject", ({ detail, key }) =>
        Effect.logWarning(`The digests in ${key} could not be checked: ${detail}`)
      )
    )
  return scanned
})

const selectMachines = Effect.fnUntraced(function* (
  options: ExportOptions,
  { names, used }: Scanned,
  meta: Backup.BackupHeader["snapshot"]
) {
  const needed = new Map<number, Reader.MachineName>()
  for (const { name, kind } of options.machines?.map(Reader.toMachineName) ?? [])
    if (used.has(machineIdOf(name))) needed.set(machineIdOf(name), { name, kind })
  for (const id of used)
    needed.set(
      id,
      names.get(id) ?? needed.get(id) ?? { name: `the machine with the id ${id}`, kind: "Memory" }
    )
  for (const { name, stateName } of meta.machines ?? [])
    needed.set(machineIdOf(name), { name, kind: stateName === undefined ? "Memory" : "Database" })
  for (const { name } of meta.removed ?? []) needed.delete(machineIdOf(name))

  const all = Array.from(needed.values())
  const hasDatabase = all.some(({ kind }) => kind === "Database")
  if (options.sqlOnly === true && !hasDatabase)
    return yield* Reader.invalid("sqlOnly (--sql-only): the cluster had no SQL database at that time")
  const omitted = all.filter(({ kind }) => options.sqlOnly === true && kind === "Memory")
  const wanted = all.filter((machine) => !omitted.includes(machine))
  const found = wanted.map((machine) =>
    Reader.findCode(options, machine, meta.machines?.find(({ name }) => name === machine.name)?.version ?? 0)
  )
  const missing = wanted.filter((_, at) => found[at] === undefined).map(({ name }) => name)
  if (missing.length > 0) {
    const detail =
      `The replay needs the code of ${missing.join(", ")}. Add each class to machines (--module FILE, a module that exports it)` +
      (hasDatabase ? ", or export the SQL database alone with sqlOnly (--sql-only)" : "")
    return yield* new ArchiveError({ reason: "MachineMissing", detail })
  }
  return { machines: found.filter((code) => code !== undefined), omitted: omitted.map(({ name }) => name) }
})

const replay = Effect.fnUntraced(
  function* (job: Job, scanned: Scanned) {
    const { backup, history, options, store, target } = job
    const report = makeProgress(job, "loading the backup", [backup])
    const opened = yield* Backup.open(
      Stream.tap(Reader.readObject(store, backup.key), ({ byteLength }) => report(byteLength))
    )
    const { clusterName, groupId, snapshot } = opened.header
    if (snapshot.lastIndex !== backup.lastIndex)
      return yield* new BadObject({ key: backup.key, detail: "its index does not match its name" })
    const { machines, omitted } = yield* selectMachines(options, scanned, snapshot)
    const entries = readEntries(job, "replaying").pipe(
      Stream.map((read) => read.entries),
      // The directory has a state by now, so no other plan can begin in it.
      Stream.mapError((error) =>
        error._tag === "BadObject" ? toUnreachable(history, target, [error]) : error
      )
    )
    const { checkedIndex, chunks, meta, ownFileBytes } = yield* LogReplay.run<
      ArchiveError | Backup.BackupError | BadObject | ObjectStore.ObjectStoreError
    >({
      machines,
      directory: options.directory,
      meta: snapshot,
      contents: Stream.provideService(opened.contents, Digest, yield* Digest),
      entries,
      digests: scanned.digests
    })
    const header: Backup.BackupHeader = {
      clusterName,
      groupId,
      nodeId: NodeId.make("archive"),
      takenAtMillis: meta.lastTimestampMillis,
      estimatedBytes: ownFileBytes ?? backup.sizeBytes,
      snapshot: meta
    }
    const replayedEntries = meta.lastIndex - backup.lastIndex
    return {
      history: history.name,
      header,
      bytes: Backup.encode(header, chunks),
      replayedEntries,
      checkedIndex,
      omitted
    }
  },
  (effect, { backup }) =>
    Effect.catchTags(effect, {
      BackupError: ({ message }) => new BadObject({ key: backup.key, detail: message }),
      ReplayFailed: ({ detail, index }) =>
        new ArchiveError({
          reason: "ReplayFailed",
          detail:
            `The replay from index ${backup.lastIndex} failed at index ${index}: ${detail}. ` +
            "Use the code, the release of effect-raft and the version of Node that the cluster was running at the time"
        })
    })
)
