/**
 * Runs the load generator against a cluster, and reads what the servers use while it counts.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as NodeChildProcess from "node:child_process"
import * as NodeReadline from "node:readline"
import * as NodeUrl from "node:url"
import type { Cluster } from "../cluster/Cluster.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed } from "../Scenario.ts"
import { ProgressLine, SpecLine } from "./LoadSpec.ts"
import type { LoadProgress, LoadSpec } from "./LoadSpec.ts"

const module = NodeUrl.fileURLToPath(new URL("LoadProcess.ts", import.meta.url))
const decodeProgress = Schema.decodeResult(ProgressLine)

/** Runs the load to its end; `onBegun` is called when its warm-up is over. */
export const generate = (
  spec: LoadSpec,
  options: { readonly onBegun?: () => void; readonly nodeFlags?: ReadonlyArray<string> } = {}
): Effect.Effect<LoadProgress & { readonly _tag: "Done" }, BenchFailed> =>
  Effect.callback((resume) => {
    const child = NodeChildProcess.spawn(
      process.execPath,
      [...(options.nodeFlags ?? []), module, Schema.encodeSync(SpecLine)(spec)],
      { stdio: ["ignore", "pipe", "inherit"] }
    )
    const fail = (message: string) =>
      resume(Effect.fail(new BenchFailed({ message: `The load generator failed: ${message}` })))
    NodeReadline.createInterface({ input: child.stdout }).on("line", (line) => {
      const progress = decodeProgress(line)
      if (Result.isFailure(progress)) return fail(`it said ${line}`)
      switch (progress.success._tag) {
        case "Begun":
          return options.onBegun?.()
        case "Done":
          return resume(Effect.succeed(progress.success))
        case "Failed":
          return fail(progress.success.message)
      }
    })
    child.on("error", (error) => fail(error.message))
    child.on("close", (code) => fail(`it ended with ${code}`))
    return Effect.sync(() => child.kill("SIGKILL"))
  })

/** Runs the load, and adds to its figures what an operation costs the servers. */
export const measure = Effect.fnUntraced(function* (
  cluster: Cluster,
  spec: LoadSpec
): Effect.fn.Return<Readonly<Record<string, number>>, BenchFailed> {
  const pids = cluster.members.map(({ pid }) => pid())
  let before = ProcessUsage.ofAll(pids)
  const { figures, operations } = yield* generate(spec, {
    onBegun: () => void (before = ProcessUsage.ofAll(pids))
  })
  const after = ProcessUsage.ofAll(pids)
  return {
    ...figures,
    serverCpuMicrosPerOp: (after.cpuMicros - before.cpuMicros) / Math.max(1, operations),
    serverResidentMb: after.residentBytes / 1_000_000
  }
})
