/**
 * Runs a cluster with clients and faults, and shows what happens.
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
  readonly durationMillis: number
  readonly faults: ReadonlyArray<Faults.Name>
  readonly seed: number
  readonly api: Apis.Name
  /** Prints nothing. */
  readonly isQuiet: boolean
}

/** Starts the cluster, causes the faults while clients use it, and stops it. */
export const run = (options: Options) =>
  LiveLines.use((lines) => Effect.scoped(runWith(options, options.isQuiet ? undefined : lines)))

const runWith = Effect.fnUntraced(function* (options: Options, lines: LiveLines.LiveLines | undefined) {
  const { durationMillis, faults: names, isQuiet, plan, seed } = options
  const cluster = yield* Cluster.make(plan, [])
  const { members } = cluster
  if (!isQuiet) {
    yield* FaultServer.start(cluster)
    yield* Console.log(`in a browser: ${Ports.urlOf(plan.dashboard)}`)
  }
  yield* Faults.start(members)
  yield* StatusBoard.awaitLeader(members)

  const clients = yield* Clients.make(plan.nodes, String(seed), options.api)
  const startedMillis = yield* Monotonic.currentMillis
  const elapsedMillis = Effect.map(Monotonic.currentMillis, (millis) => millis - startedMillis)
  const events: Array<Report.Event> = []
  const log = Effect.fnUntraced(function* (what: string) {
    const atMillis = yield* elapsedMillis
    events.push({ atMillis, what })
    if (!isQuiet) yield* Console.log(`${(atMillis / 1_000).toFixed(1).padStart(6)} s  ${what}`)
  })

  if (lines !== undefined) {
    const colours = yield* Colours.forOutput
    const views = yield* StatusBoard.observe(members)
    const progress = Effect.map(
      Effect.all([elapsedMillis, clients.progress]),
      ([millis, { operations, sinceWriteMillis }]) => {
        const time = `${Math.floor(Math.min(millis, durationMillis) / 1_000)} of ${durationMillis / 1_000} s, ${operations} operations`
        const outage = `no write acknowledged for ${(sinceWriteMillis / 1_000).toFixed(1)} s`
        return sinceWriteMillis < outageMillis ? time : `${time}, ${colours.down(outage)}`
      }
    )
    yield* Effect.addFinalizer(() => Effect.andThen(lines.show([]), lines.leave))
    yield* Effect.all([views, progress]).pipe(
      Effect.flatMap(([views, progress]) => lines.show([...StatusBoard.boardOf(views, colours), progress])),
      Effect.repeat(Schedule.spaced(StatusBoard.refreshMillis)),
      Effect.forkScoped
    )
  }

  const load = yield* Effect.forkScoped(clients.run)
  const faults = yield* Faults.cause({ members, log, names, durationMillis }).pipe(
    Random.withSeed(String(seed)),
    Effect.raceFirst(Fiber.join(load))
  )
  yield* Fiber.interrupt(load)
  yield* clients.readAll
  return { seed, nodes: plan.nodes, history: yield* clients.history, faults, events } satisfies Report.Run
})

/** A longer time without an acknowledged write is shown. */
const outageMillis = 500
