/**
 * Gives each _run_, the stored request that executes a workflow, handlers of its own. `DeletedRuns.ts`
 * installs this.
 *
 * Effect's engine assumes that an execution id has only one run. It caches the results of deferreds and
 * timers for as long as the workflow's entity is in memory (an activation, see `Activations.ts`). But an
 * operator can delete an approved order and start it again. The new run goes to the same entity, and would
 * get the old one's approval.
 *
 * So each run gets a new generation (handlers with an empty cache, see `Generation.ts`). When it arrives:
 *
 * 1. The router marks the old generation as replaced, and holds the entity's requests back.
 * 2. A background fiber stops the old generation, and builds the new handlers, which then get those requests.
 * 3. Step 2 has interrupted the old generation's unanswered requests, so Effect delivers them again. They are
 *    _stale_, and the router answers them itself.
 */
import { CurrentAddress } from "effect/cluster/Entity"
import type { EntityAddress } from "effect/cluster/EntityAddress"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import type * as Scope from "effect/Scope"
import { ActivationScope } from "./Activations.ts"
import { Generation } from "./Generation.ts"
import * as HandlerBuilds from "./HandlerBuilds.ts"
import { type Handlers, type Request, type Response, suspended } from "./HandlerBuilds.ts"
import { interruptName } from "./Runs.ts"

/**
 * What lasts for a whole activation. A router doesn't: after a defect, Effect asks for the entity's handlers
 * again, which makes a new router. That one continues with the same generation.
 */
interface Activation {
  readonly scope: Scope.Scope
  current: Generation
  /** The generation that has received each run and each deferred, by the id of the request. */
  readonly receivers: Map<bigint, Generation>
}

/**
 * What Effect has passed when it asked for the entity's handlers. A router needs it to build further ones.
 */
interface BuildInputs {
  /** The engine's effect that makes the handlers. */
  readonly engineBuild: Effect.Effect<Handlers>
  readonly context: Context.Context<never>
  /** Closes when Effect discards the handlers. */
  readonly scope: Scope.Scope
}

/** Returns the function that puts a router in front of the handlers which the engine builds for an entity. */
export const make = (storedRunId: (address: EntityAddress) => Effect.Effect<bigint | undefined>) => {
  const activations = new WeakMap<Scope.Scope, Activation>()

  const findOrBeginActivation = Effect.gen(function* () {
    const scope = yield* ActivationScope
    const existing = activations.get(scope)
    if (existing !== undefined) return existing
    const address = yield* CurrentAddress
    const first = new Generation(address, yield* storedRunId(address), scope)
    const activation: Activation = { scope, current: first, receivers: new Map() }
    activations.set(scope, activation)
    return activation
  })

  return Effect.fnUntraced(function* (engineBuild: Effect.Effect<Handlers>) {
    const inputs: BuildInputs = { engineBuild, context: yield* Effect.context(), scope: yield* Effect.scope }
    const activation = yield* findOrBeginActivation
    const handlers = yield* activation.current.buildHandlers(engineBuild)
    const router = new Router(activation, inputs, handlers)
    return HandlerBuilds.toHandlers(Object.keys(handlers), (tag, request) => router.handle(tag, request))
  })
}

/** Passes each request of an entity to the handlers of the current generation. */
class Router {
  private readonly activation: Activation
  private readonly inputs: BuildInputs
  /** The current generation's handlers. While they are still being built, this holds requests back. */
  private handlers: HandlerBuilds.Build

  constructor(activation: Activation, inputs: BuildInputs, handlers: Handlers) {
    this.activation = activation
    this.inputs = inputs
    this.handlers = HandlerBuilds.fromHandlers(handlers)
  }

  handle(tag: string, request: Request): Response {
    if (tag === "run") return this.handleRun(request)
    if (tag === "deferred") return this.handleDeferred(request)
    // The others, such as activities, put nothing into the engine's cache of deferreds.
    return this.handlers.handle(tag, request)
  }

  private handleRun(request: Request): Response {
    // A stale run was deleted, so the state machine ignores its reply.
    if (this.isStale(request)) return suspended
    // An execution id has one stored run at a time, so any other run has taken the current one's place.
    if (request.requestId !== this.activation.current.runId) this.replaceGeneration(request.requestId)

    const generation = this.activation.current
    this.activation.receivers.set(request.requestId, generation)
    // The engine's response is an effect inside an `Rpc.fork`, which `wrapMap` keeps.
    return Rpc.wrapMap(this.handlers.handle("run", request), (handleRun) => generation.execute(handleRun))
  }

  private handleDeferred(request: Request): Response {
    // The engine would give the same reply, but would also cache the deferred for the new run.
    if (this.isStale(request)) return Effect.succeed(request.payload.exit)

    const generation = this.activation.current
    this.activation.receivers.set(request.requestId, generation)
    if (request.payload.name === interruptName) generation.interruptArrived.openUnsafe()
    return this.handlers.handle("deferred", request)
  }

  private isStale({ requestId }: Request): boolean {
    return this.activation.receivers.get(requestId)?.isReplaced === true
  }

  /** Steps 1 and 2 of the header. The switch is synchronous, so no later request reaches the old handlers. */
  private replaceGeneration(runId: bigint): void {
    const { context, engineBuild, scope } = this.inputs
    const oldHandlers = this.handlers
    const old = this.activation.current
    const next = new Generation(old.address, runId, this.activation.scope)

    const stopOldAndBuildNext = Effect.gen(function* () {
      // The old handlers may still be under construction, which must end before their scope is closed.
      yield* oldHandlers.awaitEnd
      yield* old.stop()
      const handlers = yield* next.buildHandlers(engineBuild)
      // If a third run has arrived meanwhile, the requests that wait for these handlers are stale. An
      // interrupted build interrupts them too, so they come back to the router as in step 3.
      if (next.isReplaced) return yield* Effect.interrupt
      return handlers
    })

    old.isReplaced = true
    this.activation.current = next
    this.handlers = HandlerBuilds.forkUnsafe(stopOldAndBuildNext, context, scope)
  }
}
