/**
 * One node in each region, in virtual time. The network takes all the time: disks and CPUs take none. A
 * client calls the node of its own region, which forwards to the leader.
 */
import { NodeId } from "@effect-raft/core/Identity"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { BenchFailed } from "../Scenario.ts"

/** A cluster of three has the first three. The first is the preferred leader. */
export const names = ["Virginia", "Oregon", "Ireland", "Iowa", "Frankfurt"]

/** Round trips in milliseconds, in the order of `names`. They resemble those of public clouds. */
const roundTrips = [
  [0, 70, 80, 30, 90],
  [70, 0, 130, 40, 150],
  [80, 130, 0, 100, 30],
  [30, 40, 100, 0, 110],
  [90, 150, 30, 110, 0]
]

export const roundTripMillis = (from: number, to: number): number => roundTrips[from]![to]!

/** The round trip from the preferred leader to the last node of its nearest majority. */
export const majorityMillis = (size: number): number =>
  roundTrips[0]!.slice(0, size).toSorted((a, b) => a - b)[Math.floor(size / 2)]!

/** How the leader fails, and the election timeouts with which each failure is tried. */
export const failures = ["process killed", "region cut off"] as const
export const electionTimeoutsMillis = [250, 500, 1000, 2000]

export const nodeIn = (region: number): NodeId => NodeId.make(`n${region + 1}`)

class Counter extends StateMachine.Service<Counter>()("bench/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

export interface Options {
  readonly size: number
  readonly seed: string
  readonly electionTimeoutMillis: number
  readonly leaseReads?: boolean
}

const start = Effect.fnUntraced(function* ({
  electionTimeoutMillis,
  leaseReads = false,
  seed,
  size
}: Options) {
  const cluster = yield* TestCluster.make(Counter, {
    size,
    seed,
    trace: false,
    config: {
      electionTimeoutMillis,
      heartbeatIntervalMillis: electionTimeoutMillis / 5,
      leaseReads
    },
    optionsOf: () => ({ preferredLeader: nodeIn(0) })
  })
  const regions = Array.from({ length: size }, (_, region) => region)
  // The first leader is elected without delays, so that every timeout gets as far as the failover.
  yield* cluster.until("Virginia leads", () => cluster.leaders()[0] === nodeIn(0), { within: "1 minute" })
  for (const from of regions) {
    for (const to of regions) {
      const delay = [roundTripMillis(from, to) / 2, roundTripMillis(from, to) / 2] as const
      cluster.network.configureLink(
        { from: nodeIn(from), to: nodeIn(to) },
        { requestDelayMillis: delay, replyDelayMillis: delay, inOrder: true }
      )
    }
  }
  yield* cluster.advance("1 second")
  const clients = yield* Effect.forEach(regions, (region) => cluster.connect(nodeIn(region)))
  return { cluster, clients }
})

export type Regions = Effect.Success<ReturnType<typeof start>>

/** Runs `use` on a new cluster that Virginia leads. */
export const simulate = <A>(
  options: Options,
  use: (regions: Regions) => Effect.Effect<A, { readonly message: string }, Scope.Scope>
): Effect.Effect<A, BenchFailed> =>
  Effect.suspend(() => {
    const program = Effect.flatMap(start(options), use).pipe(
      Effect.scoped,
      Effect.mapError(({ message }) => new BenchFailed({ message })),
      Random.withSeed(options.seed),
      Effect.provideService(References.MinimumLogLevel, "Error")
    )
    return VirtualRuntime.run(program, { seed: options.seed }).exit
  })

/** How long an effect takes. */
export const millisOf = Effect.fnUntraced(function* <A, E>(effect: Effect.Effect<A, E>) {
  const startMillis = yield* Clock.currentTimeMillis
  yield* effect
  return (yield* Clock.currentTimeMillis) - startMillis
})
