/**
 * Gives each _run_, the stored request that executes a workflow, handlers of its own. `DeletedRuns.ts`
 * installs this, and says when one execution id gets a second run.
 *
 * Effect's engine assumes that this never happens. For as long as a workflow's entity is in memory (an
 * activation, see `Activations.ts`), the engine caches the results of its deferreds, timers and interrupt. A
 * second run goes to the same entity, and would get the first one's approval or skip its sleep.
 *
 * So an activation is divided into _generations_, one for each run. When a run with another id arrives, the
 * old one is stopped, and the engine builds new handlers, with an empty cache.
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
  /** Set when the next generation begins. */
  isReplaced: boolean
  /** Opens when the workflow's interrupt is delivered to this generation. */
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
    const builder: Builder = { build, context: yield* Effect.context(), scope: yield* Effect.scope }

    let activation = activations.get(scope)
    if (activation === undefined) {
      const runId = yield* storedRunId(address)
      activation = { scope, current: makeGeneration(address, runId, scope), replacedIds: new Set() }
      activations.set(scope, activation)
    }

    const firstHandlers = yield* buildFor(activation.current, builder)
    const router = new Router(activation, builder, firstHandlers)
    return HandlerBuilds.toHandlers(Object.keys(firstHandlers), (tag, request) => router.handle(tag, request))
  })
}

/** Passes each request of an entity to the handlers of the current generation. */
class Router {
  private readonly activation: Activation
  private readonly builder: Builder
  /** The build of the current generation's handlers. It holds requests back until they exist. */
  private currentBuild: HandlerBuilds.Build

  constructor(activation: Activation, builder: Builder, firstHandlers: Handlers) {
    this.activation = activation
    this.builder = builder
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
    if (request.requestId !== this.activation.current.runId) this.replaceGeneration(request.requestId)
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
   * Begins the generation of a new run. The switch is synchronous, so that the old run saves nothing more,
   * and no later request reaches the old handlers. A background fiber then stops the old generation, and
   * builds the new handlers.
   */
  private replaceGeneration(runId: bigint): void {
    const { activation, builder } = this
    const old = activation.current
    old.isReplaced = true
    for (const id of old.requestIds) activation.replacedIds.add(id)
    const generation = makeGeneration(old.address, runId, activation.scope)
    activation.current = generation

    const stopOldAndBuild = this.currentBuild.awaitEnd.pipe(
      // Closing the scope makes the engine drop the old run's compensations, as `delete --force` promises.
      // It comes first, because the interruption would run them.
      Effect.andThen(Scope.close(old.scope, Exit.void)),
      Effect.andThen(old.fiber === undefined ? Effect.void : Fiber.interrupt(old.fiber)),
      Effect.andThen(buildFor(generation, builder)),
      // If this generation was replaced meanwhile, the requests that wait for it are interrupted too.
      Effect.tap(() => (generation.isReplaced ? Effect.interrupt : Effect.void))
    )
    this.currentBuild = HandlerBuilds.forkUnsafe(stopOldAndBuild, builder.context, builder.scope)
  }
}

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

/** The engine's build of an entity's handlers, with the context and the scope that Effect has given it. */
interface Builder {
  readonly build: Effect.Effect<Handlers>
  readonly context: Context.Context<never>
  readonly scope: Scope.Scope
}

/** The engine keeps one cache for each `ActivationScope`, so these handlers get the generation's own. */
const buildFor = (generation: Generation, { build, context }: Builder): Effect.Effect<Handlers> =>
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
