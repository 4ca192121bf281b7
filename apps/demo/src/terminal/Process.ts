/**
 * Signals, pipes and exit codes. None of this is about Raft: it only makes the demo behave well in a shell.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { Console, Effect, Predicate, References } from "effect"
import { CliConfig, CliError, GlobalFlag } from "effect/cli"

export const runMain = <E extends Error>(program: Effect.Effect<void, E, NodeServices.NodeServices>) => {
  // Ctrl-C and SIGTERM interrupt the story, whose Scopes then stop the nodes and remove their files.
  // A closed terminal, Ctrl-\ or a closed pipe (`| head -1`) would end the process without that cleanup,
  // so treat those as SIGTERM too.
  for (const signal of ["SIGHUP", "SIGQUIT"]) process.on(signal, () => process.emit("SIGTERM"))
  process.stdout.on("error", ({ code, message }: NodeJS.ErrnoException) => {
    if (code !== "EPIPE") process.stderr.write(`demo: Cannot write to standard output: ${message}\n`)
    process.emit("SIGTERM")
  })

  program.pipe(
    Effect.catch(reportError),
    Effect.provideService(References.MinimumLogLevel, "Error"),
    Effect.provide([NodeServices.layer, CliConfig.layer({ builtIns: [GlobalFlag.Help] })]),
    NodeRuntime.runMain
  )
}

const reportError = Effect.fnUntraced(function* (error: Error) {
  // The flag parser prints its own errors.
  if (!CliError.isCliError(error)) yield* Console.error(`demo: ${error.message}`)
  const isUsageError = CliError.isCliError(error) || Predicate.isTagged(error, "InvalidInput")
  process.exitCode = isUsageError ? 2 : 1
})

/**
 * Makes a node's process exit when the demo ends. Its standard input and output are pipes to the demo, which
 * close even if the demo is killed with `kill -9`.
 */
export const exitWithParent = () => {
  process.stdout.on("error", () => process.exit())
  process.stdin.on("close", () => process.exit()).resume()
}
