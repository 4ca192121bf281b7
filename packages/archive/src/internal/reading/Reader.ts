/**
 * What `list`, `log` and `export` share: the choice of a history and a target, the segments, and the
 * machines' code.
 */
import { messageOf } from "@effect-raft/core/RaftError"
import type { AnyClass } from "@effect-raft/core/unstable"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type * as ObjectStore from "../../ObjectStore.ts"
import * as Catalog from "../Catalog.ts"
import * as Forks from "../Forks.ts"
import * as Keys from "../Keys.ts"
import * as Segment from "../Segment.ts"
import { ArchiveError, BadObject } from "./ArchiveError.ts"
import * as ClockWarning from "./ClockWarning.ts"

/**
 * The point in an archive to read, and the code of its state machines.
 *
 * @since 0.1.0
 * @category models
 */
export interface ReadOptions {
  /**
   * An index, a log time in whole milliseconds since the epoch, or the last archived entry. A warning is
   * logged if the log's time was far from the clock at that time.
   */
  readonly at: { readonly index: number } | { readonly millis: number } | "latest"
  /** A name from `list`. Required if there are several. */
  readonly history?: string | undefined
  /**
   * Classes of state machines. If several have the same name, the highest version that can load the archived
   * state is used.
   */
  readonly machines?: ReadonlyArray<{ readonly key: string }> | undefined
  /**
   * Replaces the class of the SQL machine, whose entries need no application code: `(name) =>
   * SqlMachine.Service()(name, { migrations: [] })`.
   */
  readonly makeDatabase?: ((name: string) => { readonly key: string }) | undefined
}

/**
 * The objects of one cluster. A restored or recovered cluster has a history of its own. If a cluster with
 * copied disks has written to the same history, each branch of that fork is listed as a separate history:
 * `NAME~1` and `NAME~2`.
 *
 * @since 0.1.0
 * @category models
 */
export interface HistoryInfo {
  readonly name: string
  /** The inclusive ranges that can be exported, oldest first. There is a gap between any two ranges. */
  readonly ranges: ReadonlyArray<Catalog.Range>
  /** The last archived entry. If the last range ends earlier, a gap follows it. */
  readonly lastIndex: number
  readonly backups: number
  readonly segments: number
  readonly sizeBytes: number
}

const readHistories = Effect.fnUntraced(function* (store: ObjectStore.Service) {
  const branches = yield* Effect.forEach(Catalog.toHistories(yield* store.list("")), (history) =>
    Forks.split(history, (object) => readSegment(store, object))
  )
  return branches.flat().sort((a, b) => Catalog.findEnd(a).lastMillis - Catalog.findEnd(b).lastMillis)
})

/**
 * The histories of an archive; the one with the newest entry comes last. Reads only the names, and the few
 * segments that overlap, so it does not check for damage.
 *
 * **Example**
 *
 * ```ts
 * import { Archive, ObjectStore } from "@effect-raft/archive"
 * import { Console, Effect } from "effect"
 *
 * const program = Effect.gen(function* () {
 *   const store = yield* ObjectStore.open("file:/mnt/archive/shop")
 *   for (const history of yield* Archive.list(store)) {
 *     yield* Console.log(history.name, history.ranges)
 *   }
 * }).pipe(Effect.scoped)
 * ```
 *
 * @since 0.1.0
 * @category reading
 */
export const list = (
  store: ObjectStore.Service
): Effect.Effect<ReadonlyArray<HistoryInfo>, ArchiveError | ObjectStore.ObjectStoreError> =>
  Effect.map(readHistories(store), (histories) =>
    histories.map((history) => ({
      name: history.name,
      ranges: Catalog.findRanges(history),
      lastIndex: Catalog.findEnd(history).lastIndex,
      backups: history.backups.length,
      segments: history.segments.length,
      sizeBytes: [...history.backups, ...history.segments].reduce((sum, each) => sum + each.sizeBytes, 0)
    }))
  )

/** It may have both fields, as the ends of the ranges from `list` do. */
const Position = Schema.Union([
  Schema.Struct({ index: Schema.Natural }),
  Schema.Struct({ millis: OptionSchema.integer(-8e15, 8e15) })
])

export const schema = OptionSchema.struct<ReadOptions>()({
  at: OptionSchema.opaque(
    '"latest", or { index } or { millis } with an integer',
    (at) => at === "latest" || Schema.is(Position)(at)
  ),
  history: Schema.optional(Schema.String),
  machines: Schema.optional(Schema.Array(Schema.ObjectKeyword)),
  makeDatabase: Schema.optional(OptionSchema.Callback)
})

export const invalid = (detail: string) => new ArchiveError({ reason: "InvalidRequest", detail })

export const decodeOptions = <A>(options: Schema.Codec<A, unknown>, given: ReadOptions) =>
  Effect.mapError(OptionSchema.decode(options, given), ({ message }) => invalid(message))

/** Never guesses among histories: a copy for staging covers the same times as its original. */
export const select = Effect.fnUntraced(function* (
  store: ObjectStore.Service,
  { at, history: name }: ReadOptions
) {
  const histories = yield* readHistories(store)
  if (histories.length === 0)
    return yield* new ArchiveError({
      reason: "Empty",
      detail: `There is no archive at ${store.url}. Check the URL`
    })
  const [history, another] = histories.filter((each) => name === undefined || each.name === name)
  if (history === undefined || another !== undefined)
    return yield* invalid(
      `The archive has ${name === undefined ? "several histories" : `no history ${name}`}. ` +
        `Set history (--history) to one of the following (the last one has the newest entry): ${histories.map((each) => each.name).join(", ")}`
    )
  const target: Catalog.Target = at === "latest" ? { index: Catalog.findEnd(history).lastIndex } : at
  const warning = "millis" in target ? ClockWarning.find(history, target.millis) : undefined
  if (warning !== undefined) yield* Effect.logWarning(warning)
  return { history, target }
})

export const readObject = (store: ObjectStore.Service, key: string) =>
  Stream.mapError(store.get(key), (error) =>
    error.reason === "NotFound" ? new BadObject({ key, detail: "it is missing" }) : error
  )

/** How many segments are fetched at a time. Most are small, so the store's latency dominates. */
export const concurrency = 8

export const readSegment = Effect.fnUntraced(function* (
  store: ObjectStore.Service,
  { key, sizeBytes }: Catalog.SegmentObject
) {
  if (sizeBytes > Segment.maxBytes)
    return yield* new BadObject({ key, detail: "it is too large for a segment" })
  const bytes = Bytes.concat(yield* Stream.runCollect(readObject(store, key)))
  const segment = yield* Effect.try({
    try: () => Segment.decode(bytes),
    catch: (cause) => new BadObject({ key, detail: messageOf(cause) })
  })
  if (Equal.equals(Segment.toName(segment), Keys.parse(key)?.name)) return segment
  return yield* new BadObject({ key, detail: "its entries do not match its name" })
})

export type MachineName = Segment.Segment["machines"][number]

const internalsOf = (machine: { readonly key: string }) => (machine as AnyClass).internals

/**
 * Prefers a class that still has `version`, at which a replay begins. A later release may have deleted it.
 */
export const findCode = (
  { machines = [], makeDatabase }: ReadOptions,
  { kind, name }: MachineName,
  version = Infinity
): AnyClass["internals"] | undefined =>
  kind === "Disk" && makeDatabase !== undefined
    ? internalsOf(makeDatabase(name))
    : machines
        .map(internalsOf)
        .filter(({ machine }) => machine.name === name && Segment.describeMachine(machine).kind === kind)
        .toSorted(
          (a, b) =>
            Number(a.machine.firstVersion > version) - Number(b.machine.firstVersion > version) ||
            b.machine.version - a.machine.version
        )
        .at(0)

export const toMachineName = (machine: { readonly key: string }): MachineName =>
  Segment.describeMachine(internalsOf(machine).machine)
