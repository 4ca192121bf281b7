/**
 * The application inside one run of a node: a Layer that is built with the node's services, and ends with the
 * node.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import { IsRepeatable } from "@effect-raft/core/unstable"
import type { Host } from "../network/Rpc.ts"
import { afterEachSleep } from "../time/Time.ts"

export interface Options {
  readonly layer: Layer.Layer<never, unknown, unknown>
  /** The services of the test. */
  readonly context: Context.Context<never>
  /**
   * The services of the node. They are told whether this run has been killed, and get a seed that is its own.
   */
  readonly services: (run: Run) => Effect.Effect<Context.Context<never>, never, Scope.Scope>
  readonly clock: Clock.Clock
  readonly seed: string
}

export interface Run {
  readonly seed: string
  readonly isKilled: () => boolean
}

export interface NodeApp {
  /** Builds the layer. That may need a leader, and so other nodes and time. */
  readonly building: Fiber.Fiber<Context.Context<never>, unknown>
  readonly serve: Host["serve"]
  /**
   * Waits for the finalizers, while the node still runs. The wait ends if the application is killed
   * meanwhile.
   */
  readonly stop: Effect.Effect<void>
  /** Stops its timers and its calls. Close the node next, so that the finalizers cannot reach the cluster. */
  readonly kill: () => void
  /** Runs the finalizers of an application that was killed, and does not wait for them. */
  readonly release: Effect.Effect<void>
}

export const start = Effect.fnUntraced(function* ({ clock, context, layer, seed, services }: Options) {
  const scope = yield* Scope.make()
  const ended = Deferred.makeUnsafe<undefined>()
  const killed = Deferred.makeUnsafe<void>()
  const isKilled = () => Deferred.isDoneUnsafe(killed)
  // A finalizer that waits delays the interruption of other fibers. No timer may wake those in a dead
  // process.
  const mortalClock = afterEachSleep(
    clock,
    Effect.suspend(() => (isKilled() ? Effect.never : Effect.void))
  )
  const own = context.pipe(
    Context.add(Clock.Clock, mortalClock),
    Context.add(IsRepeatable, true),
    Context.add(Random.Random, yield* Random.withSeed(Random.Random, seed))
  ) as Context.Context<unknown>
  const inApp = Effect.provideContext(own)

  const whole = Layer.provideMerge(layer, Layer.effectContext(services({ seed, isKilled })))
  const building = yield* Effect.forkDetach(inApp(Layer.buildWithScope(Layer.fresh(whole), scope)), {
    startImmediately: true
  })
  const close = Effect.forkDetach(
    inApp(Effect.andThen(Fiber.interrupt(building), Scope.close(scope, Exit.void))),
    {
      startImmediately: true
    }
  )
  const app: NodeApp = {
    building,
    serve: (handler) => {
      const built = building.pollUnsafe()
      if (built?._tag !== "Success") return undefined
      return Effect.suspend(() => {
        const running = Fiber.runIn(Effect.runForkWith(own)(handler(built.value)), scope)
        const answered = Effect.map(Fiber.await(running), (exit) =>
          Exit.hasInterrupts(exit) || Exit.hasDies(exit) ? undefined : exit
        )
        return Effect.raceFirst(Deferred.await(ended), answered)
      })
    },
    stop: Effect.gen(function* () {
      yield* Deferred.succeed(ended, undefined)
      yield* Effect.raceFirst(Deferred.await(killed), Fiber.join(yield* close))
    }),
    kill: () => {
      Deferred.doneUnsafe(killed, Effect.void)
      Deferred.doneUnsafe(ended, Effect.undefined)
    },
    release: Effect.asVoid(close)
  }
  return app
})
