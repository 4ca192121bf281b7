/**
 * Runs the `effect-raft` CLI inside the test's process, with standard input and output in memory. Files and
 * the network are real. A child process takes half a second to start, so use Command.ts only if a test needs
 * a real process.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Sink from "effect/Sink"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as TestConsole from "effect/testing/TestConsole"
import * as Cli from "@effect-raft/cli/Cli"
import * as ExitCode from "@effect-raft/cli/ExitCode"
import { checked } from "./Checked.ts"
import { until } from "./Command.ts"
import type { NodeSpec } from "./Serving.ts"

/** The result of a subcommand that has run to its end. */
export interface Ended {
  /** The exit code that a process would have had. */
  readonly code: number
  /** Lines printed to standard output. */
  readonly outputLines: ReadonlyArray<unknown>
  /** Lines printed to standard error. */
  readonly errorLines: ReadonlyArray<unknown>
  /** What was written to standard output as raw bytes, through `Stdio`. It is not in `outputLines`. */
  readonly bytes: Buffer
}

/**
 * Runs `effect-raft` to its end, with these arguments and this standard input. If the exit code is not 0, the
 * test must read `code`, or it fails (see Checked.ts).
 */
export const run = (
  args: ReadonlyArray<string>,
  stdin: Uint8Array | Stream.Stream<Uint8Array> = new Uint8Array()
): Effect.Effect<Ended> =>
  Effect.gen(function* () {
    const written: Array<Uint8Array> = []
    const stdio = Stdio.layerTest({
      stdin: stdin instanceof Uint8Array ? Stream.make(stdin) : stdin,
      stdout: () =>
        Sink.forEach((chunk) =>
          Effect.sync(() => written.push(typeof chunk === "string" ? Buffer.from(chunk) : chunk))
        )
    })
    const exit = yield* Effect.exit(Cli.run(args)).pipe(
      Effect.provide(Layer.provideMerge(stdio, NodeServices.layer))
    )
    const ended = {
      code: ExitCode.codeOf(exit),
      outputLines: yield* TestConsole.logLines,
      errorLines: yield* TestConsole.errorLines,
      bytes: Buffer.concat(written)
    }
    return checked(args, ended, ended.errorLines.join("\n"))
  }).pipe(Effect.provide(TestConsole.layer))

/** A node that runs in the test's process until the scope ends. */
export interface Node {
  /** Stops it as Ctrl-C does. */
  readonly stop: Effect.Effect<void>
  /** Lines printed to standard error, the log included. */
  readonly errorLines: Effect.Effect<ReadonlyArray<unknown>>
}

/**
 * Runs `effect-raft serve` for the node that `spec` describes, with these additional flags, and waits until
 * the node is ready. Fails if the node fails before that.
 */
export const serve = Effect.fnUntraced(function* (spec: NodeSpec, flags: ReadonlyArray<string> = []) {
  const console = yield* TestConsole.make
  const running = yield* Cli.run(["serve", ...spec.flags, ...flags]).pipe(
    Effect.provide(NodeServices.layer),
    Effect.provideService(Console.Console, console),
    Effect.forkScoped
  )
  const isReady = Effect.map(console.logLines, (lines) =>
    lines.join("\n").includes(`node ${spec.id} ready: `)
  )
  yield* Effect.raceFirst(Fiber.join(running), until(isReady))
  return { stop: Fiber.interrupt(running), errorLines: console.errorLines } satisfies Node
})
