/** What live queries cost our side: beside writes, when one write reaches many, and when all reconnect. */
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
import * as Waiting from "./Waiting.ts"

const writesPerSecond = 200

/** For the p50 of a write with live queries, divided by that without. */
export const target: Target = { atMost: 2, aim: 1.2 }

/** Each edit writes a higher version, by which a subscriber recognizes it. */
let lastVersion = 0

/**
 * Waits until the servers use less than a third of a core, so that no case pays for the sockets of the one
 * before.
 */
const awaitIdle = (stack: Stack.Stack) =>
  Waiting.until(
    "the nodes to become idle",
    Effect.gen(function* () {
      const before = ProcessUsage.ofAll(stack.pids())
      yield* Effect.sleep(150)
      return ProcessUsage.ofAll(stack.pids()).cpuMicros - before.cpuMicros < 50_000
    })
  )

const findLeader = (stack: Stack.Stack) =>
  Cluster.findLeader(stack.apps, (app) => Effect.map(Effect.orDie(Stack.probe(app, "isLeader")), Boolean))

/** The highest term, once an election that is under way has ended. */
const readTerm = Effect.fnUntraced(function* (stack: Stack.Stack) {
  yield* Stack.awaitReady(stack)
  return Math.max(...(yield* Effect.forEach(stack.apps, (app) => Stack.probe(app, "term"))))
})

/** Returns an effect that reports the elections and the leader's longest event-loop block from now on. */
const watchLeader = Effect.fnUntraced(function* (stack: Stack.Stack, leader: Stack.App) {
  yield* awaitIdle(stack)
  const termBefore = yield* readTerm(stack)
  yield* Stack.probe(leader, "blockCpuMillis")
  return Effect.all({
    blockCpuMillis: Stack.probe(leader, "blockCpuMillis"),
    elections: Effect.map(readTerm(stack), (term) => term - termBefore)
  })
})

/** An event's delay is the time from sending a write until a subscriber has an answer that includes it. */
const summarizeDelays = (delays: ReadonlyArray<number>) =>
  delays.length === 0
    ? undefined
    : { eventP50Millis: percentile(delays, 50), eventP99Millis: percentile(delays, 99) }

/** Starts writes at a fixed rate, whether or not earlier ones are answered. Returns their number. */
const pace = Effect.fnUntraced(function* (seconds: number, write: (turn: number) => Effect.Effect<void>) {
  const startMillis = performance.now()
  const writes: Array<Fiber.Fiber<void>> = []
  for (let turn = 0; turn < seconds * writesPerSecond; turn++) {
    const earlyMillis = startMillis + (turn * 1000) / writesPerSecond - performance.now()
    if (earlyMillis > 0) yield* Effect.sleep(earlyMillis)
    writes.push(yield* Effect.forkChild(write(turn)))
  }
  yield* Waiting.limit("the last writes", Fiber.joinAll(writes))
  return writes.length
})

/**
 * Writes beside `count` distinct live queries that are spread over the nodes. All writes go to the table that
 * they read, and each tenth changes the answer of one.
 */
export const measureWrites = Effect.fnUntraced(function* (
  stack: Stack.Stack,
  count: number,
  seconds: number
) {
  const { watchedOwners } = stack.sizes
  const latencies: Array<number> = []
  const delays: Array<number> = []
  const unseen = new Set<{ readonly owner: number; readonly version: number; readonly sentMillis: number }>()
  const noteAnswer = (owner: number) => (version: number) => {
    for (const edit of unseen) {
      if (edit.owner !== owner || edit.version > version) continue
      delays.push(performance.now() - edit.sentMillis)
      unseen.delete(edit)
    }
  }
  const write = Effect.fnUntraced(function* (turn: number) {
    const isWatched = count > 0 && turn % 10 === 0
    const owner = isWatched ? randomBelow(count) : watchedOwners + randomBelow(watchedOwners)
    const edit = { owner, version: ++lastVersion, sentMillis: performance.now() }
    if (isWatched) unseen.add(edit)
    const call = Stack.appOf(stack, turn).call("/bench/Edit", { owner, version: edit.version })
    if (yield* Effect.isSuccess(call)) latencies.push(performance.now() - edit.sentMillis)
    else unseen.delete(edit)
  })

  const awaitEvents = Waiting.until(
    "an event for each acknowledged write",
    Effect.sync(() => unseen.size === 0)
  )

  yield* awaitIdle(stack)
  const heapBefore = yield* Stack.probeAll(stack, "heapBytes")
  const sockets = yield* Subscribers.make
  yield* sockets.open(
    Array.from({ length: count }, (_, owner) => ({
      app: Stack.appOf(stack, owner),
      owner,
      onVersion: noteAnswer(owner)
    }))
  )
  const heapBytes = (yield* Stack.probeAll(stack, "heapBytes")) - heapBefore
  yield* awaitIdle(stack)

  // The first writes after the garbage collection of `heapBytes` are slower, and do not count.
  yield* pace(seconds / 3, write)
  yield* awaitEvents
  latencies.length = 0
  delays.length = 0

  const termBefore = yield* readTerm(stack)
  const before = ProcessUsage.ofAll(stack.pids())
  const sent = yield* pace(seconds, write)
  yield* awaitEvents
  if (latencies.length === 0)
    return yield* new BenchFailed({ message: `Each write beside ${count} live queries has failed` })
  return {
    serverCpuMicrosPerOp: (ProcessUsage.ofAll(stack.pids()).cpuMicros - before.cpuMicros) / latencies.length,
    p50Millis: percentile(latencies, 50),
    p99Millis: percentile(latencies, 99),
    ...summarizeDelays(delays),
    ...(count > 0 && { kilobytesPerSubscription: heapBytes / count / 1000 }),
    elections: (yield* readTerm(stack)) - termBefore,
    failed: sent - latencies.length + sockets.countFailures()
  }
}, Effect.scoped)

/** One write to `count` subscribers of one query at the leader. */
export const measureFanOut = Effect.fnUntraced(function* (stack: Stack.Stack, count: number) {
  yield* awaitIdle(stack)
  const app = yield* findLeader(stack)
  const edit = { owner: 0, version: ++lastVersion }
  const arrivals = new Map<number, number>()
  const noteAnswer = (subscriber: number) => (version: number) => {
    if (version === edit.version) arrivals.set(subscriber, performance.now())
  }
  const sockets = yield* Subscribers.make
  yield* sockets.open(Arr.makeBy(count, (at) => ({ app, owner: edit.owner, onVersion: noteAnswer(at) })))

  const leaderFigures = yield* watchLeader(stack, app)
  const sentMillis = performance.now()
  yield* app.call("/bench/Edit", edit)
  yield* Waiting.until(
    "an event at each subscriber",
    Effect.sync(() => arrivals.size === count)
  )
  return {
    allAnsweredMillis: Math.max(...arrivals.values()) - sentMillis,
    ...(yield* leaderFigures),
    failed: sockets.countFailures()
  }
}, Effect.scoped)

/**
 * Returns one round in which `count` sockets at the leader, with distinct live queries, close and all connect
 * again at once. The sockets stay open between rounds, until the scope ends.
 */
export const makeReconnect = Effect.fnUntraced(function* (stack: Stack.Stack, count: number) {
  const sockets = yield* Subscribers.make
  let connectedTo: Stack.App | undefined
  const reconnect = (app: Stack.App, concurrency?: number) =>
    Effect.andThen(
      sockets.closeAll,
      sockets.open(
        Arr.makeBy(count, (owner) => ({ app, owner })),
        concurrency
      )
    )
  const round = Effect.gen(function* () {
    let app = yield* findLeader(stack)
    // Opening the sockets can itself change the leader.
    while (app !== connectedTo) {
      yield* reconnect(app)
      connectedTo = app
      app = yield* findLeader(stack)
    }
    const leaderFigures = yield* watchLeader(stack, app)
    const failuresBefore = sockets.countFailures()
    const startMillis = performance.now()
    yield* reconnect(app, count)
    return {
      allAnsweredMillis: performance.now() - startMillis,
      ...(yield* leaderFigures),
      retries: sockets.countFailures() - failuresBefore
    }
  })
  return Waiting.limit(`${count} sockets to reconnect to the leader`, round)
})
