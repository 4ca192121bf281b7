/**
 * Signal handling. By default in Node, SIGUSR1 opens a debugger that every local user can reach, and the
 * others kill the process without running its finalizers: a leader would not transfer leadership, and `lock`
 * would leave its command running.
 *
 * SIGINT and SIGTERM belong to `NodeRuntime.runMain`. SIGQUIT still ends a process whose event loop is
 * blocked.
 */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"

/**
 * The other signals that terminate a process without indicating a fault in it. SIGPROF belongs to V8's
 * profiler.
 */
const terminating = [
  "SIGHUP",
  "SIGUSR2",
  "SIGALRM",
  "SIGVTALRM",
  "SIGXCPU",
  "SIGIO",
  "SIGPWR",
  "SIGSTKFLT"
] as const

/** The signals that a command can handle with {@link on}. */
export const free: ReadonlyArray<NodeJS.Signals> = ["SIGUSR1", ...terminating]

/**
 * From now on, free signals act as SIGTERM unless something else listens for them. `main.ts` has already
 * disabled SIGUSR1.
 */
export const setDefaults = (command: string | undefined): void => {
  // A reload must not stop a node whose modules are still loading. It has read no certificates yet, so
  // nothing is missed.
  if (command === "serve") process.on("SIGHUP", () => undefined)
  for (const signal of terminating) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.emit("SIGTERM", "SIGTERM")
    })
  }
}

/** Handles these signals until the Scope closes. */
export const on = Effect.fnUntraced(function* (
  signals: ReadonlyArray<NodeJS.Signals>,
  handle: (signal: NodeJS.Signals) => Effect.Effect<void>
): Effect.fn.Return<void, never, Scope.Scope> {
  const run = yield* FiberSet.makeRuntime<never, void, never>()
  const listener = (signal: NodeJS.Signals) => void run(handle(signal))
  yield* Effect.acquireRelease(
    Effect.sync(() => signals.forEach((signal) => process.on(signal, listener))),
    () => Effect.sync(() => signals.forEach((signal) => process.off(signal, listener)))
  )
})
