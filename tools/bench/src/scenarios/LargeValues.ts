/**
 * The part of `compare` that writes large values. The size of the heap matters there, so our servers run both
 * without and with the flag of the image.
 */
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import { type Cluster, startAll } from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import type { Program } from "../cluster/Program.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as LoadRun from "../load/LoadRun.ts"
import { type Bench, BenchFailed, inTurns, isChosen } from "../Scenario.ts"
import * as Versus from "./Versus.ts"

const sizes = { valueBytes: 2 * 1024, maxValueBytes: 50 * 1024 }

/** etcd keeps every revision, so a fast machine would reach its default of 2 GiB. */
const quotaBytes = 8 * 1024 ** 3

const readHeapFlag = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  const file = NodePath.resolve(import.meta.dirname, "../../../../deploy/Dockerfile")
  const flag = /--initial-old-space-size=\d+/.exec(yield* Effect.orDie(fs.readFileString(file)))?.[0]
  if (flag !== undefined) return flag
  return yield* new BenchFailed({
    message: `${file} has no --initial-old-space-size=N. If the image has changed its flags, update LargeValues.ts`
  })
})

interface System {
  readonly label: { readonly subject: string; readonly nodeFlags?: string }
  readonly clusters: Record<"native" | "etcd", Cluster>
}

const start = Effect.fnUntraced(function* (bench: Bench, programs: Readonly<Record<string, Program>>) {
  const heapFlag = yield* readHeapFlag
  const place = (name: string) => ({ directory: NodePath.join(bench.directory, "large", name), size: 3 })
  const etcd = yield* Effect.tap(EtcdCluster.make({ ...place("etcd"), quotaBytes }), startAll)
  const systems: Array<System> = [{ label: { subject: "etcd" }, clusters: { native: etcd, etcd } }]
  for (const [subject, program] of Object.entries(programs)) {
    for (const flags of [[heapFlag], []]) {
      const clusters = yield* RaftCluster.make({
        ...place(`${subject}-${flags.length}`),
        program,
        hasEtcd: true,
        nodeFlags: () => flags
      })
      yield* startAll(clusters.native)
      systems.push({ label: { subject, nodeFlags: flags.join(" ") }, clusters })
    }
  }
  return systems
})

export const measure = Effect.fnUntraced(function* (
  bench: Bench,
  programs: Readonly<Record<string, Program>>
) {
  const loads = Budget.largeCases.filter((load) => isChosen(bench, load))
  if (loads.length === 0) return
  const systems = yield* start(bench, programs)
  const generate = yield* LoadRun.start()
  for (const load of loads) {
    const variants = systems.map(({ clusters, label }) => ({
      ...label,
      case: load,
      measure: Versus.measure(generate, clusters[load.api], { ...load, sizes }, bench.seconds)
    }))
    // The warm-up is as long as the measurement, because the usual one could fill etcd's database.
    if (!bench.isQuick) yield* inTurns({ ...bench, report: () => Effect.void }, variants)
    yield* inTurns(bench, variants)
  }
}, Effect.scoped)
