/**
 * Runs one case of `pnpm cost` (a workload of `Cases.ts`) on a new cluster, and measures its work.
 *
 * The counts must hardly vary between runs, so the callers move in lockstep:
 *
 * - In a _round_, each caller makes one operation, all at once. The round ends when all have their reply, and
 *   the nodes have had time to become idle.
 * - A _window_ is a fixed number of rounds whose work is counted together.
 *
 * A case runs some windows to warm up, and then the measured ones, during which the clocks are stopped
 * (`Time.ts`). If an operation fails or the case hangs, the result is a `CostError`.
 */
import { ServerRights } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import { getHeapStatistics } from "node:v8"
import * as Buffers from "./Buffers.ts"
import type { Case, Connection } from "./Cases.ts"
import * as Cluster from "./Cluster.ts"
import { CostError } from "./CostError.ts"
import * as Coverage from "./Coverage.ts"
import * as Time from "./Time.ts"

/** The work that the whole process did during one window. */
export interface Window {
  readonly operations: number
  readonly functions: ReadonlyArray<Coverage.FunctionCalls>
  /** How many of the `setImmediate` tasks are the tool's own. */
  readonly ownTasks: number
  /** The bytes that were allocated in V8's heap. */
  readonly allocatedBytes: number
  /**
   * The bytes of new buffers, which lie outside the heap. They are counted only in a case with large values.
   */
  readonly bufferBytes: number
}

/**
 * The warm-up does the work that happens only once: it opens sessions, compiles codecs, and writes the keys
 * that a case will read.
 */
const warmUpWindows = 2
const measuredWindows = 5
/** The ticks of the event loop after a round, in which the followers finish their part of it. */
const settleTicks = 8
const timeoutMinutes = 3

/**
 * Runs the case, and returns the measured window with the least work. An occasional event, such as a table
 * that has to grow, can only add work to a window, so the least is the most repeatable.
 */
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
    ServerRights.asBackgroundWork,
    Effect.provideService(References.MinimumLogLevel, "Error"),
    // `Effect.timeout` would not fire while the timers are stopped.
    Effect.raceFirst(Effect.andThen(Time.sleepInRealTime(timeoutMinutes * 60_000), Effect.fail(timedOut))),
    Effect.mapError(({ message }) => new CostError({ message: `${workload.name} failed: ${message}` }))
  )

const timedOut = {
  message: `it did not end in ${timeoutMinutes} minutes. Timers do not fire while calls are counted: does an operation wait for one?`
}

const countCalls = ({ functions }: Window) => functions.reduce((sum, { calls }) => sum + calls, 0)

/**
 * Runs an operation of a case with `hasRules`. The server's rights are taken only once, as by a program that
 * wraps its loop in `Caller.asServer`.
 */
const runAsServer = Effect.runPromiseWith(Effect.runSync(ServerRights.asBackgroundWork(Effect.context())))

/**
 * Returns the function that runs one window of the case, with either its `warmUp` or its `call` operation.
 */
const makeRunWindow = ({ callers, hasRules, largeBytes }: Case, connections: ReadonlyArray<Connection>) => {
  // A round with one caller is a single operation, so such a case gets more rounds, unless its values are
  // large.
  const rounds = callers === 1 && largeBytes === undefined ? 100 : 10
  /** The number of the next operation. It keeps rising from one window to the next. */
  let nextSequence = 0
  const runOperation = hasRules ? runAsServer : Effect.runPromise

  const startOperation = (kind: keyof Connection, caller: number) => {
    const connection = connections[caller % connections.length]!
    const sequence = nextSequence
    nextSequence += 1
    return runOperation(connection[kind](sequence))
  }

  // Promises drive the rounds, because the calls of Effect's combinators would be counted.
  const run = async (kind: keyof Connection): Promise<Window> => {
    const allocatedBytesBefore = readAllocatedBytes()
    const bufferBytesBefore = Buffers.readTotalBytes()
    for (let round = 0; round < rounds; round++) {
      await Promise.all(Array.from({ length: callers }, (_, caller) => startOperation(kind, caller)))
      for (let tick = 0; tick < settleTicks; tick++) await new Promise((resolve) => setImmediate(resolve))
    }
    const allocatedBytes = readAllocatedBytes() - allocatedBytesBefore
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
      // This `take` discards the calls that were made before the window.
      try: () => Coverage.take().then(() => run(kind)),
      catch: (cause) => ({ message: String(cause) })
    })
}

const readAllocatedBytes = () => getHeapStatistics().total_allocated_bytes
