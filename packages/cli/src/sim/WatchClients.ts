/**
 * The watchers of `KvWorkload`, which test that watches of the key-value store survive faults and moves
 * between nodes. Each run has two: one uses `Kv.watch`, and the other `Kv.follow`. Each watches a random
 * range of keys, keeps moving to a random node, and records what it receives.
 *
 * A watch resumes from the node's _change history_, which holds the recent changes. If that no longer reaches
 * back far enough, `Kv.watch` fails with `Compacted`, and `Kv.follow` sends a `Reset` with all entries of the
 * range. A _revision_ is the log index of a write.
 *
 * At the end of the run, the recordings are compared with the changes that a replay of the log produces. Each
 * watcher must have received every change once and in order, except where it was told that changes are
 * missing. Otherwise the run fails.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Context from "effect/Context"
import * as Layer from "effect/Layer"
import { type Change, type Changes, type Entry, Kv, type Reset } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import type * as RaftTest from "@effect-raft/testing/RaftTest"

/**
 * The size of each node's change history. It is so small that a watcher often can't resume where it left off.
 */
export const historyBytes = 2048

/**
 * Something that a watcher has received. `Compacted` records that `Kv.watch` failed because changes are
 * missing. Its `revision` is the oldest one that the node still had, after which the watcher has continued.
 */
type Event = Changes | Reset | { readonly _tag: "Compacted"; readonly revision: number }

/** A range of keys, in two forms, so that the check does not rely on the store's own code for ranges. */
interface Range {
  /** The range as the store takes it. */
  readonly keys: Parameters<Kv["Service"]["watch"]>[0]
  /** Whether a key is in the range. */
  readonly has: (key: string) => boolean
}

interface Watcher {
  readonly range: Range
  /** What the watcher has received so far. It grows while `run` is running. */
  readonly events: ReadonlyArray<Event>
  /** Watches until it is interrupted. */
  readonly run: Effect.Effect<void>
}

/** A single key, all keys, and a range with only a lower bound. */
const ranges: ReadonlyArray<Range> = [
  { keys: "a", has: (key) => key === "a" },
  { keys: { prefix: "" }, has: () => true },
  { keys: { from: "b" }, has: (key) => key >= "b" }
]

/** The shortest and the longest time for which a watcher stays at one node. */
const stayMillis = [1, 4000] as const

/** How long a watcher waits after its subscription has failed, for example because the node is down. */
const retryMillis = 200

/**
 * How long the watchers may take to receive the last changes, after the cluster has recovered from the
 * faults.
 */
const catchUpMillis = 20_000

/** How often the check looks whether they have received them. */
const pollMillis = 200

/** The state machine's stream `Watch`, on which `Kv.watch` and `Kv.follow` are built. */
type WatchSource = Pick<KvMachine["Service"], "Watch">

/** Starts the two watchers, and returns the check that the simulator runs at the end. */
export const start: NonNullable<RaftTest.Workload<never, never, KvMachine["Service"]>["subscribers"]> =
  Effect.fnUntraced(function* ({ at: streamsAt, rng, nodeIds }) {
    // This source subscribes at a random node, stays there for a random time or until the subscription fails,
    // and then starts over. `request` is a function, with which `Kv` says each time where it wants to resume.
    const roaming: WatchSource = {
      Watch: (request) => {
        const visitOneNode = Stream.suspend(() =>
          streamsAt(rng.oneOf(nodeIds))
            .Watch(request)
            .pipe(
              Stream.interruptWhen(Effect.sleep(rng.within(stayMillis))),
              Stream.catch(() => Stream.fromEffectDrain(Effect.sleep(retryMillis)))
            )
        )
        return Stream.forever(visitOneNode)
      }
    }
    const watchers = [
      // `Kv.watch` refuses to start after a revision that the cluster has not reached. This watcher resumes
      // only after revisions that it has received, so we can turn that test off, with an infinite current
      // revision.
      makeWatcher(yield* makeKvForWatches(roaming, Infinity), rng.oneOf(ranges)),
      // `Kv.follow` begins with a state that is at least as new as the current revision. With 0, any state
      // will do.
      makeFollowingWatcher(yield* makeKvForWatches(roaming, 0), rng.oneOf(ranges))
    ]
    for (const { run } of watchers) yield* Effect.forkScoped(run)
    return (replay) => checkWatchers(watchers, replay)
  })

/**
 * Builds a `Kv` of which only `watch` and `follow` may be used. They read from the given source. When they
 * begin, they also ask for the store's current revision. The simulator allows subscribers no queries, so the
 * answer is always `currentRevision`.
 */
const makeKvForWatches = Effect.fnUntraced(function* ({ Watch }: WatchSource, currentRevision: number) {
  // `Kv.layer` needs all methods of the state machine. A watcher calls no others, so an empty store supplies
  // them.
  const emptyStore = Context.get(yield* Layer.build(Layer.fresh(KvMachine.layerMemory)), KvMachine)
  // A query is a function with properties, such as `changes`, which the replacement must have too.
  const Revision = Object.assign(() => Effect.succeed(currentRevision), emptyStore.Revision)
  const machine = Layer.succeed(KvMachine, { ...emptyStore, Revision, Watch })
  return Context.get(yield* Layer.build(Layer.provide(Kv.layer, machine)), Kv)
})

/** The revision up to which a watcher has received events, or 0 if it has received none. */
const lastRevisionOf = (events: ReadonlyArray<Event>): number => events.at(-1)?.revision ?? 0

const record = (events: Array<Event>, event: Event): Effect.Effect<void> =>
  Effect.sync(() => {
    events.push(event)
  })

/**
 * A watcher that uses `Kv.watch`. When changes are missing, it records the gap, and starts a new watch after
 * it.
 */
const makeWatcher = (kv: Kv["Service"], range: Range): Watcher => {
  const events: Array<Event> = []
  const watchUntilGap = Effect.suspend(() =>
    kv
      .watch(range.keys, { after: lastRevisionOf(events), previous: true, progress: true })
      .pipe(Stream.runForEach((event) => record(events, event)))
  )
  const run = Effect.forever(
    Effect.catchReason(watchUntilGap, "KvError", "Compacted", ({ oldest }) =>
      record(events, { _tag: "Compacted", revision: oldest })
    )
  )
  return { range, events, run: Effect.orDie(run) }
}

/** A watcher that uses `Kv.follow`. It receives a `Reset` first and after each gap, and otherwise changes. */
const makeFollowingWatcher = (kv: Kv["Service"], range: Range): Watcher => {
  const events: Array<Event> = []
  const run = kv
    .follow(range.keys, { previous: true, progress: true })
    .pipe(Stream.runForEach((event) => record(events, event)))
  return { range, events, run: Effect.orDie(run) }
}

/**
 * All changes of a run, as a watch without any faults receives them. It tells what a watcher should have
 * received.
 */
class Model {
  private readonly allChanges: ReadonlyArray<Changes>

  constructor(allChanges: ReadonlyArray<Changes>) {
    this.allChanges = allChanges
  }

  /** The changes to the range after the revision `after`, up to and including `upTo`. */
  changesBetween(range: Range, after: number, upTo: number): ReadonlyArray<Change> {
    return this.allChanges
      .filter(({ revision }) => revision > after && revision <= upTo)
      .flatMap(({ changes }) => changes)
      .filter((change) => range.has(keyOf(change)))
  }

  /** The entries that the range has at this revision, sorted by key. */
  entriesAt(range: Range, revision: number): ReadonlyArray<Entry> {
    const entries = new Map<string, Entry>()
    for (const change of this.changesBetween(range, 0, revision)) {
      if (change._tag === "Put") entries.set(change.entry.key, change.entry)
      else entries.delete(change.key)
    }
    return Array.from(entries.values()).toSorted((one, other) => (one.key < other.key ? -1 : 1))
  }
}

const keyOf = (change: Change): string => (change._tag === "Put" ? change.entry.key : change.key)

/**
 * Builds the model by watching all keys from revision 0. The simulator provides `replay`, whose stream
 * replays the log entries that have been applied so far, and then ends.
 */
const buildModel = (replay: WatchSource): Effect.Effect<Model> =>
  makeKvForWatches(replay, 0).pipe(
    Effect.flatMap((kv) => Stream.runCollect(kv.watch({ prefix: "" }, { previous: true }))),
    Effect.map((allChanges) => new Model(allChanges)),
    Effect.scoped,
    Effect.orDie
  )

/**
 * Gives the watchers time to catch up, and then checks what they have received. Returns a description of the
 * first problem, or `undefined` if there is none.
 */
const checkWatchers = (
  watchers: ReadonlyArray<Watcher>,
  replay: WatchSource
): Effect.Effect<string | undefined> =>
  Effect.gen(function* () {
    let model = yield* buildModel(replay)
    const isBehind = ({ events, range }: Watcher) =>
      model.changesBetween(range, lastRevisionOf(events), Infinity).length > 0

    for (
      let waitedMillis = 0;
      watchers.some(isBehind) && waitedMillis < catchUpMillis;
      waitedMillis += pollMillis
    ) {
      yield* Effect.sleep(pollMillis)
      // The log can still grow, because a command may be applied after its caller has given up. An old model
      // would lack that change, and blame a watcher that has received it.
      model = yield* buildModel(replay)
    }

    for (const watcher of watchers) {
      const problem = isBehind(watcher) ? "it is missing the latest changes" : findWrongEvent(watcher, model)
      if (problem !== undefined) return `the watch of ${JSON.stringify(watcher.range.keys)}: ${problem}`
    }
    return undefined
  })

/**
 * Describes the first event of a watcher that contradicts the model, if there is one:
 *
 * - `Changes` must have a higher revision than the previous event, and exactly the changes since that event.
 * - A `Reset` must have exactly the entries of the range at its revision.
 * - `Compacted` is always accepted, and excuses the changes up to its revision.
 */
const findWrongEvent = ({ events, range }: Watcher, model: Model): string | undefined => {
  let previousRevision = 0
  for (const event of events) {
    const { _tag, revision } = event
    if (_tag === "Changes" && revision <= previousRevision)
      return `revision ${revision} came after ${previousRevision}`
    if (_tag !== "Compacted") {
      const received = toJson(_tag === "Changes" ? event.changes : event.entries)
      const expected = toJson(
        _tag === "Changes"
          ? model.changesBetween(range, previousRevision, revision)
          : model.entriesAt(range, revision)
      )
      if (received !== expected) {
        return `at revision ${revision}, after ${previousRevision}, it received ${received} instead of ${expected}`
      }
    }
    previousRevision = revision
  }
  return undefined
}

/**
 * The text by which changes and entries are compared and shown. Bytes appear as a list, such as "49,46,55".
 */
const toJson = (items: ReadonlyArray<Change | Entry>): string =>
  JSON.stringify(items, (_, value: unknown) => (value instanceof Uint8Array ? String(value) : value))
