/**
 * Handles SIGHUP for `NodeRaft.launch`. By default, Node.js would end the process at once, without a
 * leadership transfer. Instead, the signal reloads the TLS certificates, or stops the node gracefully if it
 * comes from a terminal that has closed.
 */
import { ReloadRequested } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { isatty } from "node:tty"

const stderrFd = 2

/**
 * While `program` runs, each SIGHUP runs `onReload`, and then makes all of the program's servers and clients
 * read their certificates again.
 */
export const reloadCertificates =
  (onReload: Effect.Effect<void>) =>
  <A, E, R>(program: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.scopedWith((scope) =>
      Effect.gen(function* () {
        // The latch is never opened. Each signal calls `release`, which wakes only the fibers that are
        // waiting at that moment, so they can wait again for the next signal.
        const hangUp = yield* Latch.make()
        const runFork = yield* Scope.provide(FiberSet.makeRuntime<never, unknown, never>(), scope)
        const hadTerminal = isatty(stderrFd)
        const onHangUp = () => {
          // A terminal that closes sends SIGHUP too. A node that was started in it must then stop, as on
          // SIGTERM, or it would stay behind and hold on to its directory and ports.
          const hasTerminalClosed = hadTerminal && !isatty(stderrFd)
          if (hasTerminalClosed) process.emit("SIGTERM", "SIGTERM")
          else runFork(Effect.andThen(onReload, hangUp.release))
        }
        process.on("SIGHUP", onHangUp)
        yield* Scope.addFinalizer(
          scope,
          Effect.sync(() => process.off("SIGHUP", onHangUp))
        )
        // Whoever has loaded certificates waits for `ReloadRequested`. The race keeps any trigger that the
        // caller has provided.
        return yield* Effect.updateService(program, ReloadRequested, Effect.raceFirst(hangUp.await))
      })
    )
