/**
 * Gives each _run_, the stored request that executes a workflow, handlers of its own. `DeletedRuns.ts`
 * installs this, and says when one execution id gets a second run.
 *
 * Effect's engine assumes that this never happens. For as long as a workflow's entity is in memory (an
 * activation, see `Activations.ts`), the engine caches the results of its deferreds, timers and interrupt. A
 * second run goes to the same entity, and would get the first one's approval or skip its sleep.
 *
 * So an activation is divided into _generations_, one for each run. When a run with another id arrives:
 *
 * 1. The `Router` switches to a new generation at once, and holds all requests back.
 * 2. A background fiber stops the old run. The engine then builds new handlers, with an empty cache.
 * 3. Effect delivers the requests that step 2 has interrupted again. The `Router` recognizes those of the old
 *    run by their ids, and answers them itself.
 */
import { CurrentAddress } from "effect/cluster/Entity"
import type { EntityAddress } from "effect/cluster/EntityAddress"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Rpc from "effect/rpc/Rpc"
import * as Scope from "effect/Scope"
import { ActivationScope } from "./Activations.ts"
import * as HandlerBuilds from "./HandlerBuilds.ts"
import { type Handlers, type Request, type Response, suspended } from "./HandlerBuilds.ts"
import { interruptName } from "./Runs.ts"

export interface Generation {
  readonly address: EntityAddress
  /** The id of its run; `undefined` if the activation began while no such workflow was stored. */
  readonly runId: bigint | undefined
  /** What the engine takes for the scope of the activation. */
  readonly scope: Scope.Closeable
  /** The ids of the run and of the deferreds that its handlers were given. */
  readonly requestIds: Set<bigint>
  /** The fiber that has executed the run most recently. */
  fiber: Fiber.Fiber<unknown, unknown> | undefined
  /** Set when the next generation begins. `DeletedRuns.ts` then drops whatever the old run still sends. */
  isReplaced: boolean
  /** Opens when the workflow's interrupt is delivered. Steps wait for that (see `InterruptArrival.ts`). */
  readonly interruptArrived: Latch.Latch
}

interface Activation {
  readonly scope: Scope.Scope
  current: Generation
  /** The `requestIds` of all earlier generations. */
  readonly replacedIds: Set<bigint>
}

/** The generation of the workflow that the current fiber executes; `undefined` outside a workflow. */
export const CurrentGeneration = Context.Reference<Generation | undefined>(
  "@effect-raft/workflows/Generation",
  { defaultValue: () => undefined }
)

/** Returns the function that wraps the engine's build of a workflow's handlers. */
export const make = (storedRunId: (address: EntityAddress) => Effect.Effect<bigint | undefined>) => {
  /** After a defect, Effect builds an entity's handlers again within the same activation. */
  const activations = new WeakMap<Scope.Scope, Activation>()

  return Effect.fnUntraced(function* (build: Effect.Effect<Handlers>) {
    const address = yield* CurrentAddress
    const scope = yield* ActivationScope
    const factory: HandlerFactory = { build, context: yield* Effect.context(), scope: yield* Effect.scope }

    let activation = activations.get(scope)
    if (activation === undefined) {
      const runId = yield* storedRunId(address)
      activation = { scope, current: makeGeneration(address, runId, scope), replacedIds: new Set() }
      activations.set(scope, activation)
    }

    const firstHandlers = yield* makeHandlers(activation.current, factory)
    const router = new Router(activation, factory, firstHandlers)
    return HandlerBuilds.toHandlers(Object.keys(firstHandlers), (tag, request) => router.handle(tag, request))
  })
}

/** Passes each request of an entity to the handlers of the current generation. */
class Router {
  private readonly activation: Activation
  private readonly factory: HandlerFactory
  /** The build of the current generation's handlers. It holds requests back until they exist. */
  private currentBuild: HandlerBuilds.Build

  constructor(activation: Activation, factory: HandlerFactory, firstHandlers: Handlers) {
    this.activation = activation
    this.factory = factory
    this.currentBuild = HandlerBuilds.fromHandlers(firstHandlers)
  }

  handle(tag: string, request: Request): Response {
    if (tag === "run") return this.handleRun(request)
    if (tag === "deferred") return this.handleDeferred(request)
    return this.currentBuild.handle(tag, request)
  }

  private handleRun(request: Request): Response {
    // Stopping a generation interrupts its run, which Effect then delivers again. It must not be executed.
    if (this.activation.replacedIds.has(request.requestId)) return suspended

    // Even the first run is new if an early signal has activated the entity before that run was stored.
    const isNewRun = request.requestId !== this.activation.current.runId
    if (isNewRun) this.replaceGeneration(request.requestId)
    const generation = this.activation.current
    generation.requestIds.add(request.requestId)
    return Rpc.wrapMap(this.currentBuild.handle("run", request), (execute) => executeIn(generation, execute))
  }

  private handleDeferred(request: Request): Response {
    const { current, replacedIds } = this.activation
    // Effect also delivers the deferreds of a stopped generation again. The new one must not cache them.
    if (replacedIds.has(request.requestId)) return Effect.succeed(request.payload.exit)
    current.requestIds.add(request.requestId)
    if (request.payload.name === interruptName) current.interruptArrived.openUnsafe()
    return this.currentBuild.handle("deferred", request)
  }

  /**
   * Begins the generation of a new run. The switch is synchronous, so no later request reaches the old
   * handlers. Those requests wait while a background fiber stops the old generation and builds new handlers.
   */
  private replaceGeneration(runId: bigint): void {
    const { activation, factory } = this
    const old = activation.current
    const next = switchGeneration(activation, runId)

    // The old handlers may still be under construction. That must end before their scope is closed.
    const awaitOldHandlers = this.currentBuild.awaitEnd
    const buildNext = awaitOldHandlers.pipe(
      Effect.andThen(stop(old)),
      Effect.andThen(makeHandlers(next, factory)),
      Effect.tap(() => interruptIfReplaced(next))
    )
    this.currentBuild = HandlerBuilds.forkUnsafe(buildNext, factory.context, factory.scope)
  }
}

/** Marks the current generation as replaced, and returns the one that takes its place. */
const switchGeneration = (activation: Activation, runId: bigint): Generation => {
  const old = activation.current
  old.isReplaced = true
  for (const id of old.requestIds) activation.replacedIds.add(id)
  activation.current = makeGeneration(old.address, runId, activation.scope)
  return activation.current
}

/**
 * Stops a generation without running its compensations, as `delete --force` promises. Closing the scope makes
 * the engine drop them. That comes first, because interrupting the fiber would run them.
 */
const stop = ({ fiber, scope }: Generation): Effect.Effect<void> =>
  Effect.andThen(Scope.close(scope, Exit.void), fiber === undefined ? Effect.void : Fiber.interrupt(fiber))

/**
 * A third run can arrive while the handlers of the second are being built. Interrupting that build also
 * interrupts the requests that wait for it. Effect delivers them again, and the `Router` then sorts them
 * out.
 */
const interruptIfReplaced = (generation: Generation): Effect.Effect<void> =>
  generation.isReplaced ? Effect.interrupt : Effect.void

const makeGeneration = (
  address: EntityAddress,
  runId: bigint | undefined,
  activationScope: Scope.Scope
): Generation => ({
  address,
  runId,
  scope: Scope.forkUnsafe(activationScope),
  requestIds: new Set(),
  fiber: undefined,
  isReplaced: false,
  interruptArrived: Latch.makeUnsafe()
})

/**
 * The engine's effect that makes an entity's handlers, with the context and the scope that Effect gave it.
 */
interface HandlerFactory {
  readonly build: Effect.Effect<Handlers>
  readonly context: Context.Context<never>
  readonly scope: Scope.Scope
}

/** The engine keeps one cache for each `ActivationScope`, so these handlers get the generation's own. */
const makeHandlers = (generation: Generation, { build, context }: HandlerFactory): Effect.Effect<Handlers> =>
  Effect.provideContext(build, Context.add(context, ActivationScope, generation.scope))

/** Executes a run, unless its generation was replaced before it could begin. */
const executeIn = (
  generation: Generation,
  execute: Effect.Effect<unknown, unknown>
): Effect.Effect<unknown, unknown> =>
  Effect.withFiber((fiber) => {
    if (generation.isReplaced) return suspended
    generation.fiber = fiber
    return Effect.provideService(execute, CurrentGeneration, generation)
  })
