/**
 * Implements `Kv.watch`, `Kv.follow` and `Kv.entries`, both on a node and in a remote client. All three read
 * the state machine's stream `Watch`, whose requests and items `WatchCodec.ts` describes. An item is one of:
 *
 * - `Changes`: the changes of one revision. Without any changes, it only reports progress.
 * - `Entries`: a part of a _listing_, which is all entries that the range has at one revision.
 * - `Compacted`: the node no longer has what the request needs, and the subscription ends.
 *
 * When a remote client loses its connection, it subscribes again, possibly at another node. So each stream
 * remembers how far it has come, and builds the request for each subscription from that.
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
    /** The revision up to which all changes have been emitted. A new subscription continues after it. */
    let lastRevision = yield* after === undefined ? currentRevision(machine) : requireReached(machine, after)
    return subscribe(
      machine,
      () => ({ range: KeyRange.from(range), after: lastRevision, entries: "None", previous }),
      (item) => {
        if (item._tag !== "Changes") return failCompacted(item)
        lastRevision = item.revision
        return emitChanges(item, progress)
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
    /**
     * The revision of the last `Reset` or `Changes`, after which a new subscription continues. Until the
     * first `Reset`, it is the revision at the start, so that a lagging node does not list an older state.
     */
    let lastRevision = yield* currentRevision(machine)
    /** Whether a `Reset` has been emitted. From then on, a listing is needed only if changes are missing. */
    let hasEmittedReset = false
    /**
     * The parts of the latest listing in this subscription, which are collected until the last one arrives.
     */
    let listing: { readonly revision: number; readonly entries: Array<Entry> } | undefined

    const makeRequest = (): WatchCodec.WatchRequest => {
      // A new subscription does not continue an incomplete listing, but begins its own.
      listing = undefined
      const entries = hasEmittedReset ? "IfCompacted" : "First"
      return { range: KeyRange.from(range), after: lastRevision, entries, previous }
    }

    return subscribe<Reset | Changes>(machine, makeRequest, (item) => {
      switch (item._tag) {
        case "Compacted":
          // This cannot happen: for our requests, a node sends a new listing instead.
          return Effect.orDie(failCompacted(item))
        case "Changes":
          lastRevision = item.revision
          return emitChanges(item, progress)
        case "Entries": {
          const { entries, isLast, revision } = item
          // A different revision means that the node has begun a new listing, even if the last one is
          // incomplete.
          if (listing?.revision !== revision) listing = { revision, entries: [] }
          for (const entry of entries) listing.entries.push(entry)
          if (!isLast) return emitNothing
          lastRevision = revision
          hasEmittedReset = true
          return Effect.succeed([{ _tag: "Reset", ...listing }])
        }
      }
    })
  }).pipe(Stream.unwrap)

/** All entries of a range at one revision; see `Kv.entries`. */
export const entries = (
  machine: Machine,
  range: KeyRange.KeyRange
): Stream.Stream<Entry, KvError.KvError<KvError.ReadReason | KvError.Compacted>> =>
  Effect.gen(function* () {
    yield* Arguments.checkRange("entries", range)
    /** The listing must be at least this recent, even if it comes from a lagging node. */
    const minRevision = yield* currentRevision(machine)
    /** The part of the range that has not been emitted yet. A new subscription asks only for this part. */
    let remaining = KeyRange.from(range)
    /**
     * The revision of the first item, once it has arrived. All further entries must be from this revision.
     */
    let listedRevision: number | undefined
    return subscribe(
      machine,
      () => ({
        range: remaining,
        after: listedRevision ?? minRevision,
        entries: listedRevision === undefined ? "First" : "Exact",
        previous: false
      }),
      (item) => {
        if (item._tag !== "Entries") return failCompacted(item)
        // A node that no longer has the listed revision may start over at a newer one. Entries of the old one
        // have been emitted already, so continuing would mix two states.
        const hasStartedOver = listedRevision !== undefined && item.revision !== listedRevision
        if (hasStartedOver) return failCompacted(item)
        listedRevision = item.revision
        const lastEntry = item.entries.at(-1)
        // Appending U+0000 gives the first possible key after this one.
        if (lastEntry !== undefined) remaining = { from: `${lastEntry.key}\0`, to: remaining.to }
        return Effect.succeed([item])
      }
    ).pipe(
      // After the listing, the node would go on to send changes.
      Stream.takeUntil(({ isLast }) => isLast),
      Stream.map(({ entries }) => entries),
      Stream.flattenIterable
    )
  }).pipe(Stream.unwrap)

const currentRevision = (machine: Machine) => Effect.mapError(machine.Revision(), Errors.ofRead)

/**
 * Returns `after`, or fails with `FutureRevision` if the cluster has not reached it. A watch after such a
 * revision would silently miss all changes up to it.
 */
const requireReached = (
  machine: Machine,
  after: number
): Effect.Effect<number, KvError.KvError<KvError.ReadReason | KvError.FutureRevision>> =>
  Effect.flatMap(currentRevision(machine), (current) =>
    after <= current
      ? Effect.succeed(after)
      : Effect.fail(Errors.because(new KvError.FutureRevision({ revision: after, current })))
  )

/**
 * Subscribes to `Watch`, decodes its items, and emits the elements that `onItem` returns for each.
 * `makeRequest` is called for the first subscription, and again for each later one.
 */
const subscribe = <A, R extends KvError.Compacted = never>(
  machine: Machine,
  makeRequest: () => WatchCodec.WatchRequest,
  onItem: (item: WatchCodec.Item) => Effect.Effect<ReadonlyArray<A>, KvError.KvError<R>>
): Stream.Stream<A, KvError.KvError<KvError.ReadReason | R>> => {
  /**
   * The changes of a large revision arrive in parts. The decoder returns `undefined` until it has them all.
   */
  let decode = WatchCodec.decoder()
  const beginSubscription = () => {
    // Drop the parts of an incomplete revision, because the next node sends that revision from its beginning.
    decode = WatchCodec.decoder()
    return makeRequest()
  }
  // With `isMiss`, a remote client tries the other nodes before it accepts a `Compacted`, since their change
  // histories may reach further back.
  return machine.Watch(beginSubscription, { isMiss: WatchCodec.isCompacted }).pipe(
    Stream.mapError(Errors.ofRead),
    Stream.mapEffect((bytes) => {
      const item = decode(bytes)
      return item === undefined ? emitNothing : onItem(item)
    }),
    Stream.flattenIterable
  )
}

const emitNothing = Effect.succeed([])

/** Emits an item of changes, unless it only reports progress and the consumer has not asked for that. */
const emitChanges = (item: Changes, wantsProgress: boolean): Effect.Effect<ReadonlyArray<Changes>> =>
  Effect.succeed(wantsProgress || item.changes.length > 0 ? [item] : [])

/**
 * Fails with `Compacted`. If the item is not itself a `Compacted`, the node has started over, and the item's
 * revision is the oldest that we know it to have.
 */
const failCompacted = (item: WatchCodec.Item): Effect.Effect<never, KvError.KvError<KvError.Compacted>> => {
  const oldest = item._tag === "Compacted" ? item.oldest : item.revision
  return Effect.fail(Errors.because(new KvError.Compacted({ oldest })))
}
