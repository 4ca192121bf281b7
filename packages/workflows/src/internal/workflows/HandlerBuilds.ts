/**
 * Builds the handlers of a workflow's entity in a fiber of their own, and holds the entity's requests back
 * until that _build_ has ended. `Activations.ts` does so for a new entity, and `RunRouter.ts` for a new run.
 *
 * If a build dies, so do the requests. Effect then logs the defect, builds the handlers again after a
 * backoff, and delivers those requests again. It also delivers them again if the build is interrupted.
 */
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Rpc from "effect/rpc/Rpc"
import type * as Scope from "effect/Scope"
import { Suspended } from "effect/workflow/Workflow"

export interface Request {
  readonly requestId: bigint
  readonly payload: { readonly name?: unknown; readonly exit?: unknown }
}
export type Response = Rpc.WrapperOr<Effect.Effect<unknown, unknown>>
type Handler = (request: Request) => Response

/** By the tag of their requests, such as "run" (see `Runs.ts`). */
export type Handlers = Readonly<Record<string, Handler>>

export interface Build {
  /** Passes a request to its handler, as soon as that exists. */
  readonly handle: (tag: string, request: Request) => Response
  /** Waits until the build has ended, in whichever way. */
  readonly awaitEnd: Effect.Effect<void>
}

/** The reply of a run or an activity that has no result yet. */
export const suspended: Effect.Effect<Suspended> = Effect.sync(() => new Suspended({}))

/** Starts a build in a new fiber, which is interrupted when `scope` closes. */
export const forkUnsafe = (
  build: Effect.Effect<Handlers>,
  context: Context.Context<never>,
  scope: Scope.Scope
): Build => {
  const built = Deferred.makeUnsafe<Handlers>()
  /** Set when the build has succeeded, and the requests that were waiting have reached their handlers. */
  let readyHandlers: Handlers | undefined
  // A failed build is reported through the requests that wait for it, so this fiber must not die of it too.
  const noteReady = Effect.map(Effect.exit(Deferred.await(built)), (exit) => {
    if (Exit.isSuccess(exit)) readyHandlers = exit.value
  })
  // `noteReady` runs after the waiting requests have been resumed, so no later request overtakes them.
  build.pipe(Deferred.into(built), Effect.andThen(noteReady), Effect.runForkWith(context), Fiber.runIn(scope))

  const handle = (tag: string, request: Request): Response => {
    if (readyHandlers !== undefined) return readyHandlers[tag]!(request)
    // No run has begun, so an earlier execution has sent this activity. It must not wait, because a
    // cancellation would then be saved as its result. If the run needs it, the engine resets this reply.
    if (tag === "activity") return Rpc.fork(suspended)
    return Rpc.fork(Effect.flatMap(Deferred.await(built), (handlers) => Rpc.unwrap(handlers[tag]!(request))))
  }
  return { handle, awaitEnd: Effect.asVoid(Effect.exit(Deferred.await(built))) }
}

/** A build that has already succeeded. */
export const fromHandlers = (handlers: Handlers): Build => ({
  handle: (tag, request) => handlers[tag]!(request),
  awaitEnd: Effect.void
})

/** Makes a handler for each tag, which calls `handle`. */
export const toHandlers = (tags: Iterable<string>, handle: Build["handle"]): Handlers =>
  Object.fromEntries(Array.from(tags, (tag) => [tag, (request: Request) => handle(tag, request)]))
