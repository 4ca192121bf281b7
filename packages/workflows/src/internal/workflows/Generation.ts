/**
 * A _generation_ is what a runner keeps in memory for one _run_, the stored request that executes a workflow:
 * the engine's handlers with their cache, and the fiber of the workflow's function. If the run is deleted and
 * another one gets its execution id, `RunRouter.ts` _replaces_ the generation.
 */
import type { EntityAddress } from "effect/cluster/EntityAddress"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { ActivationScope } from "./Activations.ts"
import { type Handlers, suspended } from "./HandlerBuilds.ts"

/** The generation of the workflow that the current fiber executes; `undefined` outside a workflow. */
export const CurrentGeneration = Context.Reference<Generation | undefined>(
  "@effect-raft/workflows/Generation",
  { defaultValue: () => undefined }
)

/**
 * Waits until an interrupt arrives for the current workflow. It misses one that was answered before the
 * entity was last loaded into memory, but the engine then starts no step.
 */
export const awaitWorkflowInterrupt: Effect.Effect<void> = CurrentGeneration.use(
  (generation) => generation?.interruptArrived.await ?? Effect.never
)

export class Generation {
  readonly address: EntityAddress
  /** The id of the run; `undefined` if no run was stored when the entity was loaded into memory. */
  readonly runId: bigint | undefined
  /** `RunRouter.ts` opens this when the workflow's interrupt is delivered, so that a running step notices. */
  readonly interruptArrived: Latch.Latch = Latch.makeUnsafe()
  /** `RunRouter.ts` sets this when the next run arrives, some time before `stop` has ended this one. */
  isReplaced = false
  /** The engine ties its cache and the workflow's compensations to this scope. */
  private readonly scope: Scope.Closeable
  /** The fiber of the latest `execute`. A run is executed again each time that its workflow wakes. */
  private fiber: Fiber.Fiber<unknown, unknown> | undefined

  /** The generation ends at the latest when `activationScope` closes. */
  constructor(address: EntityAddress, runId: bigint | undefined, activationScope: Scope.Scope) {
    this.address = address
    this.runId = runId
    this.scope = Scope.forkUnsafe(activationScope)
  }

  /**
   * The engine keeps one cache for each `ActivationScope`, so handlers with a new scope have an empty one.
   */
  buildHandlers(engineBuild: Effect.Effect<Handlers>): Effect.Effect<Handlers> {
    return Effect.provideService(engineBuild, ActivationScope, this.scope)
  }

  /** Executes the engine's handler of the run, unless the generation was replaced before it could begin. */
  execute(handleRun: Effect.Effect<unknown, unknown>): Effect.Effect<unknown, unknown> {
    return Effect.withFiber((fiber) => {
      if (this.isReplaced) return suspended
      this.fiber = fiber
      return Effect.provideService(handleRun, CurrentGeneration, this)
    })
  }

  /**
   * Stops the run without its compensations, as `delete --force` promises. Closing the scope makes the engine
   * drop them. That comes first, because interrupting the fiber would run them.
   */
  stop(): Effect.Effect<void> {
    const interruptFiber = Effect.suspend(() =>
      this.fiber === undefined ? Effect.void : Fiber.interrupt(this.fiber)
    )
    return Effect.andThen(Scope.close(this.scope, Exit.void), interruptFiber)
  }
}
