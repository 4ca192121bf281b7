/**
 * Runs the command line inside the test's process, with standard input and output in memory. A process takes
 * half a second to start, so only tests that need real processes start them.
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

export interface Ended {
  readonly code: number
  /** Lines printed to standard output. */
  readonly outputLines: ReadonlyArray<unknown>
  /** Lines printed to standard error. */
  readonly errorLines: ReadonlyArray<unknown>
  /** Bytes written to standard output as they are. */
  readonly bytes: Buffer
}

/**
 * Runs `effect-raft` with these arguments and this standard input. The test fails if it does not read an exit
 * code other than 0.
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

/** Runs `effect-raft serve` at a place, and waits until the node is ready. */
export const serve = Effect.fnUntraced(function* (place: NodeSpec, flags: ReadonlyArray<string> = []) {
  const console = yield* TestConsole.make
  const running = yield* Cli.run(["serve", ...place.flags, ...flags]).pipe(
    Effect.provide(NodeServices.layer),
    Effect.provideService(Console.Console, console),
    Effect.forkScoped
  )
  const isReady = Effect.map(console.logLines, (lines) =>
    lines.join("\n").includes(`node ${place.id} ready: `)
  )
  yield* Effect.raceFirst(Fiber.join(running), until(isReady))
  return { stop: Fiber.interrupt(running), errorLines: console.errorLines } satisfies Node
})
