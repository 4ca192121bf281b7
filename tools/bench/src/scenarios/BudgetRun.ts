/**
 * Measures the rows of the performance budget (`Budget.ts`) in one run of about five minutes.
 */
import * as Effect from "effect/Effect"
import * as Os from "node:os"
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import * as EtcdVersion from "../etcd/EtcdVersion.ts"
import * as Measurement from "../Measurement.ts"
import { inTurns } from "../Scenario.ts"
import type { Bench, Scenario } from "../Scenario.ts"
import * as Core from "./Core.ts"
import * as Failover from "./Failover.ts"
import * as Idle from "./Idle.ts"
import * as Versus from "./Versus.ts"

export const budget: Scenario = {
  name: "budget",
  summary: "the performance budget against etcd 3.5, as a Markdown table",
  defaults: { rounds: 3, seconds: 3 },
  layout: Budget.table,
  run: Effect.fnUntraced(function* (bench) {
    const etcdVersion = yield* EtcdVersion.requireReference
    const isChosen = (measured: Measurement.Case) => Measurement.describe(measured).includes(bench.only)
    const { failover, get64, idle, inMemory, put1, put256, put64, put64Connections } = Budget.cases
    const loads = [put1, put64, put256, put64Connections, get64].filter(isChosen)
    if (loads.length > 0) yield* measureLoads(bench, loads)
    if (isChosen(idle) || isChosen(failover)) {
      // Fresh servers without the probe, whose timer would count as idle CPU time.
      yield* Effect.scoped(
        Effect.gen(function* () {
          const clusters = yield* Failover.startClusters(NodePath.join(bench.directory, "failover"), {})
          if (isChosen(idle)) yield* Idle.measure(bench, clusters)
          if (!isChosen(failover)) return
          yield* inTurns(
            bench,
            clusters.map((cluster) => Failover.variantOf(cluster, failover))
          )
        })
      )
    }
    if (isChosen(inMemory)) yield* inTurns(bench, [Core.sentOnce(bench, inMemory.inFlight)])
    return (
      `etcd ${etcdVersion}, Node ${process.versions.node}, ${Os.availableParallelism()} cores; ` +
      `medians of ${bench.rounds} × ${bench.seconds} s.`
    )
  })
}

const measureLoads = Effect.fnUntraced(function* (bench: Bench, loads: ReadonlyArray<Versus.Load>) {
  const [etcd, native, http] = yield* Versus.startClusters(bench)
  const variants = loads.flatMap((load) =>
    (load === Budget.cases.put64 ? [etcd, native, http] : [etcd, native]).map((cluster) => ({
      subject: cluster.subject,
      case: { ...load },
      measure: Versus.measure(bench, cluster, load)
    }))
  )
  yield* inTurns(bench, variants)
}, Effect.scoped)
