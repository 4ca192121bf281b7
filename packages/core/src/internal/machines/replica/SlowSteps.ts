/**
 * Warns when a handler of the state machine, or a step of a snapshot, restore or digest, blocks the event
 * loop for a fifth of the election timeout. No heartbeat is sent or received meanwhile, so longer blocks
 * cause elections.
 */
import * as Effect from "effect/Effect"
import * as CallerLoad from "../model/CallerLoad.ts"
import { lastCaller, lastHandler, type Subscribe } from "../model/Handler.ts"
import * as Sender from "../model/Sender.ts"
import * as Problems from "../../util/Problems.ts"
import type { Restoration } from "../../raft/model/Snapshot.ts"
import { type Machine, intercept } from "../definition/Machine.ts"

const lessWork = "do less work in it"
const fewerColdRows =
  "it was reading rows from the disk, so let it read fewer of them, give the node enough memory for its database"

/**
 * The library chooses the size of a step of a snapshot, restore or digest, but cannot divide some values of a
 * state in memory.
 */
const moreCpuTime = "give the process more CPU time"
const smallerValues = `${moreCpuTime}, look in the state for a very large Record (use a HashMap) or Schema.Json value`

/**
 * Runs `step`. The warning has the name of the handler that it has called, or else `name`, and advises
 * `cure`.
 */
type Timer = <A>(name: string, step: () => A, cure?: string) => A

export type SlowSteps = ReturnType<typeof make>

export const make = (
  electionTimeoutMillis: number,
  nowMillis: () => number,
  runFork: (effect: Effect.Effect<void>) => unknown
) => {
  const report = Problems.makeReporter()
  const blame = (name: string, millis: number, cure: string): void => {
    const text =
      `${name} blocked the event loop for ${Math.round(millis)} ms. Stalls close to the election timeout ` +
      `(${electionTimeoutMillis} ms) cause elections: ${cure}, or raise electionTimeout`
    const caller = lastCaller()
    const warning = Effect.annotateLogs(
      report({ topic: name, text, millis, mustRecur: millis < electionTimeoutMillis }),
      caller === undefined ? {} : { caller: Sender.describe(caller) }
    )
    runFork(Problems.unlessStarved(millis, electionTimeoutMillis / 5, warning))
  }
  /** The end of the last slow step. A step that contains it is not blamed for that time again. */
  let blamedUntilMillis = -Infinity
  /** Like `time`, for a step that has run, and whose caller reads the clock anyway. */
  const check = (name: string, beganMillis: number, endMillis: number, cure = lessWork): void => {
    const millis = endMillis - Math.max(beganMillis, blamedUntilMillis)
    const caller = CallerLoad.isMeasuring() ? lastCaller() : undefined
    if (caller !== undefined) CallerLoad.charge(caller, millis)
    if (5 * millis >= electionTimeoutMillis) {
      blamedUntilMillis = endMillis
      blame(
        lastHandler.name === undefined ? name : `${lastHandler.machine}: ${lastHandler.name}`,
        millis,
        2 * lastHandler.diskMillis >= millis ? fewerColdRows : cure
      )
    }
    lastHandler.name = undefined
    lastHandler.diskMillis = 0
  }
  const time: Timer = (name, step, cure) => {
    const { diskMillis, meta, name: outer } = lastHandler
    lastHandler.name = undefined
    lastHandler.diskMillis = 0
    const beganMillis = nowMillis()
    try {
      return step()
    } finally {
      check(name, beganMillis, nowMillis(), cure)
      lastHandler.name = outer
      lastHandler.meta = meta
      lastHandler.diskMillis = diskMillis
    }
  }
  return { time, check }
}

/** Times the migrations, snapshots and digests of a machine's replicas. The applier times the commands. */
export const timed = (machine: Machine, timeAny: Timer): Machine => {
  const cure = machine.isDatabase ? moreCpuTime : smallerValues
  const time: Timer = (name, step) => timeAny(`${machine.name}: ${name}`, step, cure)
  return intercept(machine, ({ digest, restore, snapshot, upgrade }) => ({
    upgrade: (to, clock) =>
      timeAny(`${machine.name}: the upgrade to version ${to}`, () => upgrade(to, clock)),
    snapshot: () => timedChunks(time("a snapshot step", snapshot), time),
    restore: (origin) => timedRestoration(restore(origin), time),
    digest: () => {
      const steps = time("a digest step", digest)
      return () => time("a digest step", steps)
    }
  }))
}

/** Times the opening of a replica's subscriptions, and each of their items. */
export const timedSubscribe =
  (machine: Machine, subscribe: Subscribe, time: Timer): Subscribe =>
  (request, onReady, maxItemBytes) => {
    const opened = time(`${machine.name}: a stream`, () => subscribe(request, onReady, maxItemBytes))
    const step = `${machine.name}: an item of a stream`
    return { ...opened, next: () => time(step, opened.next) }
  }

const timedChunks = (chunks: Iterable<Uint8Array>, time: Timer): Iterable<Uint8Array> => ({
  [Symbol.iterator]: () => {
    const iterator = chunks[Symbol.iterator]()
    return {
      next: () => time("a snapshot step", () => iterator.next()),
      return: () => iterator.return?.() ?? { done: true, value: undefined }
    }
  }
})

const timedRestoration = (restoration: Restoration, time: Timer): Restoration => ({
  add: (chunk) => time("a restore step", () => restoration.add(chunk)),
  step: () => time("a restore step", () => restoration.step?.() ?? false),
  finish: () => time("a restore step", () => restoration.finish())
})
