/**
 * The part of the scenario `compare` that measures servers without clients. It reports the CPU usage of the
 * average server, and the resident and the private memory of all servers of a cluster together.
 */
import * as Effect from "effect/Effect"
import { sumAll } from "effect/Number"
import type { Cluster } from "../cluster/Cluster.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { measureInTurns } from "../Scenario.ts"
import type { Bench } from "../Scenario.ts"

/**
 * How long to wait before measuring. A new process spends its first seconds on compiling code and on
 * collecting the garbage of its start, which must not count as idle usage. V8 releases its young generation,
 * over 10 MB in each server, only 20 to 30 seconds after the start.
 */
const settleMillis = 45_000

/** Lets clusters that have just started settle, and then measures them one after the other. */
export const measure = Effect.fnUntraced(function* (bench: Bench, clusters: ReadonlyArray<Cluster>) {
  yield* Effect.sleep(bench.isQuick ? 1000 : settleMillis)
  yield* measureInTurns(
    bench,
    clusters.map((cluster) => ({
      subject: cluster.subject,
      case: { servers: cluster.members.length },
      measure: measureUsage(cluster, bench.seconds)
    }))
  )
})

const measureUsage = Effect.fnUntraced(function* ({ members }: Cluster, seconds: number) {
  const pids = members.map(({ pid }) => pid())
  const readCpuMillis = () => sumAll(pids.map(ProcessUsage.readExactCpuMillis))
  const elapsedMillis = seconds * 1000
  const cpuMillisBefore = readCpuMillis()
  yield* Effect.sleep(elapsedMillis)
  const cpuMillisPerServer = (readCpuMillis() - cpuMillisBefore) / members.length
  return {
    cpuPercentOfACore: (100 * cpuMillisPerServer) / elapsedMillis,
    serverResidentMb: ProcessUsage.ofAll(pids).residentBytes / 1_000_000,
    serverPrivateMb: sumAll(pids.map(ProcessUsage.readPrivateBytes)) / 1_000_000
  }
})
