/**
 * The process around the command line: Node's services, signals, standard output, and the exit code.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Runtime from "effect/Runtime"
import * as Cli from "./Cli.ts"
import * as NameLookups from "./NameLookups.ts"
import * as Signals from "./Signals.ts"
import * as StandardOutput from "./StandardOutput.ts"
import * as ExitCode from "./ExitCode.ts"

/** Runs the command that this process was started with, until it finishes or a signal interrupts it. */
export const run = (): void => {
  StandardOutput.check()
  process.stderr.on("error", () => undefined)
  Signals.setDefaults(process.argv[2])
  NameLookups.share()
  Cli.run(process.argv.slice(2)).pipe(Effect.provide(NodeServices.layer), NodeRuntime.runMain({ teardown }))
}

const teardown: Runtime.Teardown = (exit, onExit) => {
  const end = () => {
    process.once("exit", NameLookups.abandon)
    onExit(StandardOutput.failure() ?? ExitCode.codeOf(exit))
    // After a success, `onExit` waits for the event loop, which `fetch` keeps alive for 10 s while it
    // connects to a machine that is off.
    process.stderr.write("", () => process.exit())
  }
  // A signal does not wait for a slow reader.
  if (Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)) end()
  else StandardOutput.whenWritten(end)
}
