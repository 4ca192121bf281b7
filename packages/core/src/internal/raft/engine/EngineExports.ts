/**
 * Opens exports of the user's storage engine, an `OnDiskStateMachine`, for `Engine`. An _export_ is a stream
 * of the engine's state, which the engine _pins_ at one log index until the export is closed. An _install_
 * replaces all of the engine's data, and closes the open exports first.
 *
 * If the engine fails to pin its state or to stream it, the caller gets a `StorageError`, and the node keeps
 * running.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { describeError } from "../../util/ErrorText.ts"
import type { OnDiskStateMachine } from "../ports/OnDiskStateMachine.ts"
import { type EngineCalls, stuckSeconds, warnIfStuck } from "./EngineCalls.ts"
import type { EngineReads } from "./EngineReads.ts"
import * as Position from "./Position.ts"

interface Options {
  readonly machine: OnDiskStateMachine["Service"]
  readonly calls: EngineCalls
  readonly reads: EngineReads
  /** The current parent of the Scopes of all open exports. */
  readonly exportsScope: () => Scope.Scope
  /** The Scope of the calls to the engine that run in fibers of their own. */
  readonly callScope: Scope.Scope
  readonly nodeScope: Scope.Scope
}

/**
 * Returns a function that pins the current state until the caller's Scope closes, and returns the stream of
 * its bytes. An install or a stop closes the export earlier, and its stream then fails.
 *
 * `describe` is called while the state is pinned and before any further command is applied, so it sees the
 * index of the exported state. Its result is returned as `description`.
 */
export const makeOpen = ({ calls, callScope, exportsScope, machine, nodeScope, reads }: Options) =>
  Effect.fnUntraced(function* <A>(describe: () => A) {
    const scope = yield* Scope.fork(exportsScope())
    const engineScope = yield* forkScopeForEngine(scope)
    let isClosed = false
    // Finalizers run in reverse order, so this one refuses new reads before the engine releases its export.
    yield* Scope.addFinalizer(
      scope,
      Effect.sync(() => {
        isClosed = true
      })
    )

    const pin = calls.oneAtATime("export", () => {
      if (reads.isReplacing()) return refuseExport()
      const engineExport = Scope.provide(machine.export, engineScope)
      return Effect.map(engineExport, (bytes) => ({ bytes, description: describe() }))
    })
    // The pin runs in a fiber of its own, for the same reason as in `Engine`'s `detached`. If the caller
    // leaves while it is still running, the caller does not wait, and the export is closed in the background
    // once the pin has ended.
    const pinFiber = yield* Effect.acquireRelease(Effect.forkIn(pin, callScope), (fiber, exit) => {
      const hasEnded = fiber.pollUnsafe() !== undefined
      if (hasEnded) return Scope.close(scope, exit)
      return Effect.forkIn(Effect.andThen(Fiber.await(fiber), Scope.close(scope, exit)), nodeScope)
    })
    const { bytes, description } = yield* Effect.catchCause(
      warnIfStuck(Fiber.join(pinFiber), exportIsStuck),
      (cause) => failExport(Cause.squash(cause))
    )
    return { bytes: guardExportStream(bytes, reads, () => isClosed), description }
  })

/**
 * Wraps the engine's stream of an export. Fetching each chunk counts as a read, so it cannot overlap an
 * install, and it is refused once the export is closed. Any failure of the engine's stream becomes a
 * `StorageError`.
 */
const guardExportStream = (
  bytes: Stream.Stream<Uint8Array, unknown>,
  reads: EngineReads,
  isClosed: () => boolean
) => {
  const withStorageErrors = Stream.catchCause(bytes, (cause) =>
    Stream.fromEffect(failExport(Cause.squash(cause)))
  )
  return Stream.transformPull(withStorageErrors, (pull) => {
    const guardedPull = Effect.suspend(() =>
      isClosed() ? refuseExport() : reads.run(warnIfStuck(pull, exportIsStuck), refuseExport)
    )
    return Effect.succeed(guardedPull)
  })
}

const failExport = (cause: unknown) => Effect.fail(Position.toIoFailed("export", cause))

const refuseExport = () => failExport("the node has stopped, or a leader's snapshot is replacing its state")

const exportIsStuck = `An export of the state machine has produced no bytes for ${stuckSeconds} s, and any follower that needs the copy stays behind. Check the engine and its disk, or transfer the leadership`

/**
 * Makes the Scope that the engine's `export` gets, which closes with `parent`. If one of the engine's
 * finalizers fails, that is only logged. It would otherwise stop the leader, and then each next leader that
 * makes an export for the same follower.
 */
const forkScopeForEngine = (parent: Scope.Scope) => {
  const scope = Scope.makeUnsafe()
  const close = (exit: Exit.Exit<unknown, unknown>) =>
    Effect.catchDefect(Scope.close(scope, exit), (defect) =>
      Effect.logWarning(`An export of the state machine could not be closed: ${describeError(defect)}`)
    )
  return Effect.as(Scope.addFinalizerExit(parent, close), scope)
}
