/**
 * Runs the simulations of `effect-raft sim`, one for each seed, on a pool of worker threads. The threads run
 * `SimThread.ts`, and are called through {@link SimRpcs}.
 *
 * Results are handled in the order of their seeds, whichever thread finishes first. So the summary, and the
 * seed that is reported as failed, don't depend on the number of threads.
 *
 * For a failed check, only the seed is returned. Runs are deterministic, so `commands/Sim.ts` repeats that
 * run to get the details.
 */
import { addToSummary, emptySummary, simulateSeed } from "@effect-raft/testing/unstable"
import * as NodePath from "node:path"
import { Worker } from "node:worker_threads"
import type * as RaftTest from "@effect-raft/testing/RaftTest"
import * as NodeWorker from "@effect/platform-node/NodeWorker"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcClient from "effect/rpc/RpcClient"
import type { RpcClientError } from "effect/rpc/RpcClientError"
import * as RpcGroup from "effect/rpc/RpcGroup"
import type { WorkerError } from "effect/workers/WorkerError"
import { machine, workload } from "./KvWorkload.ts"
import { SimSettings, toOptions } from "./SimSettings.ts"

/** The part of a run's report that is sent back from a thread. */
const RunResult = Schema.Struct({
  /** Whether all checks passed. */
  held: Schema.Boolean,
  /** The number of tasks and timers that the simulator has run. */
  events: Schema.Natural,
  /** How much simulated time the run took. */
  virtualMillis: Schema.Number,
  /** The number of calls that the simulated clients have made. */
  operations: Schema.Natural,
  /** How often the run has reached each situation of interest, such as an election. */
  counters: Schema.Record(Schema.String, Schema.Natural)
})
type RunResult = typeof RunResult.Type

/** The protocol between the main thread and a worker thread. */
export const SimRpcs = RpcGroup.make(
  Rpc.make("Run", { payload: { seed: Schema.Natural, settings: SimSettings }, success: RunResult })
)

/** Runs one simulation on the calling thread, which is blocked until the run ends. */
export const runHere = (seed: number, settings: SimSettings): RunResult => {
  const report = simulateSeed(machine, workload, seed, toOptions(settings))
  return {
    held: report.failure === undefined,
    events: report.events,
    virtualMillis: report.virtualMillis,
    operations: report.history.length,
    counters: { ...report.counters }
  }
}

/** Runs the simulation for one seed. It fails only if the call to a thread fails, and not if a check does. */
type RunSeed = (seed: number) => Effect.Effect<RunResult, RpcClientError>

/**
 * The script of a thread. It has the extension of this file: ".ts" in the sources, and ".js" in the bundle.
 */
const threadScript = new URL(`./SimThread${NodePath.extname(import.meta.url)}`, import.meta.url)

/**
 * Starts `jobs` threads, each of which takes one run at a time, and which stop when the Scope closes. If
 * `jobs` is 1, no thread is started. The runs then block this thread, so we yield before each, to let other
 * fibers proceed and an interruption take effect.
 */
const makeRunSeed = (jobs: number, settings: SimSettings): Effect.Effect<RunSeed, WorkerError, Scope.Scope> =>
  jobs === 1
    ? Effect.succeed((seed) =>
        Effect.andThen(
          Effect.yieldNow,
          Effect.sync(() => runHere(seed, settings))
        )
      )
    : Effect.gen(function* () {
        const threads = yield* Layer.build(
          RpcClient.layerProtocolWorker({ size: jobs, concurrency: 1 }).pipe(
            Layer.provide(NodeWorker.layer(() => new Worker(threadScript)))
          )
        )
        const client = yield* Effect.provide(RpcClient.make(SimRpcs), threads)
        return (seed) => client.Run({ seed, settings })
      })

export interface Options {
  /** The seed of the first run. Later runs count up from it. */
  readonly firstSeed: number
  /** The number of runs, which may be infinite. */
  readonly runs: number
  /** The most threads to use. */
  readonly jobs: number
  readonly settings: SimSettings
  /** Called after each run that passed, with the totals so far. It returns whether to continue. */
  readonly onRun: (progress: RaftTest.Summary) => boolean
}

export interface Outcome {
  /** The totals of the runs that passed. Seeds after `failedSeed` are not included. */
  readonly summary: RaftTest.Summary
  /** The first seed for which a check failed, if there is one. */
  readonly failedSeed: number | undefined
}

/**
 * How many runs may be outstanding for each thread. Results are handled in order, and some runs take much
 * longer than others. With only one run for each thread, the other threads would be idle until a slow run has
 * ended.
 */
const outstandingRunsPerThread = 4

/** Runs the seeds until all are done, a check fails, or `onRun` returns `false`. */
export const runAll = (options: Options): Effect.Effect<Outcome, WorkerError | RpcClientError> =>
  Effect.gen(function* () {
    const jobs = Math.min(options.jobs, options.runs)
    const runSeed = yield* makeRunSeed(jobs, options.settings)
    let summary = emptySummary(options.firstSeed)
    let failedSeed: number | undefined

    /** Records a result in `summary` or `failedSeed`, and returns whether to continue. */
    const recordResult = (seed: number, result: RunResult): boolean => {
      if (!result.held) {
        failedSeed = seed
        return false
      }
      summary = addToSummary(summary, { ...result, seed })
      return options.onRun(summary)
    }

    yield* seedsOf(options).pipe(
      // `mapEffect` keeps the order of the seeds, although it runs them concurrently.
      Stream.mapEffect((seed) => Effect.map(runSeed(seed), (result) => ({ seed, result })), {
        concurrency: jobs * outstandingRunsPerThread
      }),
      Stream.takeWhile(({ seed, result }) => recordResult(seed, result)),
      Stream.runDrain
    )
    return { summary, failedSeed }
  }).pipe(Effect.scoped)

const seedsOf = ({ firstSeed, runs }: Options): Stream.Stream<number> =>
  Stream.iterate(firstSeed, (seed) => seed + 1).pipe(Stream.takeWhile((seed) => seed < firstSeed + runs))
