/**
 * Runs `Cli` as the main program of a process. `main.ts` calls {@link run} after it has checked the version of
 * Node.
 *
 * This file sets up what is global to the process: standard output, signals, name lookups and the exit. Tests
 * can therefore call `Cli.run` in their own process without any of that.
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

/** Runs the subcommand that this process was started with, until it finishes or a signal interrupts it. */
export const run = (): void => {
  const args = process.argv.slice(2)
  StandardOutput.checkWrites()
  // Without a listener, a failed write to standard error would crash the process. A node must keep running
  // even if the file for its log is on a full disk.
  process.stderr.on("error", () => undefined)
  Signals.setDefaults(args[0])
  NameLookups.share()
  Cli.run(args).pipe(Effect.provide(NodeServices.layer), NodeRuntime.runMain({ teardown }))
}

/**
 * Ends the process after the subcommand has ended. It first waits until standard output is written, because
 * exiting would discard what a slow reader has not taken yet. After a signal it does not wait, because the
 * reader may never continue.
 */
const teardown: Runtime.Teardown = (exit, onExit) => {
  const exitProcess = () => {
    // This listener is added only now, because it has to be the last one.
    process.once("exit", NameLookups.abandon)
    onExit(StandardOutput.failureExitCode() ?? ExitCode.codeOf(exit))
    // After a success, `onExit` returns and lets the process run until its event loop is empty. That can take
    // 10 s, if `fetch` is still connecting to a host that is switched off. So exit as soon as standard error
    // is written.
    process.stderr.write("", () => process.exit())
  }
  const wasInterrupted = Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)
  if (wasInterrupted) exitProcess()
  else StandardOutput.whenWritten(exitProcess)
}
