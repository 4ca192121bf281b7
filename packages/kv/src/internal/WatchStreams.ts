/**
 * Watches as streams, for every layer of the service.
 *
 * A stream remembers the last revision that its consumer has received. When the connection is lost, it
 * continues after this revision at another node.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { KvMachine } from "../KvMachine.ts"
import * as Arguments from "./Arguments.ts"
import * as Errors from "./Errors.ts"
import * as KvError from "../KvError.ts"
import type { Entry } from "./store/Entry.ts"
import * as KeyRange from "./store/KeyRange.ts"
import type { Changes, Reset, WatchOptions } from "./Changes.ts"
import * as WatchCodec from "./watch/WatchCodec.ts"

type Machine = Pick<KvMachine["Service"], "Revision" | "Watch">

const revisionOf = (machine: Machine) => Effect.mapError(machine.Revision(), Errors.ofRead)

/** The changes of a range after a revision; see `Kv.watch`. */
export const watch = (
  machine: Machine,
  range: KeyRange.KeyRange,
  options?: WatchOptions & { readonly after?: number }
): Stream.Stream<Changes, KvError.KvError<KvError.ReadReason | KvError.Compacted | KvError.FutureRevision>> =>
  Effect.gen(function* () {
    yield* Arguments.checkRange("watch", range)
    const {
      after,
      previous = false,
      progress = false
    } = yield* Arguments.decode("watch", Arguments.watch, options)
    let last = yield* after === undefined ? revisionOf(machine) : checked(machine, after)
    return items(
      machine,
      () => ({ range: KeyRange.from(range), after: last, entries: "None", previous }),
      (item) => {
        if (item._tag !== "Changes") return compacted(item)
        last = item.revision
        return Effect.succeed(reported(item, progress))
      }
    )
  }).pipe(Stream.unwrap)

/** All entries of a range, and then its changes; see `Kv.follow`. */
export const follow = (
  machine: Machine,
  range: KeyRange.KeyRange,
  options?: WatchOptions
): Stream.Stream<Reset | Changes, KvError.KvError<KvError.ReadReason>> =>
  Effect.gen(function* () {
    yield* Arguments.checkRange("follow", range)
    const { previous = false, progress = false } = yield* Arguments.decode(
      "follow",
      Arguments.follow,
      options
    )
    let last = yield* revisionOf(machine)
    let hasEntries = false
    /** The entries so far, until all have arrived. */
    let partial = { revision: -1, entries: [] as Array<Entry> }
    return items<Reset | Changes>(
      machine,
      () => {
        partial = { revision: -1, entries: [] }
        const entries = hasEntries ? "IfCompacted" : "First"
        return { range: KeyRange.from(range), after: last, entries, previous }
      },
      (item) => {
        // For this request a node sends all entries again instead.
        if (item._tag === "Compacted") return Effect.orDie(compacted(item))
        if (item._tag === "Changes") {
          last = item.revision
          return Effect.succeed(reported(item, progress))
        }
        const { entries, isLast, revision } = item
        // Another revision means that the node has started over.
        if (revision !== partial.revision) partial = { revision, entries: [] }
        for (const entry of entries) partial.entries.push(entry)
        if (!isLast) return nothing
        last = revision
        hasEntries = true
        return Effect.succeed([{ _tag: "Reset", ...partial }])
      }
    )
  }).pipe(Stream.unwrap)

/** All entries of a range at one revision; see `Kv.entries`. */
export const entries = (
  machine: Machine,
  range: KeyRange.KeyRange
): Stream.Stream<Entry, KvError.KvError<KvError.ReadReason | KvError.Compacted>> =>
  Effect.gen(function* () {
    yield* Arguments.checkRange("entries", range)
    const first = yield* revisionOf(machine)
    let left = KeyRange.from(range)
    let begun: number | undefined
    return items(
      machine,
      () => ({
        range: left,
        after: begun ?? first,
        entries: begun === undefined ? "First" : "Exact",
        previous: false
      }),
      (item) => {
        // Another revision means that the node has started over, because it does not have the records of the
        // first one any more.
        if (item._tag !== "Entries" || item.revision !== (begun ?? item.revision)) return compacted(item)
        begun = item.revision
        const last = item.entries.at(-1)
        if (last !== undefined) left = { from: `${last.key}\0`, to: left.to }
        return Effect.succeed([item])
      }
    ).pipe(
      Stream.takeUntil(({ isLast }) => isLast),
      Stream.map(({ entries }) => entries),
      Stream.flattenIterable
    )
  }).pipe(Stream.unwrap)

/** A watch after a revision that the cluster has not reached would silently miss all changes up to it. */
const checked = (
  machine: Machine,
  after: number
): Effect.Effect<number, KvError.KvError<KvError.ReadReason | KvError.FutureRevision>> =>
  Effect.flatMap(revisionOf(machine), (current) =>
    after <= current
      ? Effect.succeed(after)
      : Effect.fail(Errors.because(new KvError.FutureRevision({ revision: after, current })))
  )

/** Subscribes, and emits what `take` makes of each item. */
const items = <A, R extends KvError.Compacted = never>(
  machine: Machine,
  request: () => WatchCodec.WatchRequest,
  take: (item: WatchCodec.Item) => Effect.Effect<ReadonlyArray<A>, KvError.KvError<R>>
): Stream.Stream<A, KvError.KvError<KvError.ReadReason | R>> => {
  let decode = WatchCodec.decoder()
  const subscribe = () => {
    // The next node sends an incomplete revision again.
    decode = WatchCodec.decoder()
    return request()
  }
  return machine.Watch(subscribe, { isMiss: WatchCodec.isCompacted }).pipe(
    Stream.mapError(Errors.ofRead),
    Stream.mapEffect((bytes) => {
      const item = decode(bytes)
      return item === undefined ? nothing : take(item)
    }),
    Stream.flattenIterable
  )
}

const nothing = Effect.succeed([])

const reported = (changes: Changes, progress: boolean): ReadonlyArray<Changes> =>
  progress || changes.changes.length > 0 ? [changes] : []

const compacted = (item: WatchCodec.Item): Effect.Effect<never, KvError.KvError<KvError.Compacted>> =>
  Effect.fail(
    Errors.because(new KvError.Compacted({ oldest: item._tag === "Compacted" ? item.oldest : item.revision }))
  )
