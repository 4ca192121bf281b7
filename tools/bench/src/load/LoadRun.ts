/**
 * Starts a load generator, runs its loads against a cluster, and reads what the servers use while it counts.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as NodeChildProcess from "node:child_process"
import * as NodeReadline from "node:readline"
import * as NodeUrl from "node:url"
import type { Cluster } from "../cluster/Cluster.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed } from "../Scenario.ts"
import { ProgressLine, SpecLine } from "./LoadSpec.ts"
import type { LoadProgress, LoadSpec } from "./LoadSpec.ts"

const module = NodeUrl.fileURLToPath(new URL("LoadProcess.ts", import.meta.url))

/** Runs one load to its end; `onBegun` is called when its warm-up is over. */
export type Generate = (
  spec: LoadSpec,
  onBegun?: () => void
) => Effect.Effect<LoadProgress & { readonly _tag: "Done" }, BenchFailed>

const toFailure = (message: string) => new BenchFailed({ message: `The load generator failed: ${message}` })

/**
 * Starts a process that runs one load after the other, so that its code warms up together with that of the
 * servers.
 */
export const start = Effect.fnUntraced(function* (
  nodeFlags: ReadonlyArray<string> = []
): Effect.fn.Return<Generate, never, Scope.Scope> {
  const lines = yield* Queue.unbounded<string, BenchFailed>()
  const exited = yield* Deferred.make<void>()
  const child = yield* Effect.acquireRelease(
    Effect.sync(() =>
      NodeChildProcess.spawn(process.execPath, [...nodeFlags, module], { stdio: ["pipe", "pipe", "inherit"] })
    ),
    // A process that is killed writes no profile.
    ({ stdin }) =>
      Effect.andThen(
        Effect.sync(() => stdin.end()),
        Deferred.await(exited)
      )
  )
  const fail = (message: string) => Queue.failCauseUnsafe(lines, Cause.fail(toFailure(message)))
  NodeReadline.createInterface({ input: child.stdout }).on("line", (line) => Queue.offerUnsafe(lines, line))
  for (const emitter of [child, child.stdin]) emitter.on("error", (error: Error) => fail(error.message))
  child.on("close", (code) => {
    fail(`it ended with ${code}`)
    Deferred.doneUnsafe(exited, Effect.void)
  })
  const next = Effect.flatMap(Queue.take(lines), (line) =>
    Effect.mapError(Schema.decodeEffect(ProgressLine)(line), () => toFailure(`it said ${line}`))
  )
  return Effect.fnUntraced(function* (spec, onBegun) {
    child.stdin.write(`${Schema.encodeSync(SpecLine)(spec)}\n`)
    while (true) {
      const progress = yield* next
      if (progress._tag === "Done") return progress
      if (progress._tag === "Failed") return yield* toFailure(progress.message)
      onBegun?.()
    }
  })
})

/** Runs the load, and adds to its figures what an operation costs the servers. */
export const measure = Effect.fnUntraced(function* (
  generate: Generate,
  cluster: Cluster,
  spec: LoadSpec
): Effect.fn.Return<Readonly<Record<string, number>>, BenchFailed> {
  const pids = cluster.members.map(({ pid }) => pid())
  let before = ProcessUsage.ofAll(pids)
  const { figures, operations } = yield* generate(spec, () => void (before = ProcessUsage.ofAll(pids)))
  const after = ProcessUsage.ofAll(pids)
  return {
    ...figures,
    serverCpuMicrosPerOp: (after.cpuMicros - before.cpuMicros) / Math.max(1, operations),
    serverResidentMb: after.residentBytes / 1_000_000
  }
})
