/**
 * The scenario `pnpm bench regions`. It simulates clusters with one node in each of three or five regions, in
 * virtual time, so every run gives the same figures. `../regions/RegionCluster.ts` has the network.
 *
 * It prints two tables: the latency of calls by the region of the client, and the time of a failover by the
 * election timeout. Regions are identified by their index, and region 0 has the preferred leader.
 *
 * A failover lasts from the leader's failure to the next acknowledged write. It is simulated with ten seeds,
 * and with a heartbeat interval of a fifth of the election timeout. If the leader's process is killed, the
 * followers learn at once that its connections have closed.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Schedule from "effect/Schedule"
import type { Measurement } from "../Measurement.ts"
import * as RegionCluster from "../regions/RegionCluster.ts"
import type { Bench, Scenario } from "../Scenario.ts"
import * as Statistics from "../Statistics.ts"
import * as Summary from "../Summary.ts"

const clusterSizes = [3, 5]
const subject = "effect-raft"

export const regions: Scenario = {
  name: "regions",
  summary: "latency and failover with three and five regions, 30 to 150 ms apart, in virtual time",
  layout: (measurements) =>
    [
      tableOf(measurements, {
        writeMillis: "write ms",
        boundMillis: "to leader + to majority ms",
        readMillis: "linearizable read ms",
        leaseReadMillis: "lease read ms"
      }),
      tableOf(measurements, { p50Millis: "failover p50 ms", maxMillis: "max ms", maxTerms: "max terms" })
    ].join("\n\n"),
  run: Effect.fnUntraced(function* (bench) {
    for (const size of clusterSizes) yield* measureLatencies(bench, size)
    for (const size of clusterSizes) yield* measureFailovers(bench, size)
  })
}

/**
 * A table of those measurements that have one of the figures. `titles` maps each figure to its column's
 * title.
 */
const tableOf = (measurements: ReadonlyArray<Measurement>, titles: Readonly<Record<string, string>>) => {
  const columns = Object.entries(titles).map(([figure, title]) => ({ figure, title, decimals: 0 }))
  return Summary.table(
    measurements.filter(({ figures }) => columns.some(({ figure }) => figure in figures)),
    { columns }
  )
}

/** The library's default, with which the latencies are measured. Heartbeats are then 100 ms apart. */
const defaultElectionTimeoutMillis = 500
const callsPerMean = 10
/** An odd pause before each call, so that the calls begin at different moments between two heartbeats. */
const pauseMillis = 37

/** The mean latency of a call that is repeated several times. */
const meanMillisOf = <A, E>(call: Effect.Effect<A, E>) =>
  Effect.map(
    Effect.replicateEffect(Effect.delay(RegionCluster.timeMillis(call), pauseMillis), callsPerMean),
    (times) => times.reduce((sum, millis) => sum + millis) / times.length
  )

/** Reports the latencies of a write, a linearizable read and a lease read, for a client in each region. */
const measureLatencies = Effect.fnUntraced(function* (bench: Bench, size: number) {
  const options = {
    size,
    seed: "latency",
    electionTimeoutMillis: defaultElectionTimeoutMillis,
    leaseReads: true
  }
  const figuresByRegion = yield* RegionCluster.simulate(options, ({ clients }) =>
    Effect.forEach(
      clients,
      Effect.fnUntraced(function* (client, region) {
        // A client's first command also opens a session, so it is not measured.
        yield* client.Increment()
        return {
          writeMillis: yield* meanMillisOf(client.Increment()),
          readMillis: yield* meanMillisOf(client.state()),
          leaseReadMillis: yield* meanMillisOf(client.state({ consistency: "lease" })),
          // The least that a write can take: a round trip to the leader, and one from there to a majority.
          boundMillis: RegionCluster.roundTripMillis(region, 0) + RegionCluster.majorityMillis(size)
        }
      })
    )
  )
  for (const [region, figures] of figuresByRegion.entries()) {
    const measuredCase = { regions: size, client: RegionCluster.regionNames[region]! }
    yield* bench.report({ subject, case: measuredCase, round: 1, figures })
  }
})

/**
 * Reports, for each kind of failure and each election timeout, a summary of failovers with different seeds.
 */
const measureFailovers = Effect.fnUntraced(function* (bench: Bench, size: number) {
  const seeds = Array.from({ length: bench.isQuick ? 2 : 10 }, (_, seed) => `${seed}`)
  for (const failure of RegionCluster.failures) {
    for (const electionTimeoutMillis of RegionCluster.electionTimeoutsMillis) {
      const runs = yield* Effect.forEach(seeds, (seed) =>
        simulateFailover({ size, seed, electionTimeoutMillis }, failure)
      )
      const times = runs.map(({ millis }) => millis)
      yield* bench.report({
        subject,
        case: { regions: size, failure, electionTimeoutMillis },
        round: 1,
        figures: {
          p50Millis: Statistics.median(times),
          maxMillis: Math.max(...times),
          maxTerms: Math.max(...runs.map(({ terms }) => terms))
        }
      })
    }
  }
})

/** How long a simulation waits for a write. A failover that takes longer is reported with this duration. */
const giveUpMillis = 20_000

/**
 * Makes the leader of a new cluster fail. Returns the time until a client in any other region has a write
 * acknowledged, and by how many terms the cluster has advanced. More than one means that an election failed.
 */
const simulateFailover = (options: RegionCluster.Options, failure: (typeof RegionCluster.failures)[number]) =>
  RegionCluster.simulate(
    options,
    Effect.fnUntraced(function* ({ clients, cluster }) {
      // The client in region 0 is left out, because it calls the node that is going to fail.
      const writes = clients
        .slice(1)
        .map((client) => Effect.retry(client.Increment(), Schedule.spaced("10 millis")))
      // Each client writes once before the failure, which opens its session.
      yield* Effect.timeoutOption(Effect.all(writes, { concurrency: "unbounded" }), giveUpMillis)
      // The seed decides at which moment between two heartbeats the leader fails.
      yield* Effect.sleep(yield* Random.nextIntBetween(200, 300))

      const leader = cluster.leaders()[0] ?? RegionCluster.nodeIn(0)
      const termBefore = cluster.state(leader).currentTerm
      if (failure === "process killed") {
        // The peers learn at once that their connections to the leader are broken. With TCP, nothing would
        // arrive after that, so the leader's messages that are still in transit are dropped.
        yield* cluster.kill(leader)
        for (const to of cluster.nodeIds) cluster.network.cut({ from: leader, to })
      } else {
        // The leader falls silent, but its connections stay open. Its peers notice only by a timeout.
        cluster.network.pause(leader)
      }

      const millis = yield* RegionCluster.timeMillis(
        Effect.timeoutOption(Effect.raceAll(writes), giveUpMillis)
      )
      const termAfter = cluster.state(cluster.leaders()[0] ?? leader).currentTerm
      return { millis, terms: termAfter - termBefore }
    })
  )
