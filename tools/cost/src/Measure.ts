/**
 * Runs a case. Its callers move in lockstep: each makes one call per round, and a round ends when the nodes
 * are idle.
 */
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import { getHeapStatistics } from "node:v8"
import * as Buffers from "./Buffers.ts"
import type { Case, Connection } from "./Cases.ts"
import * as Cluster from "./Cluster.ts"
import { CostError } from "./CostError.ts"
import * as Coverage from "./Coverage.ts"
import * as Time from "./Time.ts"

/** The work of several rounds. */
export interface Window {
  readonly operations: number
  readonly functions: ReadonlyArray<Coverage.FunctionCalls>
  /** How many of the `setImmediate` tasks are the tool's own. */
  readonly ownTasks: number
  /** In V8's heap. */
  readonly allocatedBytes: number
  /** Outside the heap. Only counted for large values. */
  readonly bufferBytes: number
}

/** They open sessions, compile codecs and write every key. */
const warmUpWindows = 2
const measuredWindows = 5
/** The ticks of the event loop after a round, in which the followers finish their part of it. */
const settleTicks = 8
const timeoutMinutes = 3

/** Returns the window with the least work, because a table that grows in one window only adds work. */
export const measure = (workload: Case) =>
  Effect.gen(function* () {
    const endpoints = yield* Cluster.start(workload.startNode)
    const connections = yield* Effect.replicateEffect(workload.connect(endpoints), workload.connections)
    const runWindow = makeRunWindow(workload, connections)
    yield* Effect.replicateEffect(runWindow("warmUp"), warmUpWindows)
    const isLarge = workload.largeBytes !== undefined
    if (isLarge) yield* Buffers.count
    const countWork = isLarge ? ({ bufferBytes }: Window) => bufferBytes : countCalls
    const windows = yield* Time.whileStopped(Effect.replicateEffect(runWindow("call"), measuredWindows))
    return windows.reduce((least, window) => (countWork(window) < countWork(least) ? window : least))
  }).pipe(
    Effect.scoped,
    Effect.provideService(References.MinimumLogLevel, "Error"),
    Effect.raceFirst(Effect.andThen(Time.sleepInRealTime(timeoutMinutes * 60_000), Effect.fail(timedOut))),
    Effect.mapError(({ message }) => new CostError({ message: `${workload.name} failed: ${message}` }))
  )

const timedOut = {
  message: `it did not end in ${timeoutMinutes} minutes. Timers do not fire while calls are counted: does an operation wait for one?`
}

const countCalls = ({ functions }: Window) => functions.reduce((sum, { calls }) => sum + calls, 0)

const makeRunWindow = ({ callers, largeBytes }: Case, connections: ReadonlyArray<Connection>) => {
  const rounds = callers === 1 && largeBytes === undefined ? 100 : 10
  let sequence = 0
  // Promises drive the rounds, because the calls of Effect's combinators would be counted.
  const run = async (kind: keyof Connection): Promise<Window> => {
    const bytesBefore = readAllocatedBytes()
    const bufferBytesBefore = Buffers.readTotalBytes()
    for (let round = 0; round < rounds; round++) {
      await Promise.all(
        Array.from({ length: callers }, (_, caller) =>
          Effect.runPromise(connections[caller % connections.length]![kind](sequence++))
        )
      )
      for (let tick = 0; tick < settleTicks; tick++) await new Promise((resolve) => setImmediate(resolve))
    }
    const allocatedBytes = readAllocatedBytes() - bytesBefore
    const bufferBytes = Buffers.readTotalBytes() - bufferBytesBefore
    const functions = await Coverage.take()
    return {
      operations: rounds * callers,
      functions,
      ownTasks: rounds * settleTicks,
      allocatedBytes,
      bufferBytes
    }
  }
  return (kind: keyof Connection) =>
    Effect.tryPromise({
      // The first `take` drops the calls between two windows.
      try: () => Coverage.take().then(() => run(kind)),
      catch: (cause) => ({ message: String(cause) })
    })
}

const readAllocatedBytes = () => getHeapStatistics().total_allocated_bytes
