/**
 * The simulated cluster of the scenario `regions`, with one node in each geographic region. It runs in
 * virtual time, in which messages are delayed by the distance between their regions, and disks and CPUs take
 * no time. Each region has a client that calls the node of its own region, which forwards to the leader if
 * necessary.
 *
 * A region is identified by its index in `regionNames`.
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

/** The regions. A cluster of three nodes is in the first three. */
export const regionNames = ["Virginia", "Oregon", "Ireland", "Iowa", "Frankfurt"]

/** The region of the preferred leader, which is Virginia. */
export const leaderRegion = 0

/**
 * The round trips between the regions in milliseconds, with rows and columns in the order of `regionNames`.
 * They resemble those of public clouds.
 */
const roundTrips = [
  [0, 70, 80, 30, 90],
  [70, 0, 130, 40, 150],
  [80, 130, 0, 100, 30],
  [30, 40, 100, 0, 110],
  [90, 150, 30, 110, 0]
]

export const roundTripMillis = (from: number, to: number): number => roundTrips[from]![to]!

/** The time in which the preferred leader can hear back from a majority, in a cluster of `size` nodes. */
export const majorityMillis = (size: number): number => {
  // The leader counts towards the majority too, with a round trip of 0.
  const nearestFirst = roundTrips[leaderRegion]!.slice(0, size).toSorted((a, b) => a - b)
  const majority = Math.floor(size / 2) + 1
  return nearestFirst[majority - 1]!
}

/** The ways in which the scenario makes the leader fail. */
export const failures = ["process killed", "region cut off"] as const

/** Each failure is measured with each of these election timeouts. */
export const electionTimeoutsMillis = [250, 500, 1000, 2000]

export const nodeIn = (region: number): NodeId => NodeId.make(`n${region + 1}`)

/** A minimal state machine, so that the clients have something to write and to read. */
class Counter extends StateMachine.Service<Counter>()("bench/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

export interface Options {
  /** The number of nodes, and so of regions. */
  readonly size: number
  readonly seed: string
  readonly electionTimeoutMillis: number
  readonly leaseReads?: boolean
}

/** Starts a cluster that Virginia leads. Returns it with its clients, in the order of the regions. */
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
    optionsOf: () => ({ preferredLeader: nodeIn(leaderRegion) })
  })
  const regions = Array.from({ length: size }, (_, region) => region)
  // The links get their delays only after the first election. Otherwise an election timeout that is too short
  // for these distances could prevent that election, and the run would never reach the failover.
  yield* cluster.until("Virginia leads", () => cluster.leaders()[0] === nodeIn(leaderRegion), {
    within: "1 minute"
  })
  for (const from of regions) {
    for (const to of regions) {
      const oneWayMillis = roundTripMillis(from, to) / 2
      // A link takes the least and the greatest delay. They are equal here, so there is no jitter.
      const delay = [oneWayMillis, oneWayMillis] as const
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

/**
 * Runs `use` in virtual time, on a new cluster that Virginia leads. The same options and the same `use`
 * always give the same result.
 */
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

/** Runs `effect`, and returns how many milliseconds it took. Inside `simulate`, that is virtual time. */
export const timeMillis = Effect.fnUntraced(function* <A, E>(effect: Effect.Effect<A, E>) {
  const startMillis = yield* Clock.currentTimeMillis
  yield* effect
  return (yield* Clock.currentTimeMillis) - startMillis
})
