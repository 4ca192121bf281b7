/**
 * Runs simulations on several threads. Results are handled in the order of their seeds, so they do not depend
 * on the number of threads.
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

/** The result of a run. */
const Figures = Schema.Struct({
  /** All checks passed. */
  held: Schema.Boolean,
  events: Schema.Natural,
  virtualMillis: Schema.Number,
  operations: Schema.Natural,
  counters: Schema.Record(Schema.String, Schema.Natural)
})
type Figures = typeof Figures.Type

/** The requests to a thread. */
export const SimRpcs = RpcGroup.make(
  Rpc.make("Run", { payload: { seed: Schema.Natural, settings: SimSettings }, success: Figures })
)

/** Runs one simulation on this thread. */
export const runHere = (seed: number, settings: SimSettings): Figures => {
  const report = simulateSeed(machine, workload, seed, toOptions(settings))
  return {
    held: report.failure === undefined,
    events: report.events,
    virtualMillis: report.virtualMillis,
    operations: report.history.length,
    counters: { ...report.counters }
  }
}

type Run = (seed: number) => Effect.Effect<Figures, RpcClientError>

/** The script of a thread, in the sources or in the bundle. */
const simThread = new URL(`./SimThread${NodePath.extname(import.meta.url)}`, import.meta.url)

/** Runs simulations on `jobs` threads, or on this one if `jobs` is 1. */
const makeRun = (jobs: number, settings: SimSettings): Effect.Effect<Run, WorkerError, Scope.Scope> =>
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
            Layer.provide(NodeWorker.layer(() => new Worker(simThread)))
          )
        )
        const client = yield* Effect.provide(RpcClient.make(SimRpcs), threads)
        return (seed) => client.Run({ seed, settings })
      })

export interface Options {
  readonly firstSeed: number
  /** May be infinite. */
  readonly runs: number
  readonly jobs: number
  readonly settings: SimSettings
  /** Called after each run that passed; `false` ends the simulation early. */
  readonly onRun: (progress: RaftTest.Summary) => boolean
}

export interface Outcome {
  /** Of the runs that passed. */
  readonly summary: RaftTest.Summary
  /** The first seed with a failed check. */
  readonly failedSeed: number | undefined
}

/** Results are handled in order and runs take different times, so each thread may be this many runs ahead. */
const ahead = 4

/** Runs until all are done, a check fails, or `onRun` returns `false`. */
export const runAll = (options: Options): Effect.Effect<Outcome, WorkerError | RpcClientError> =>
  Effect.gen(function* () {
    const jobs = Math.min(options.jobs, options.runs)
    const run = yield* makeRun(jobs, options.settings)
    let summary = emptySummary(options.firstSeed)
    let failedSeed: number | undefined
    yield* seedsOf(options).pipe(
      Stream.mapEffect((seed) => Effect.map(run(seed), (figures) => ({ seed, figures })), {
        concurrency: jobs * ahead
      }),
      Stream.takeWhile(({ seed, figures }) => {
        if (!figures.held) {
          failedSeed = seed
          return false
        }
        summary = addToSummary(summary, { ...figures, seed })
        return options.onRun(summary)
      }),
      Stream.runDrain
    )
    return { summary, failedSeed }
  }).pipe(Effect.scoped)

const seedsOf = ({ firstSeed, runs }: Options): Stream.Stream<number> =>
  Stream.iterate(firstSeed, (seed) => seed + 1).pipe(Stream.takeWhile((seed) => seed < firstSeed + runs))
