/**
 * Lets a runner activate many workflows at once. An _activation_ is the time for which a workflow's entity is
 * in memory. It begins with a message for the entity, and ends when the entity is idle or its shard moves.
 * `RaftClusterStorage.layer` puts this around Effect's `Sharding`, through which the workflow engine
 * registers its entities.
 *
 * One fiber of Effect delivers all messages of a runner, and waits while a new entity builds its handlers.
 * For a workflow, that build reads the storage, which takes round trips to a quorum. So this file gives
 * Effect handlers at once, and builds the real ones in the background (see `HandlerBuilds.ts`).
 */
import type { CurrentAddress } from "effect/cluster/Entity"
import { Sharding } from "effect/cluster/Sharding"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { isWorkflowEntity } from "../machine/Message.ts"
import * as HandlerBuilds from "./HandlerBuilds.ts"

/**
 * The engine keeps one cache for each value of this service, and drops a workflow's compensations when the
 * scope closes. Effect does not export it, so this repeats its key. If Effect changed the key, every workflow
 * would fail to start, and so would the tests.
 */
export class ActivationScope extends Context.Service<ActivationScope, Scope.Scope>()(
  "effect/cluster/internal/CurrentActivationScope"
) {}

/**
 * How many workflows a runner activates at a time. If the cluster is overloaded and reads are slow, new
 * workflows thus begin more slowly, and those that have begun can finish.
 */
const maxConcurrentBuilds = 64

const make = Effect.gen(function* () {
  const sharding = yield* Sharding
  const buildPermits = Semaphore.makeUnsafe(maxConcurrentBuilds)
  /** After a defect, Effect builds an entity's handlers again, and they must get the same scope. */
  const lastingScopes = new WeakMap<Scope.Scope, Scope.Scope>()

  const buildInBackground = Effect.fnUntraced(function* (
    build: Effect.Effect<HandlerBuilds.Handlers>,
    tags: Iterable<string>
  ) {
    // When this function has returned, Effect adds the finalizer that lets a stopping entity finish its work.
    // Finalizers run newest first. So a scope that the background build forked later would close before that
    // work is done, and a workflow would lose its compensations. We therefore fork the handlers' scope now.
    const lastingScope = lastingScopes.getOrInsertComputed(yield* ActivationScope, Scope.forkUnsafe)
    const context = Context.add(yield* Effect.context(), ActivationScope, lastingScope)
    const { handle } = HandlerBuilds.forkUnsafe(buildPermits.withPermit(build), context, yield* Effect.scope)
    return HandlerBuilds.toHandlers(tags, handle)
  })

  return Sharding.of({ ...sharding, registerEntity: aroundBuilds(sharding, buildInBackground) })
})

export const layer: Layer.Layer<Sharding, never, Sharding> = Layer.effect(Sharding, make)

/** Returns a build of a workflow's handlers that replaces the engine's. `tags` are those of its requests. */
type WrapBuild = (
  build: Effect.Effect<HandlerBuilds.Handlers>,
  tags: ReadonlyArray<string>
) => Effect.Effect<HandlerBuilds.Handlers, never, CurrentAddress | ActivationScope | Scope.Scope>

/** Returns a `registerEntity` that wraps the builds of workflows, and leaves other entities alone. */
export const aroundBuilds =
  (sharding: Sharding["Service"], wrap: WrapBuild): Sharding["Service"]["registerEntity"] =>
  (entity, build, options) => {
    if (!isWorkflowEntity(entity.type)) return sharding.registerEntity(entity, build, options)
    // `registerEntity` is generic in the handlers, and the engine does not export the type of its own.
    const engineBuild = build as unknown as Effect.Effect<HandlerBuilds.Handlers>
    const wrappedBuild = wrap(engineBuild, Array.from(entity.protocol.requests.keys()))
    return sharding.registerEntity(entity, wrappedBuild as unknown as typeof build, options)
  }
