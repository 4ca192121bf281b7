/** Reads the archived entries around a time, without applying them. */
import { EntrySummary, LogEntry, type Machine, machineIdOf, OptionSchema } from "@effect-raft/core/unstable"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as ObjectStore from "../../ObjectStore.ts"
import * as Catalog from "../Catalog.ts"
import type { Segment } from "../Segment.ts"
import { type ArchiveError, toUnreachable } from "./ArchiveError.ts"
import * as Reader from "./Reader.ts"

/**
 * A log entry. The state before it is the state at `index - 1`.
 *
 * @since 0.1.0
 * @category models
 */
export interface LogLine extends EntrySummary.EntrySummary {
  readonly index: number
  /** The log's time, in milliseconds since the epoch. */
  readonly millis: number
  readonly machine: string | undefined
}

/**
 * The entries that are at most `within` (default: 1 minute) before or after `at`, without the nodes'
 * housekeeping. A command that was retried may be listed twice, although it took effect once. A gap among
 * them is logged as a warning.
 *
 * **Example**
 *
 * ```ts
 * import { Archive, ObjectStore } from "@effect-raft/archive"
 * import { Console, Effect, Stream } from "effect"
 *
 * const program = Effect.gen(function* () {
 *   const store = yield* ObjectStore.open("file:/mnt/archive/shop")
 *   const at = { millis: Date.parse("2026-03-01T14:30:00Z") }
 *   yield* Stream.runForEach(Archive.log(store, { at, within: "5 minutes" }), (line) =>
 *     Console.log(line)
 *   )
 * }).pipe(Effect.scoped)
 * ```
 *
 * @since 0.1.0
 * @category reading
 */
export const log = (
  store: ObjectStore.Service,
  options: Reader.ReadOptions & { readonly within?: Duration.Input | undefined }
): Stream.Stream<LogLine, ArchiveError | ObjectStore.ObjectStoreError> =>
  Effect.gen(function* () {
    const { withinMillis } = yield* Reader.decodeOptions(schema, options)
    const { history, target } = yield* Reader.select(store, options, { withinMillis })
    const read = (object: Catalog.SegmentObject) =>
      Effect.catchTag(Reader.readSegment(store, object), "BadObject", (bad) =>
        toUnreachable(history, { index: object.lastIndex }, [bad])
      )
    const findTime = Effect.fnUntraced(function* (index: number) {
      const backup = history.backups.find(({ lastIndex }) => lastIndex === index)
      if (backup !== undefined) return backup.lastMillis
      const object = history.segments.find((each) => each.firstIndex <= index && index <= each.lastIndex)
      if (object === undefined) return yield* toUnreachable(history, target)
      const { blocks } = yield* read(object)
      return Math.floor(blocks.flatMap(LogEntry.entries)[index - object.firstIndex]!.timestampMillis)
    })
    const atMillis = "index" in target ? yield* findTime(target.index) : target.millis
    const objects = history.segments.filter(
      ({ firstMillis, lastMillis }) =>
        firstMillis <= atMillis + withinMillis && lastMillis >= atMillis - withinMillis
    )
    if (objects.length === 0 && Catalog.findPlan(history, target) === undefined)
      return yield* toUnreachable(history, target)

    const machines = new Map<number, { readonly name: string; readonly code: Machine | undefined }>()
    const toLines = (entry: LogEntry.LogEntry): ReadonlyArray<LogLine> => {
      const millis = Math.floor(entry.timestampMillis)
      if (Math.abs(millis - atMillis) > withinMillis) return []
      const machine = machines.get(entry.machine)
      const summary = EntrySummary.summarize(entry, machine?.code)
      return summary === undefined ? [] : [{ index: entry.index, millis, machine: machine?.name, ...summary }]
    }

    let nextIndex = objects[0]?.firstIndex ?? 0
    const readLines = Effect.fnUntraced(function* (segment: Segment) {
      for (const machine of segment.machines) {
        const id = machineIdOf(machine.name)
        if (!machines.has(id))
          machines.set(id, { name: machine.name, code: Reader.findCode(options, machine)?.machine })
      }
      const entries = segment.blocks.flatMap(LogEntry.entries).filter(({ index }) => index >= nextIndex)
      const firstIndex = entries[0]?.index ?? nextIndex
      if (firstIndex > nextIndex)
        yield* Effect.logWarning(
          `The archive has a gap: the entries ${nextIndex} to ${firstIndex - 1} are missing from this list`
        )
      nextIndex = firstIndex + entries.length
      return entries.flatMap(toLines)
    })
    return Stream.fromIterable(objects).pipe(
      Stream.mapEffect(read, { concurrency: Reader.concurrency }),
      Stream.mapEffect(readLines),
      Stream.flattenIterable
    )
  }).pipe(Stream.unwrap)

const schema = OptionSchema.struct<Parameters<typeof log>[1]>()({
  ...Reader.schema.fields,
  withinMillis: OptionSchema.duration("1 minute")
})
