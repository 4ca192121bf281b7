/**
 * Measures what live queries cost a cluster of effect-raft, for `scenarios/Postgres.ts`. PostgreSQL takes no
 * part. There are three cases:
 *
 * - {@link measureWrites}: a steady rate of writes, while many live queries read the written table.
 * - {@link measureFanOut}: one write that reaches many subscribers of the same query.
 * - {@link makeReconnect}: many subscribers that all connect again at once.
 *
 * The live query is always `Notes`, which returns the notes of one _owner_. The write is always the command
 * `Edit`, which sets the _version_ of an owner's first note. Each edit has a higher version than the ones
 * before it, so the version in an answer tells which edits that answer includes.
 *
 * If an answer never arrives, the measurement fails with `BenchFailed` (see `Waiting.ts`).
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Cluster from "../cluster/Cluster.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed } from "../Scenario.ts"
import { percentile } from "../Statistics.ts"
import { randomBelow, type Target } from "./Operations.ts"
import * as Stack from "./Stack.ts"
import * as Subscribers from "./Subscribers.ts"
import * as Waiting from "../Waiting.ts"

/** The target for the median latency of a write with live queries, divided by the median without any. */
export const target: Target = { atMost: 2, aim: 1.2 }

const writesPerSecond = 200

/** One in this many writes changes the answer of a live query. */
const writesPerChangedAnswer = 10

/** It is shared by all rounds and cases, because the notes keep their versions from one to the next. */
let lastVersion = 0

const nextVersion = (): number => {
  lastVersion++
  return lastVersion
}

interface SentEdit {
  readonly owner: number
  readonly version: number
  readonly sentMillis: number
}

/**
 * Measures one round of writes while `count` subscribers are connected. They are spread over the nodes, and
 * subscriber number `n` watches owner `n`, so no two have the same query. All writes go to the table that the
 * queries read, but most of them edit an owner whom nobody watches.
 *
 * An _event_ is the arrival of an answer that includes an edit. Its delay counts from sending that edit.
 */
export const measureWrites = Effect.fnUntraced(function* (
  stack: Stack.Stack,
  count: number,
  seconds: number
) {
  const { watchedOwners } = stack.sizes
  /** The latency of each acknowledged write, in milliseconds. */
  const latencies: Array<number> = []
  const eventDelays: Array<number> = []
  /** The edits of watched owners whose event has not arrived yet. */
  const unseenEdits = new Set<SentEdit>()

  /** One answer can include several edits, and is then the event of each. */
  const recordEvents = (owner: number, answerVersion: number) => {
    for (const edit of unseenEdits) {
      if (edit.owner !== owner || edit.version > answerVersion) continue
      eventDelays.push(performance.now() - edit.sentMillis)
      unseenEdits.delete(edit)
    }
  }

  const write = Effect.fnUntraced(function* (turn: number) {
    const isWatched = count > 0 && turn % writesPerChangedAnswer === 0
    // The table has twice `watchedOwners` owners, and nobody subscribes to the upper half.
    const owner = isWatched ? randomBelow(count) : watchedOwners + randomBelow(watchedOwners)
    const edit = { owner, version: nextVersion(), sentMillis: performance.now() }
    // The event may arrive before the reply, so expect it before sending.
    if (isWatched) unseenEdits.add(edit)
    const call = Stack.appForTurn(stack, turn).call("/bench/Edit", { owner, version: edit.version })
    if (yield* Effect.isSuccess(call)) latencies.push(performance.now() - edit.sentMillis)
    else unseenEdits.delete(edit)
  })

  const awaitEvents = Waiting.until(
    "an event for each acknowledged write",
    Effect.sync(() => unseenEdits.size === 0)
  )

  // Connect the subscribers, and measure the memory that they take in the nodes.
  yield* awaitIdle(stack)
  const heapBefore = yield* Stack.sumProbes(stack, "heapBytes")
  const sockets = yield* Subscribers.make
  yield* sockets.open(
    Array.from({ length: count }, (_, owner) => ({
      app: Stack.appForTurn(stack, owner),
      owner,
      onVersion: (version: number) => recordEvents(owner, version)
    }))
  )
  const addedHeapBytes = (yield* Stack.sumProbes(stack, "heapBytes")) - heapBefore
  yield* awaitIdle(stack)

  // Warm up. The probe `heapBytes` has forced a garbage collection, after which the first writes are slower.
  yield* writeAtFixedRate(seconds / 3, write)
  yield* awaitEvents
  latencies.length = 0
  eventDelays.length = 0

  // Measure the writes.
  const termBefore = yield* readTerm(stack)
  const cpuMicrosBefore = readCpuMicros(stack)
  const sent = yield* writeAtFixedRate(seconds, write)
  yield* awaitEvents
  const acknowledged = latencies.length
  if (acknowledged === 0)
    return yield* new BenchFailed({ message: `Each write beside ${count} live queries has failed` })
  return {
    serverCpuMicrosPerOp: (readCpuMicros(stack) - cpuMicrosBefore) / acknowledged,
    p50Millis: percentile(latencies, 50),
    p99Millis: percentile(latencies, 99),
    ...(eventDelays.length > 0 && {
      eventP50Millis: percentile(eventDelays, 50),
      eventP99Millis: percentile(eventDelays, 99)
    }),
    ...(count > 0 && { kilobytesPerSubscription: addedHeapBytes / count / 1000 }),
    elections: (yield* readTerm(stack)) - termBefore,
    failed: sent - acknowledged + sockets.countFailures()
  }
}, Effect.scoped)

/**
 * Measures how long one write takes to reach `count` subscribers, who all have the same query and are all
 * connected to the leader.
 */
export const measureFanOut = Effect.fnUntraced(function* (stack: Stack.Stack, count: number) {
  yield* awaitIdle(stack)
  const leader = yield* findLeader(stack)
  const edit = { owner: 0, version: nextVersion() }
  /** When each subscriber has received the edit, by the subscriber's number. */
  const arrivalMillis = new Map<number, number>()
  const sockets = yield* Subscribers.make
  yield* sockets.open(
    Arr.makeBy(count, (subscriber) => ({
      app: leader,
      owner: edit.owner,
      onVersion: (version: number) => {
        if (version === edit.version) arrivalMillis.set(subscriber, performance.now())
      }
    }))
  )

  const readLeaderFigures = yield* watchLeader(stack, leader)
  const sentMillis = performance.now()
  yield* leader.call("/bench/Edit", edit)
  yield* Waiting.until(
    "an event at each subscriber",
    Effect.sync(() => arrivalMillis.size === count)
  )
  return {
    allAnsweredMillis: Math.max(...arrivalMillis.values()) - sentMillis,
    ...(yield* readLeaderFigures),
    failed: sockets.countFailures()
  }
}, Effect.scoped)

/**
 * Returns an effect that measures one round, and can be run repeatedly. In a round, `count` sockets to the
 * leader close, and all connect again at once. Each has a different live query. The sockets stay open between
 * the rounds, until the scope ends.
 */
export const makeReconnect = Effect.fnUntraced(function* (stack: Stack.Stack, count: number) {
  const sockets = yield* Subscribers.make
  /** The node that has the open sockets, or `undefined` before the first round. */
  let connectedTo: Stack.App | undefined

  const reconnect = (app: Stack.App, concurrency?: number) => {
    const subscribers = Arr.makeBy(count, (owner) => ({ app, owner }))
    return Effect.andThen(sockets.closeAll, sockets.open(subscribers, concurrency))
  }

  const round = Effect.gen(function* () {
    // First move the sockets to the leader, unless they are there already. That load can itself cause an
    // election, so look for the leader again afterwards.
    let leader = yield* findLeader(stack)
    while (leader !== connectedTo) {
      yield* reconnect(leader)
      connectedTo = leader
      leader = yield* findLeader(stack)
    }

    const readLeaderFigures = yield* watchLeader(stack, leader)
    const failuresBefore = sockets.countFailures()
    const startMillis = performance.now()
    // With a concurrency of `count`, all sockets connect at once.
    yield* reconnect(leader, count)
    return {
      allAnsweredMillis: performance.now() - startMillis,
      ...(yield* readLeaderFigures),
      retries: sockets.countFailures() - failuresBefore
    }
  })
  return Waiting.limit(`${count} sockets to reconnect to the leader`, round)
})

/**
 * Starts `writesPerSecond` writes each second, whether or not the earlier ones are answered. Then it waits
 * until all have ended, and returns their number.
 */
const writeAtFixedRate = Effect.fnUntraced(function* (
  seconds: number,
  write: (turn: number) => Effect.Effect<void>
) {
  const startMillis = performance.now()
  const writes: Array<Fiber.Fiber<void>> = []
  for (let turn = 0; turn < seconds * writesPerSecond; turn++) {
    const dueMillis = startMillis + (turn * 1000) / writesPerSecond
    const waitMillis = dueMillis - performance.now()
    if (waitMillis > 0) yield* Effect.sleep(waitMillis)
    writes.push(yield* Effect.forkChild(write(turn)))
  }
  yield* Waiting.limit("the last writes", Fiber.joinAll(writes))
  return writes.length
})

/** The CPU time that all nodes together have used since they started. */
const readCpuMicros = (stack: Stack.Stack) => ProcessUsage.ofAll(stack.pids()).cpuMicros

/**
 * Waits until the nodes are idle. Otherwise a measurement would include their work on the sockets that were
 * opened or closed just before it.
 */
const awaitIdle = (stack: Stack.Stack) => Waiting.untilIdle(stack.pids())

const findLeader = (stack: Stack.Stack) =>
  Cluster.findLeader(stack.apps, (app) => Effect.map(Effect.orDie(Stack.probe(app, "isLeader")), Boolean))

/**
 * Waits until any election that is under way has ended, and returns the highest term of the nodes. The figure
 * `elections` is the difference between two such terms.
 */
const readTerm = Effect.fnUntraced(function* (stack: Stack.Stack) {
  yield* Stack.awaitReady(stack)
  const terms = yield* Effect.forEach(stack.apps, (app) => Stack.probe(app, "term"))
  return Math.max(...terms)
})

/**
 * Waits until the nodes are idle. Returns an effect that reports what has happened since then: the longest
 * block of the leader's event loop, and the number of elections.
 */
const watchLeader = Effect.fnUntraced(function* (stack: Stack.Stack, leader: Stack.App) {
  yield* awaitIdle(stack)
  const termBefore = yield* readTerm(stack)
  // Reading this probe resets it, so that earlier blocks don't count.
  yield* Stack.probe(leader, "blockCpuMillis")
  return Effect.all({
    blockCpuMillis: Stack.probe(leader, "blockCpuMillis"),
    elections: Effect.map(readTerm(stack), (term) => term - termBefore)
  })
})
