/**
 * Measures one round of each case of `Workflows.ts`, on one side. `WorkflowRoutes.ts` defines the workflows:
 * sequences, waiters, sleepers and parents.
 *
 * A fast answer is worthless if it is wrong, so a wrong result ends the benchmark. A call that fails is
 * repeated, as an application would repeat it. The time of all attempts counts, and the tables list the
 * failures.
 */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed, type Figures } from "../Scenario.ts"
import * as Statistics from "../Statistics.ts"
import * as Waiting from "../Waiting.ts"
import * as Stack from "./Stack.ts"
import type { OperationName, Payload } from "./WorkflowRoutes.ts"

/** All servers of one of the two systems. */
export interface Side {
  readonly subject: string
  readonly apps: ReadonlyArray<Stack.App>
  /** The ids of all processes whose CPU time counts for this side. */
  readonly pids: () => ReadonlyArray<number>
  /** The Raft term, or 0 if this side has none. */
  readonly term: Effect.Effect<number, BenchFailed>
  /** How many calls have failed since the servers started. */
  failedCalls: number
}

export const stepsPerSequence = 3

/** Runs `count` sequences, `callers` at a time. Each caller waits for a result before it calls again. */
export const measureSequences = Effect.fnUntraced(function* (side: Side, count: number, callers: number) {
  const timeSequence = Effect.fnUntraced(function* (payload: Payload, turn: number) {
    const sentMillis = performance.now()
    yield* runAndCheckSum(side, turn, "runSequence", payload)
    return performance.now() - sentMillis
  })
  const payloads = makePayloads(count, stepsPerSequence)

  const cpuMillisBefore = readCpuMillis(side)
  const startMillis = performance.now()
  const latencies = yield* Effect.forEach(payloads, timeSequence, { concurrency: callers })
  const elapsedMillis = performance.now() - startMillis
  const cpuMillis = (yield* readCpuMillisWhenIdle(side)) - cpuMillisBefore
  return {
    perSecond: (1000 * count) / elapsedMillis,
    p50Millis: Statistics.median(latencies),
    cpuMillisPerWorkflow: cpuMillis / count
  }
})

/**
 * Starts `count` waiters, which take `steps` steps each, and then signals one at a time. Measures the time
 * from a signal to the next step.
 */
export const measureSignals = Effect.fnUntraced(function* (side: Side, count: number, steps: number) {
  const waiters = makePayloads(count, steps)
  yield* startUntilPaused(side, "startWaiter", waiters)
  for (const waiter of waiters) {
    yield* Waiting.untilIdle(side.pids())
    // DBOS runs a waiter in the app that started it. The waiters were started at all apps in turn, so some
    // signals reach their waiter's own app, and the others must cross to another process.
    yield* call(side, 0, "signalWaiter", waiter)
  }
  yield* Waiting.untilIdle(side.pids())

  const delays: Array<number> = []
  for (const [turn, waiter] of waiters.entries()) {
    const delayMillis = yield* call(side, turn, "runWaiter", waiter)
    if (typeof delayMillis !== "number" || delayMillis <= 0) {
      return yield* toWrongResult(side, "runWaiter", delayMillis, "a positive number")
    }
    delays.push(delayMillis)
  }
  return { p50Millis: Statistics.median(delays) }
})

/** Runs one parent, and measures the CPU time of all servers until it has ended. */
export const measureParent = Effect.fnUntraced(function* (side: Side, children: number) {
  const cpuMillisBefore = readCpuMillis(side)
  yield* runAndCheckSum(side, 0, "runParent", makePayload(children))
  return { cpuMillis: (yield* readCpuMillisWhenIdle(side)) - cpuMillisBefore }
})

/** Starts `count` sleepers of one step each, and waits until they sleep. */
export const addSleepers = (side: Side, count: number) =>
  startUntilPaused(side, "startSleeper", makePayloads(count, 1))

/** Waits until each app has run a workflow. */
export const awaitReady = Effect.fnUntraced(function* (side: Side) {
  for (const app of side.apps) {
    const runWorkflow = app.call("/bench/runSequence", makePayload(1))
    yield* Waiting.until(`a workflow at ${app.id}`, Effect.isSuccess(runWorkflow))
  }
})

/** Adds to the figures of a round how many calls have failed in it, and how many elections it has had. */
export const withIncidents = Effect.fnUntraced(function* (
  side: Side,
  round: Effect.Effect<Figures, BenchFailed>
) {
  const failedBefore = side.failedCalls
  const termBefore = yield* side.term
  const figures = yield* round
  return { ...figures, failed: side.failedCalls - failedBefore, elections: (yield* side.term) - termBefore }
})

const makePayload = (count: number): Payload => ({ id: crypto.randomUUID(), count })

const makePayloads = (workflows: number, steps: number) => Array.makeBy(workflows, () => makePayload(steps))

const retries = { times: 5, schedule: Schedule.exponential("100 millis") }

/** Calls the app whose turn it is. A retry has the same payload, so it can't start a second workflow. */
const call = (side: Side, turn: number, operation: OperationName, payload: Payload) => {
  const countFailure = Effect.sync(() => {
    side.failedCalls++
  })
  const attempt = Effect.tapError(
    Stack.appForTurn(side, turn).call(`/bench/${operation}`, payload),
    () => countFailure
  )
  return Waiting.limit(`${operation} of ${side.subject}`, Effect.retry(attempt, retries))
}

/** Runs a sequence or a parent. Fails unless its result is the sum of the numbers from 1 to `count`. */
const runAndCheckSum = Effect.fnUntraced(function* (
  side: Side,
  turn: number,
  operation: "runSequence" | "runParent",
  payload: Payload
) {
  const result = yield* call(side, turn, operation, payload)
  const sum = (payload.count * (payload.count + 1)) / 2
  if (result !== sum) return yield* toWrongResult(side, operation, result, `${sum}`)
})

const toWrongResult = (side: Side, operation: OperationName, result: unknown, expected: string) =>
  new BenchFailed({
    message: `${side.subject} has answered ${operation} with ${JSON.stringify(result)}; expected ${expected}`
  })

/** How many workflows `startUntilPaused` starts at once. Thousands would overload the servers. */
const startsPerBatch = 60

/** Starts waiters or sleepers, and waits until all of them have taken their first steps. */
const startUntilPaused = Effect.fnUntraced(function* (
  side: Side,
  operation: "startWaiter" | "startSleeper",
  payloads: ReadonlyArray<Payload>
) {
  const countPaused = Stack.sumProbes(side, "paused")
  for (const batch of Array.chunksOf(payloads, startsPerBatch)) {
    const expected = (yield* countPaused) + batch.length
    yield* Effect.forEach(batch, (payload, turn) => call(side, turn, operation, payload), {
      concurrency: "unbounded"
    })
    yield* Waiting.until(
      `the workflows of ${side.subject} to pause`,
      Effect.map(countPaused, (paused) => paused >= expected)
    )
  }
})

const readCpuMillis = (side: Side): number => ProcessUsage.ofAll(side.pids()).cpuMicros / 1000

/** After the last answer, standbys and followers may still be doing their share of the work. */
const readCpuMillisWhenIdle = (side: Side) =>
  Effect.map(Waiting.untilIdle(side.pids()), () => readCpuMillis(side))
