/**
 * Implements `Archive.log`, which lists the archived entries around an index or a time, without applying
 * them. An operator uses it to find the entry that did some damage, and then exports the state just before
 * it.
 *
 * Unlike an export, it does not work around a damaged segment, but fails with an `ArchiveError`.
 */
import { EntrySummary, LogEntry, type Machine, machineIdOf, OptionSchema } from "@effect-raft/core/unstable"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as ObjectStore from "../../ObjectStore.ts"
import * as Catalog from "../Catalog.ts"
import type { Segment } from "../Segment.ts"
import { type ArchiveError, toUnreachable } from "./ArchiveError.ts"
import * as Download from "./Download.ts"
import * as MachineCode from "./MachineCode.ts"
import * as Reader from "./Reader.ts"

/**
 * Describes one log entry. To get the state just before it, export `index - 1`.
 *
 * @since 0.1.0
 * @category models
 */
export interface LogLine extends EntrySummary.EntrySummary {
  readonly index: number
  /** The entry's timestamp, in milliseconds since the epoch. */
  readonly millis: number
  /** The name of the entry's state machine; `undefined` if it has none, or the archive doesn't name it. */
  readonly machine: string | undefined
}

/**
 * The entries that are at most `within` (default: 1 minute) before or after `at`, without the nodes'
 * housekeeping. A command that was retried may be listed twice, although it took effect once. If entries are
 * missing from the middle of the list because the archive has a gap, a warning is logged.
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
    const readSegment = (object: Catalog.SegmentObject) =>
      Effect.catchTag(Download.readSegment(store, object), "BadObject", (bad) =>
        toUnreachable(history, { index: object.lastIndex }, [bad])
      )

    /**
     * The timestamp of the entry at `index`. If a backup ends there, its name has it, and nothing is read.
     */
    const findMillis = Effect.fnUntraced(function* (index: number) {
      const backup = history.backups.find(({ lastIndex }) => lastIndex === index)
      if (backup !== undefined) return backup.lastMillis
      const object = history.segments.find((each) => each.firstIndex <= index && index <= each.lastIndex)
      if (object === undefined) return yield* toUnreachable(history, target)
      const { blocks } = yield* readSegment(object)
      const entry = blocks.flatMap(LogEntry.entries)[index - object.firstIndex]!
      return Math.floor(entry.timestampMillis)
    })

    const targetMillis = "index" in target ? yield* findMillis(target.index) : target.millis
    const nearbySegments = history.segments.filter(
      ({ firstMillis, lastMillis }) =>
        firstMillis <= targetMillis + withinMillis && lastMillis >= targetMillis - withinMillis
    )
    // An empty list would suggest that nothing happened at that time. So fail if the archive doesn't cover
    // it.
    if (nearbySegments.length === 0 && Catalog.findPlan(history, target) === undefined)
      return yield* toUnreachable(history, target)

    /**
     * The state machines that the segments have named so far, by the id with which entries refer to them.
     * `code` is there if the user has passed the class, and is needed to tell the names of commands.
     */
    const machinesById = new Map<number, { readonly name: string; readonly code: Machine | undefined }>()

    /** The entry's line, or none if it is housekeeping or too far from the target. */
    const toLines = (entry: LogEntry.LogEntry): ReadonlyArray<LogLine> => {
      const millis = Math.floor(entry.timestampMillis)
      if (Math.abs(millis - targetMillis) > withinMillis) return []
      const machine = machinesById.get(entry.machine)
      const summary = EntrySummary.summarize(entry, machine?.code)
      return summary === undefined ? [] : [{ index: entry.index, millis, machine: machine?.name, ...summary }]
    }

    /**
     * The index after the last entry that was handled. The next segment begins before it if segments overlap,
     * and after it if there is a gap.
     */
    let nextIndex = nearbySegments[0]?.firstIndex ?? 0

    /** Must be called with the segments in order. */
    const linesOfSegment = Effect.fnUntraced(function* (segment: Segment) {
      for (const machine of segment.machines) {
        const id = machineIdOf(machine.name)
        if (!machinesById.has(id))
          machinesById.set(id, { name: machine.name, code: MachineCode.findCode(options, machine)?.machine })
      }
      const newEntries = segment.blocks.flatMap(LogEntry.entries).filter(({ index }) => index >= nextIndex)
      const firstIndex = newEntries[0]?.index ?? nextIndex
      if (firstIndex > nextIndex)
        yield* Effect.logWarning(
          `The archive has a gap: the entries ${nextIndex} to ${firstIndex - 1} are missing from this list`
        )
      nextIndex = firstIndex + newEntries.length
      return newEntries.flatMap(toLines)
    })

    return Stream.fromIterable(nearbySegments).pipe(
      Stream.mapEffect(readSegment, { concurrency: Download.concurrency }),
      Stream.mapEffect(linesOfSegment),
      Stream.flattenIterable
    )
  }).pipe(Stream.unwrap)

/** Decodes the option `within` into `withinMillis`. */
const schema = OptionSchema.struct<Parameters<typeof log>[1]>()({
  ...Reader.schema.fields,
  withinMillis: OptionSchema.duration("1 minute")
})
