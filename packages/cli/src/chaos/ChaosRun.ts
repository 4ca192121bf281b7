/**
 * One run of `effect-raft chaos`. It starts a cluster of real processes on this host, lets `Clients` use it
 * while `Faults` breaks it, and shows what happens. It only records the clients' calls; `Report` judges them
 * afterwards.
 *
 * The run fails with `CommandFailed` if the cluster does not start, or does not recover from a fault.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import * as Schedule from "effect/Schedule"
import * as Colours from "../output/Colours.ts"
import * as LiveLines from "../output/LiveLines.ts"
import * as Cluster from "../cluster/Cluster.ts"
import type { ClusterPlan } from "../cluster/ClusterPlan.ts"
import * as Ports from "../cluster/Ports.ts"
import * as StatusBoard from "../cluster/StatusBoard.ts"
import * as FaultServer from "../faults/FaultServer.ts"
import type * as Apis from "./Apis.ts"
import * as Clients from "./Clients.ts"
import * as Faults from "./Faults.ts"
import type * as Report from "./Report.ts"

export interface Options {
  readonly plan: ClusterPlan
  /** For how long faults are injected. The run takes longer, because the last fault is completed. */
  readonly durationMillis: number
  readonly faults: ReadonlyArray<Faults.Name>
  /** Determines the faults and the clients' choices, but not the timing of the processes. */
  readonly seed: number
  readonly api: Apis.Name
  /** Whether to print nothing and serve no dashboard, as for `--json`. */
  readonly isQuiet: boolean
}

/** Starts the cluster, injects the faults while clients use it, and stops it. */
export const run = (options: Options) =>
  LiveLines.use((lines) => Effect.scoped(runWith(options, options.isQuiet ? undefined : lines)))

/**
 * `liveLines` are the lines at the bottom of the terminal that are redrawn in place, if they are to be shown.
 */
const runWith = Effect.fnUntraced(function* (options: Options, liveLines: LiveLines.LiveLines | undefined) {
  const { durationMillis, faults: faultNames, isQuiet, plan, seed } = options

  // Start the cluster, with no additional flags for its nodes, and the dashboard.
  const cluster = yield* Cluster.make(plan, [])
  const { members } = cluster
  if (!isQuiet) {
    yield* FaultServer.start(cluster)
    yield* Console.log(`in a browser: ${Ports.urlOf(plan.dashboard)}`)
  }
  yield* Faults.startNodes(members)
  yield* StatusBoard.awaitLeader(members)

  // The times of the clients' calls count from `Clients.make`. Start the clock for the events right after it,
  // because `Report` compares the two.
  const clients = yield* Clients.make(plan.nodes, String(seed), options.api)
  const startedMillis = yield* Monotonic.currentMillis
  const elapsedMillis = Effect.map(Monotonic.currentMillis, (millis) => millis - startedMillis)
  const events: Array<Report.Event> = []
  const log = Effect.fnUntraced(function* (what: string) {
    const atMillis = yield* elapsedMillis
    events.push({ atMillis, what })
    if (!isQuiet) yield* Console.log(`${(atMillis / 1_000).toFixed(1).padStart(6)} s  ${what}`)
  })

  // Keep showing the state of each node and the progress, and erase them at the end.
  if (liveLines !== undefined) {
    const colours = yield* Colours.forOutput
    const currentViews = yield* StatusBoard.observe(members)
    const currentProgressLine = Effect.map(
      Effect.all([elapsedMillis, clients.progress]),
      ([millis, progress]) => formatProgress(millis, durationMillis, progress, colours)
    )
    yield* Effect.addFinalizer(() => Effect.andThen(liveLines.show([]), liveLines.leave))
    yield* Effect.all([currentViews, currentProgressLine]).pipe(
      Effect.flatMap(([views, progressLine]) =>
        liveLines.show([...StatusBoard.boardOf(views, colours), progressLine])
      ),
      Effect.repeat(Schedule.spaced(StatusBoard.refreshMillis)),
      Effect.forkScoped
    )
  }

  // Inject the faults while the clients run. The clients never finish, so the race only serves to end the run
  // if they fail.
  const clientsFiber = yield* Effect.forkScoped(clients.run)
  const faultCounts = yield* Faults.inject({ members, log, names: faultNames, durationMillis }).pipe(
    Random.withSeed(String(seed)),
    Effect.raceFirst(Fiber.join(clientsFiber))
  )
  yield* Fiber.interrupt(clientsFiber)

  // A lost write shows only in a later read, so the history ends with reads of all keys.
  yield* clients.readAll
  const history = yield* clients.history
  return { seed, nodes: plan.nodes, history, faults: faultCounts, events } satisfies Report.Run
})

/** The progress line reports an outage once no write has been acknowledged for this long. */
const minShownOutageMillis = 500

/** A line such as "12 of 60 s, 3456 operations, no write acknowledged for 0.8 s". */
const formatProgress = (
  elapsedMillis: number,
  durationMillis: number,
  { operations, sinceWriteMillis }: Clients.Progress,
  colours: Colours.Colours
): string => {
  const elapsedSeconds = Math.floor(Math.min(elapsedMillis, durationMillis) / 1_000)
  const progress = `${elapsedSeconds} of ${durationMillis / 1_000} s, ${operations} operations`
  if (sinceWriteMillis < minShownOutageMillis) return progress
  const outage = `no write acknowledged for ${(sinceWriteMillis / 1_000).toFixed(1)} s`
  return `${progress}, ${colours.down(outage)}`
}
