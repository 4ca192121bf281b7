/**
 * How the CLI's process reacts to signals.
 *
 * By default, many signals kill a Node process without running its finalizers: a leader would not transfer
 * its leadership, and `lock` would leave its command running. {@link setDefaults} makes them stop the process
 * gracefully instead. A subcommand can give them another meaning with {@link on}.
 *
 * These signals are special:
 *
 * - SIGINT and SIGTERM belong to `NodeRuntime.runMain`, which interrupts the subcommand.
 * - SIGUSR1 would open a debugger that every local user can reach. `main.ts` prevents that with a listener
 *   that does nothing, before this module is loaded.
 * - SIGQUIT gets no default listener, so that it still ends a process whose event loop is blocked.
 */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"

/**
 * The signals, apart from the special ones above, that terminate a process without indicating a fault in it.
 * SIGPROF is left out, because it belongs to V8's profiler.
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

/** The signals that are free for a subcommand to ignore or to forward, with {@link on}. */
export const free: ReadonlyArray<NodeJS.Signals> = ["SIGUSR1", ...terminating]

/**
 * From now on, each of the `terminating` signals acts as SIGTERM, unless something else listens for it when
 * it arrives.
 */
export const setDefaults = (subcommand: string | undefined): void => {
  // For a node, SIGHUP means to reload the certificates, but `NodeRaft.launch` listens for it only after the
  // modules have loaded. This listener keeps an earlier SIGHUP from stopping the node. No reload is missed,
  // because the node has not read its certificates yet.
  if (subcommand === "serve") process.on("SIGHUP", () => undefined)
  for (const signal of terminating) {
    process.on(signal, () => {
      const isOnlyListener = process.listenerCount(signal) === 1
      if (isOnlyListener) process.emit("SIGTERM", "SIGTERM")
    })
  }
}

/**
 * Runs `handle` in a new fiber whenever one of these signals arrives, until the Scope closes. During that
 * time, these signals don't act as {@link setDefaults} has made them.
 */
export const on = Effect.fnUntraced(function* (
  signals: ReadonlyArray<NodeJS.Signals>,
  handle: (signal: NodeJS.Signals) => Effect.Effect<void>
): Effect.fn.Return<void, never, Scope.Scope> {
  const fork = yield* FiberSet.makeRuntime<never, void, never>()
  const listener = (signal: NodeJS.Signals) => {
    fork(handle(signal))
  }
  yield* Effect.acquireRelease(
    Effect.sync(() => signals.forEach((signal) => process.on(signal, listener))),
    () => Effect.sync(() => signals.forEach((signal) => process.off(signal, listener)))
  )
})
