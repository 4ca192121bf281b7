/**
 * Watchers in the simulator that watch ranges. They move from node to node, and every node has a short
 * history. Each must receive every change once and in order, or learn that some are missing.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Context from "effect/Context"
import * as Layer from "effect/Layer"
import { type Change, type Changes, type Entry, Kv, type Reset } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import type * as RaftTest from "@effect-raft/testing/RaftTest"

/** So small that it often does not reach back far enough. */
export const historyBytes = 2048

/** What a watcher has received. After `Compacted` it continues at the revision `oldest`. */
type Event = Changes | Reset | { readonly _tag: "Compacted"; readonly revision: number }

/** A range, and the same as a predicate for the model. */
interface Range {
  readonly keys: Parameters<Kv["Service"]["watch"]>[0]
  readonly has: (key: string) => boolean
}

interface Watcher {
  readonly range: Range
  readonly events: ReadonlyArray<Event>
  readonly run: Effect.Effect<void>
}

const ranges: ReadonlyArray<Range> = [
  { keys: "a", has: (key) => key === "a" },
  { keys: { prefix: "" }, has: () => true },
  { keys: { from: "b" }, has: (key) => key >= "b" }
]

/** How long a watcher stays at a node. */
const stayMillis = [1, 4000] as const
const intervalMillis = 200

/** How long the watchers may take to receive the last changes, after the recovery. */
const catchUpMillis = 20_000

type Streams = Pick<KvMachine["Service"], "Watch">

/** `Kv` for watches only. It sees the cluster at this revision. */
const kvOn = Effect.fnUntraced(function* ({ Watch }: Streams, revision: number) {
  // A watcher calls no other method, so an empty store stands in for them.
  const others = Context.get(yield* Layer.build(Layer.fresh(KvMachine.layerMemory)), KvMachine)
  const Revision = Object.assign(() => Effect.succeed(revision), others.Revision)
  const machine = Layer.succeed(KvMachine, { ...others, Revision, Watch })
  return Context.get(yield* Layer.build(Layer.provide(Kv.layer, machine)), Kv)
})

export const start: NonNullable<RaftTest.Workload<never, never, KvMachine["Service"]>["subscribers"]> =
  Effect.fnUntraced(function* ({ at, rng, nodeIds }) {
    const roaming: Streams = {
      Watch: (request) =>
        Stream.suspend(() =>
          at(rng.oneOf(nodeIds))
            .Watch(request)
            .pipe(
              Stream.interruptWhen(Effect.sleep(rng.within(stayMillis))),
              Stream.catch(() => Stream.fromEffectDrain(Effect.sleep(intervalMillis)))
            )
        ).pipe(Stream.forever)
    }
    // The watch only resumes after revisions that it has received, so none is in the future.
    const watchers = [
      watch(yield* kvOn(roaming, Infinity), rng.oneOf(ranges)),
      follow(yield* kvOn(roaming, 0), rng.oneOf(ranges))
    ]
    for (const { run } of watchers) yield* Effect.forkScoped(run)
    return (expected) => check(watchers, expected)
  })

/** Receives changes, and continues after a gap. */
const watch = (kv: Kv["Service"], range: Range): Watcher => {
  const events: Array<Event> = []
  const once = Effect.suspend(() =>
    kv
      .watch(range.keys, {
        after: events.at(-1)?.revision ?? 0,
        previous: true,
        progress: true
      })
      .pipe(Stream.runForEach((event) => Effect.sync(() => void events.push(event))))
  )
  const run = Effect.forever(
    Effect.catchReason(once, "KvError", "Compacted", ({ oldest }) =>
      Effect.sync(() => void events.push({ _tag: "Compacted", revision: oldest }))
    )
  )
  return { range, events, run: Effect.orDie(run) }
}

/** Receives all entries, and then changes. */
const follow = (kv: Kv["Service"], range: Range): Watcher => {
  const events: Array<Event> = []
  const run = kv
    .follow(range.keys, { previous: true, progress: true })
    .pipe(Stream.runForEach((event) => Effect.sync(() => void events.push(event))))
  return { range, events, run: Effect.orDie(run) }
}

/** All changes, as a watch without faults receives them. */
class Expected {
  private readonly all: ReadonlyArray<Changes>

  constructor(all: ReadonlyArray<Changes>) {
    this.all = all
  }

  changes(range: Range, after: number, to: number): ReadonlyArray<Change> {
    return this.all
      .filter(({ revision }) => revision > after && revision <= to)
      .flatMap(({ changes }) => changes)
      .filter((change) => range.has(keyOf(change)))
  }

  entries(range: Range, revision: number): ReadonlyArray<Entry> {
    const entries = new Map<string, Entry>()
    for (const change of this.changes(range, 0, revision))
      if (change._tag === "Put") entries.set(change.entry.key, change.entry)
      else entries.delete(change.key)
    return Array.from(entries.values()).toSorted((one, other) => (one.key < other.key ? -1 : 1))
  }
}

const keyOf = (change: Change): string => (change._tag === "Put" ? change.entry.key : change.key)

const modelOf = (expected: Streams): Effect.Effect<Expected> =>
  kvOn(expected, 0).pipe(
    Effect.flatMap((kv) => Stream.runCollect(kv.watch({ prefix: "" }, { previous: true }))),
    Effect.map((all) => new Expected(all)),
    Effect.scoped,
    Effect.orDie
  )

const check = (watchers: ReadonlyArray<Watcher>, expected: Streams): Effect.Effect<string | undefined> =>
  Effect.gen(function* () {
    const isBehind = ({ events, range }: Watcher) =>
      model.changes(range, events.at(-1)?.revision ?? 0, Infinity).length > 0
    let model = yield* modelOf(expected)
    for (let waited = 0; watchers.some(isBehind) && waited < catchUpMillis; waited += intervalMillis) {
      yield* Effect.sleep(intervalMillis)
      // A command whose caller waits no longer may still be applied.
      model = yield* modelOf(expected)
    }
    for (const watcher of watchers) {
      const problem = isBehind(watcher) ? "it is missing the latest changes" : checkWatcher(watcher, model)
      if (problem !== undefined) return `the watch of ${JSON.stringify(watcher.range.keys)}: ${problem}`
    }
    return undefined
  })

const checkWatcher = ({ events, range }: Watcher, model: Expected): string | undefined => {
  let last = 0
  for (const event of events) {
    const { _tag, revision } = event
    if (_tag === "Changes" && revision <= last) return `revision ${revision} came after ${last}`
    if (_tag !== "Compacted") {
      const received = _tag === "Changes" ? event.changes : event.entries
      const due = _tag === "Changes" ? model.changes(range, last, revision) : model.entries(range, revision)
      if (describe(received) !== describe(due))
        return `at revision ${revision}, after ${last}, it received ${describe(received)} instead of ${describe(due)}`
    }
    last = revision
  }
  return undefined
}

const describe = (items: ReadonlyArray<Change | Entry>): string =>
  JSON.stringify(items, (_, value: unknown) => (value instanceof Uint8Array ? String(value) : value))
