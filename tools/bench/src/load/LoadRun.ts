/**
 * The benchmark's side of the load generator. `start` spawns the generator's process (see
 * `LoadGenerator.ts`), and returns a function that has it run a load. `measure` runs a load, and also
 * measures the CPU time and the memory that the servers use for it.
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

const generatorProgram = NodeUrl.fileURLToPath(new URL("LoadProcess.ts", import.meta.url))

/**
 * Runs one load to its end, and calls `onBegun` when its warm-up is over. Fails if the load fails or the
 * generator exits. Run only one load at a time, because the generator's reports don't say which load they
 * belong to.
 */
export type Generate = (
  spec: LoadSpec,
  onBegun?: () => void
) => Effect.Effect<LoadProgress & { readonly _tag: "Done" }, BenchFailed>

const toFailure = (message: string) => new BenchFailed({ message: `The load generator failed: ${message}` })

/**
 * Starts a load generator, which exits when the scope closes. One process can run many loads in a row, so
 * that the JIT compiler warms up the clients' code together with that of the servers.
 */
export const start = Effect.fnUntraced(function* (
  nodeFlags: ReadonlyArray<string> = []
): Effect.fn.Return<Generate, never, Scope.Scope> {
  // The lines that the generator has printed. The queue fails once the generator is gone.
  const lines = yield* Queue.unbounded<string, BenchFailed>()
  const exited = yield* Deferred.make<void>()
  const child = yield* Effect.acquireRelease(
    Effect.sync(() =>
      NodeChildProcess.spawn(process.execPath, [...nodeFlags, generatorProgram], {
        stdio: ["pipe", "pipe", "inherit"]
      })
    ),
    // Closing its input makes the generator exit. If we killed it instead, it would not write the profile
    // that `nodeFlags` may have asked for.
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

  const nextProgress = Effect.flatMap(Queue.take(lines), (line) =>
    Effect.mapError(Schema.decodeEffect(ProgressLine)(line), () => toFailure(`it said ${line}`))
  )
  return Effect.fnUntraced(function* (spec, onBegun) {
    child.stdin.write(`${Schema.encodeSync(SpecLine)(spec)}\n`)
    while (true) {
      const progress = yield* nextProgress
      if (progress._tag === "Done") return progress
      if (progress._tag === "Failed") return yield* toFailure(progress.message)
      // The only other report is `Begun`.
      onBegun?.()
    }
  })
})

/**
 * Runs a load, and adds two figures about all servers together to its results: their CPU time per successful
 * operation, and their resident memory at the end.
 */
export const measure = Effect.fnUntraced(function* (
  generate: Generate,
  cluster: Cluster,
  spec: LoadSpec
): Effect.fn.Return<Readonly<Record<string, number>>, BenchFailed> {
  const pids = cluster.members.map(({ pid }) => pid())
  let before = ProcessUsage.ofAll(pids)
  const { figures, operations } = yield* generate(spec, () => {
    // Start counting anew, to leave out the warm-up.
    before = ProcessUsage.ofAll(pids)
  })
  const after = ProcessUsage.ofAll(pids)
  return {
    ...figures,
    serverCpuMicrosPerOp: (after.cpuMicros - before.cpuMicros) / Math.max(1, operations),
    serverResidentMb: after.residentBytes / 1_000_000
  }
})
