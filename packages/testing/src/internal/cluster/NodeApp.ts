/** The application inside one run of a node: a Layer that is built with the node's services, and ends with the node. */
import * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"

export interface Options {
  readonly layer: Layer.Layer<never, unknown, unknown>
  /** The services of the test. */
  readonly context: Context.Context<never>
  /** The services of the node. */
  readonly services: Effect.Effect<Context.Context<never>, never, Scope.Scope>
  readonly clock: Clock.Clock
  readonly seed: string
}

export interface NodeApp {
  /** Builds the layer. That may need a leader, and so other nodes and time. */
  readonly building: Fiber.Fiber<Context.Context<never>, unknown>
  /** Completes when the application begins to stop, or is killed. */
  readonly ended: Effect.Effect<void>
  /** Waits for the finalizers, while the node still runs. */
  readonly stop: Effect.Effect<void>
  /** Closes the node first, so that the finalizers cannot reach the cluster, and does not wait for them. */
  readonly kill: (closeNode: Effect.Effect<void>) => Effect.Effect<void>
}

export const start = Effect.fnUntraced(function* ({ clock, context, layer, seed, services }: Options) {
  const scope = yield* Scope.make()
  const ended = Deferred.makeUnsafe<void>()
  let isKilled = false
  // A finalizer that waits delays the interruption of other fibers. No timer may wake those in a dead process.
  const mortalClock: Clock.Clock = {
    currentTimeMillis: clock.currentTimeMillis,
    currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe(),
    currentTimeNanos: clock.currentTimeNanos,
    currentTimeNanosUnsafe: () => clock.currentTimeNanosUnsafe(),
    monotonicTimeNanos: clock.monotonicTimeNanos,
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe(),
    sleep: (duration) => Effect.flatMap(clock.sleep(duration), () => (isKilled ? Effect.never : Effect.void))
  }
  const inApp = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    effect.pipe(
      Random.withSeed(seed),
      Effect.provideService(Clock.Clock, mortalClock),
      Effect.provideContext(context as Context.Context<unknown>)
    ) as Effect.Effect<A, E>

  const whole = Layer.provideMerge(layer, Layer.effectContext(services))
  const building = yield* Effect.forkDetach(inApp(Layer.buildWithScope(Layer.fresh(whole), scope)), {
    startImmediately: true
  })
  const stop = inApp(Effect.andThen(Fiber.interrupt(building), Scope.close(scope, Exit.void)))
  const app: NodeApp = {
    building,
    ended: Deferred.await(ended),
    stop: Effect.andThen(Deferred.succeed(ended, undefined), stop),
    kill: (closeNode) =>
      Effect.gen(function* () {
        isKilled = true
        Deferred.doneUnsafe(ended, Effect.void)
        yield* closeNode
        yield* Effect.forkDetach(stop, { startImmediately: true })
      })
  }
  return app
})
