/**
 * What SIGHUP does to a process of `NodeRaft.launch`. By Node's default it would end the process without a
 * leadership transfer.
 */
import { ReloadRequested } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { isatty } from "node:tty"

/**
 * While `program` runs, SIGHUP runs `onReload`, and makes all its listeners and clients read their
 * certificates again.
 */
export const reloadCertificates =
  (onReload: Effect.Effect<void>) =>
  <A, E, R>(program: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.scopedWith((scope) =>
      Effect.gen(function* () {
        const hangUp = yield* Latch.make()
        const run = yield* Scope.provide(FiberSet.makeRuntime<never, unknown, never>(), scope)
        const hadTerminal = isatty(2)
        const listener = () => {
          // A terminal that closes sends SIGHUP too. Its node must not stay behind, holding the directory and
          // the ports.
          if (hadTerminal && !isatty(2)) process.emit("SIGTERM", "SIGTERM")
          else run(Effect.andThen(onReload, hangUp.release))
        }
        process.on("SIGHUP", listener)
        yield* Scope.addFinalizer(
          scope,
          Effect.sync(() => process.off("SIGHUP", listener))
        )
        return yield* Effect.updateService(program, ReloadRequested, Effect.raceFirst(hangUp.await))
      })
    )
