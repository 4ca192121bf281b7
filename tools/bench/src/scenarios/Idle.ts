/**
 * What three servers use without clients: CPU time of each, and memory.
 */
import * as Effect from "effect/Effect"
import type { Cluster } from "../cluster/Cluster.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { inTurns } from "../Scenario.ts"
import type { Bench } from "../Scenario.ts"

/** The first seconds of a process are those of its compiler, and of a collector that tidies up after it. */
const settleMillis = 20_000

/** Measures clusters that have just started. */
export const measure = Effect.fnUntraced(function* (bench: Bench, clusters: ReadonlyArray<Cluster>) {
  yield* Effect.sleep(bench.isQuick ? 1000 : settleMillis)
  yield* inTurns(
    bench,
    clusters.map(({ members, subject }) => ({
      subject,
      case: { servers: members.length },
      measure: Effect.gen(function* () {
        const pids = members.map(({ pid }) => pid())
        const before = ProcessUsage.ofAll(pids)
        yield* Effect.sleep(bench.seconds * 1000)
        const after = ProcessUsage.ofAll(pids)
        const micros = (after.cpuMicros - before.cpuMicros) / members.length
        return {
          cpuPercentOfACore: micros / (bench.seconds * 10_000),
          serverResidentMb: after.residentBytes / 1_000_000
        }
      })
    }))
  )
})
