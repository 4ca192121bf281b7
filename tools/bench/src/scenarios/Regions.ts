/**
 * Three and five regions in virtual time: latency by the client's region, and failover by election timeout.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Schedule from "effect/Schedule"
import type { Measurement } from "../Measurement.ts"
import * as RegionCluster from "../regions/RegionCluster.ts"
import type { Bench, Scenario } from "../Scenario.ts"
import * as Statistics from "../Statistics.ts"
import * as Summary from "../Summary.ts"

const sizes = [3, 5]
const defaultTimeoutMillis = 500
const subject = "effect-raft"

/** The mean of several calls, which fall on different moments between two heartbeats. */
const meanMillisOf = <A, E>(call: Effect.Effect<A, E>) =>
  Effect.map(
    Effect.replicateEffect(Effect.delay(RegionCluster.millisOf(call), 37), 10),
    (times) => times.reduce((sum, millis) => sum + millis) / times.length
  )

/** Reports one measurement for each region of a cluster. */
const measureLatencies = Effect.fnUntraced(function* (bench: Bench, size: number) {
  const options = { size, seed: "latency", electionTimeoutMillis: defaultTimeoutMillis, leaseReads: true }
  const rows = yield* RegionCluster.simulate(options, ({ clients }) =>
    Effect.forEach(
      clients,
      Effect.fnUntraced(function* (client, region) {
        // The first command also opens a session.
        yield* client.Increment()
        return {
          writeMillis: yield* meanMillisOf(client.Increment()),
          readMillis: yield* meanMillisOf(client.state()),
          leaseReadMillis: yield* meanMillisOf(client.state({ consistency: "lease" })),
          boundMillis: RegionCluster.roundTripMillis(region, 0) + RegionCluster.majorityMillis(size)
        }
      })
    )
  )
  for (const [region, figures] of rows.entries()) {
    const varied = { regions: size, client: RegionCluster.names[region]! }
    yield* bench.report({ subject, case: varied, round: 1, figures })
  }
})

const giveUpMillis = 20_000

/** From the leader's failure to the first write that a client in any other region sees acknowledged. */
const failover = (options: RegionCluster.Options, failure: (typeof RegionCluster.failures)[number]) =>
  RegionCluster.simulate(
    options,
    Effect.fnUntraced(function* ({ clients, cluster }) {
      const writes = clients
        .slice(1)
        .map((client) => Effect.retry(client.Increment(), Schedule.spaced("10 millis")))
      yield* Effect.timeoutOption(Effect.all(writes, { concurrency: "unbounded" }), giveUpMillis)
      yield* Effect.sleep(yield* Random.nextIntBetween(200, 300))
      const leader = cluster.leaders()[0] ?? RegionCluster.nodeIn(0)
      const { currentTerm } = cluster.state(leader)
      if (failure === "process killed") {
        yield* cluster.kill(leader)
        // As with TCP, nothing arrives after the news of the broken connection.
        for (const to of cluster.nodeIds) cluster.network.cut({ from: leader, to })
      } else cluster.network.pause(leader)
      const millis = yield* RegionCluster.millisOf(Effect.timeoutOption(Effect.raceAll(writes), giveUpMillis))
      return { millis, terms: cluster.state(cluster.leaders()[0] ?? leader).currentTerm - currentTerm }
    })
  )

const measureFailovers = Effect.fnUntraced(function* (bench: Bench, size: number) {
  const seeds = Array.from({ length: bench.isQuick ? 2 : 10 }, (_, seed) => `${seed}`)
  for (const failure of RegionCluster.failures) {
    for (const electionTimeoutMillis of RegionCluster.electionTimeoutsMillis) {
      const runs = yield* Effect.forEach(seeds, (seed) =>
        failover({ size, seed, electionTimeoutMillis }, failure)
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

const tableOf = (measurements: ReadonlyArray<Measurement>, titles: Readonly<Record<string, string>>) => {
  const columns = Object.entries(titles).map(([figure, title]) => ({ figure, title, decimals: 0 }))
  return Summary.table(
    measurements.filter(({ figures }) => columns.some(({ figure }) => figure in figures)),
    { columns }
  )
}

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
    for (const size of sizes) yield* measureLatencies(bench, size)
    for (const size of sizes) yield* measureFailovers(bench, size)
  })
}
