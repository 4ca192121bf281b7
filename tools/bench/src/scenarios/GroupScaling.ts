/**
 * Exactly-once puts into 1, 2 and 4 groups, with one process for each group and node. Every group has 64 callers, so that its
 * batches can be as large as those of a single group. The callers run in this process.
 */
import * as Effect from "effect/Effect"
import * as Os from "node:os"
import * as ClosedLoop from "../ClosedLoop.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import * as GroupCluster from "../groups/GroupCluster.ts"
import { BenchFailed, inTurns, type Scenario } from "../Scenario.ts"

const callersPerGroup = 64

const variantOf = Effect.fnUntraced(function* (directory: string, count: number, seconds: number) {
  const { processes, put } = yield* GroupCluster.start({ directory, count, processPer: "group" })
  const load = { clients: count * callersPerGroup, operation: () => put }
  // Each process compiles its own code, so the warm-up is the same number of puts for each group.
  const warmUp = Effect.replicateEffect(put, Math.ceil(seconds * 100), { discard: true })
  yield* Effect.replicateEffect(warmUp, load.clients, { concurrency: "unbounded", discard: true })

  const cpuMicros = () =>
    [process.pid, ...processes.map(({ pid }) => pid())].map((pid) => ProcessUsage.of(pid).cpuMicros)
  const measure = Effect.gen(function* () {
    let before = cpuMicros()
    const result = yield* ClosedLoop.run({
      ...load,
      seconds,
      warmUpSeconds: 0.5,
      onBegin: () => void (before = cpuMicros())
    })
    const [client = 0, ...servers] = cpuMicros().map(
      (micros, at) => (micros - before[at]!) / Math.max(1, result.operations)
    )
    // With a core for each process, the busiest one sets the limit. The client and the disk are assumed to keep up.
    const estimatedPerSecond = 1_000_000 / Math.max(1, ...servers)
    return {
      ...ClosedLoop.figuresOf(result),
      serverCpuMicrosPerOp: servers.reduce((sum, micros) => sum + micros),
      clientCpuMicrosPerOp: client,
      estimatedPerSecond
    }
  })
  return { subject: "effect-raft", case: { groups: count }, measure }
})

export const groupScaling: Scenario = {
  name: "group-scaling",
  summary: "puts with 1, 2 and 4 groups, one process for each group and node",
  defaults: { rounds: 3, seconds: 3 },
  layout: {
    columns: [
      { figure: "perSecond", title: "puts/s", decimals: 0 },
      { figure: "p99Millis", title: "p99 ms", decimals: 1 },
      { figure: "serverCpuMicrosPerOp", title: "server CPU µs/put", decimals: 0 },
      { figure: "clientCpuMicrosPerOp", title: "client CPU µs/put", decimals: 0 },
      { figure: "failed", title: "failed", decimals: 0 },
      { figure: "estimatedPerSecond", title: "ESTIMATE: puts/s with a core per process", decimals: 0 }
    ]
  },
  run: Effect.fnUntraced(
    function* (bench) {
      const variants = yield* Effect.forEach([1, 2, 4], (count) =>
        variantOf(bench.directory, count, bench.seconds)
      )
      yield* inTurns(bench, variants)
      return (
        `All processes share ${Os.availableParallelism()} cores. The last column is not measured: it is one second ` +
        "divided by the CPU time that the busiest server spends per put of the whole cluster."
      )
    },
    Effect.mapError(({ message }) => new BenchFailed({ message }))
  )
}
