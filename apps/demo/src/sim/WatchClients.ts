/**
 * Programs in the simulator that watch ranges. They move from node to node, and every node has a short history. Each must receive every
 * change once and in order, or learn that some are missing.
 */
import type { CheckSubscribers, SubscribedNodes } from "@effect-raft/testing/internal/simulation/Workload"
import type { Entry } from "@effect-raft/kv/internal/store/Entry"
import * as KeyRange from "@effect-raft/kv/internal/store/KeyRange"
import type { Change, Changes, Reset } from "@effect-raft/kv/internal/Changes"
import * as WatchCodec from "@effect-raft/kv/internal/watch/WatchCodec"
import * as WatchStreams from "@effect-raft/kv/internal/WatchStreams"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"

/** So small that it often does not reach back far enough. */
export const historyBytes = 2048

/** What a program has received. After `Compacted` it continues at the revision `oldest`. */
type Event = Changes | Reset | { readonly _tag: "Compacted"; readonly revision: number }

interface Program {
  readonly range: KeyRange.KeyRange
  readonly events: ReadonlyArray<Event>
  readonly run: Effect.Effect<void>
}

const ranges: ReadonlyArray<KeyRange.KeyRange> = ["a", { prefix: "" }, { from: "b" }]

/** How long a program stays at a node. */
const stayMillis = [1, 4000] as const
const pauseMillis = 200

/** How long the programs may take to receive the last changes, after the recovery. */
const catchUpMillis = 20_000

export const start = (nodes: SubscribedNodes): Effect.Effect<CheckSubscribers, never, Scope.Scope> =>
  Effect.gen(function* () {
    const access: WatchStreams.StreamAccess = {
      revision: Effect.succeed(0),
      subscribe: (request) =>
        Stream.suspend(() =>
          nodes.subscribe(nodes.dice.oneOf(nodes.nodeIds), request()).pipe(
            Stream.interruptWhen(Effect.sleep(nodes.dice.within(stayMillis))),
            Stream.catch(() => Stream.fromEffectDrain(Effect.sleep(pauseMillis)))
          )
        ).pipe(Stream.forever)
    }
    const range = () => nodes.dice.oneOf(ranges)
    // The watch only resumes after revisions that it has received, so none is in the future.
    const programs = [
      watch({ ...access, revision: Effect.succeed(Infinity) }, range()),
      follow(access, range())
    ]
    for (const { run } of programs) yield* Effect.forkScoped(run)
    return (expected) => check(programs, expected)
  })

/** Receives changes, and continues after a gap. */
const watch = (access: WatchStreams.StreamAccess, range: KeyRange.KeyRange): Program => {
  const events: Array<Event> = []
  const once = Effect.suspend(() =>
    WatchStreams.watch(access, range, {
      after: events.at(-1)?.revision ?? 0,
      previous: true,
      progress: true
    }).pipe(Stream.runForEach((event) => Effect.sync(() => void events.push(event))))
  )
  const run = Effect.forever(
    Effect.catchReason(once, "KvError", "Compacted", ({ oldest }) =>
      Effect.sync(() => void events.push({ _tag: "Compacted", revision: oldest }))
    )
  )
  return { range, events, run: Effect.orDie(run) }
}

/** Receives all entries, and then changes. */
const follow = (access: WatchStreams.StreamAccess, range: KeyRange.KeyRange): Program => {
  const events: Array<Event> = []
  const run = WatchStreams.follow(access, range, { previous: true, progress: true }).pipe(
    Stream.runForEach((event) => Effect.sync(() => void events.push(event)))
  )
  return { range, events, run: Effect.orDie(run) }
}

/** All changes, as a watch without faults receives them. */
class Expected {
  private readonly all: ReadonlyArray<Changes>

  constructor(all: ReadonlyArray<Changes>) {
    this.all = all
  }

  changes(range: KeyRange.Bounds, after: number, to: number): ReadonlyArray<Change> {
    return this.all
      .filter(({ revision }) => revision > after && revision <= to)
      .flatMap(({ changes }) => changes)
      .filter((change) => KeyRange.contains(range, keyOf(change)))
  }

  entries(range: KeyRange.Bounds, revision: number): ReadonlyArray<Entry> {
    const entries = new Map<string, Entry>()
    for (const change of this.changes(range, 0, revision))
      if (change._tag === "Put") entries.set(change.entry.key, change.entry)
      else entries.delete(change.key)
    return Array.from(entries.values()).toSorted((one, other) => (one.key < other.key ? -1 : 1))
  }
}

const keyOf = (change: Change): string => (change._tag === "Put" ? change.entry.key : change.key)

const everything = WatchCodec.request.encode({
  range: KeyRange.from({}),
  after: 0,
  entries: "None",
  previous: true
})

const modelOf = (items: ReadonlyArray<Uint8Array>): Expected =>
  new Expected(items.map(WatchCodec.decode).filter((item) => item._tag === "Changes"))

const check = (
  programs: ReadonlyArray<Program>,
  expected: Parameters<CheckSubscribers>[0]
): Effect.Effect<string | undefined> =>
  Effect.gen(function* () {
    const isBehind = ({ events, range }: Program) =>
      model.changes(KeyRange.from(range), events.at(-1)?.revision ?? 0, Infinity).length > 0
    let model = modelOf(expected(everything))
    for (let waited = 0; programs.some(isBehind) && waited < catchUpMillis; waited += pauseMillis) {
      yield* Effect.sleep(pauseMillis)
      // A command whose caller waits no longer may still be applied.
      model = modelOf(expected(everything))
    }
    for (const program of programs) {
      const problem = isBehind(program) ? "it lacks the last changes" : problemIn(program, model)
      if (problem !== undefined) return `the watch of ${JSON.stringify(program.range)}: ${problem}`
    }
    return undefined
  })

const problemIn = ({ events, range }: Program, model: Expected): string | undefined => {
  const bounds = KeyRange.from(range)
  let last = 0
  for (const event of events) {
    const { _tag, revision } = event
    if (_tag === "Changes" && revision <= last) return `revision ${revision} came after ${last}`
    if (_tag !== "Compacted") {
      const received = _tag === "Changes" ? event.changes : event.entries
      const due = _tag === "Changes" ? model.changes(bounds, last, revision) : model.entries(bounds, revision)
      if (describe(received) !== describe(due))
        return `at revision ${revision}, after ${last}, it received ${describe(received)} instead of ${describe(due)}`
    }
    last = revision
  }
  return undefined
}

const describe = (items: ReadonlyArray<Change | Entry>): string =>
  JSON.stringify(items, (_, value: unknown) => (value instanceof Uint8Array ? String(value) : value))
