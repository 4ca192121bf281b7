/**
 * Runs the user's application inside a node of a test cluster. The application is a Layer that is built with
 * the node's services. `NodeLifecycle` starts it anew for each _run_ of the node, which lasts from a start of
 * the node to its next stop or kill.
 *
 * An application ends in one of two ways:
 *
 * - Gracefully, with `stop`. Its finalizers run while the node still works.
 * - As if its process had died, with `kill` and then `release`. A real process would run no finalizers. Here
 *   they must run to end the application's fibers, so they run only after the node has closed.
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
  /** The services of the test, which provide whatever else the layer requires. */
  readonly context: Context.Context<never>
  /**
   * Makes the services that the node provides to the layer.
   */
  readonly services: (run: Run) => Effect.Effect<Context.Context<never>, never, Scope.Scope>
  readonly clock: Clock.Clock
  readonly seed: string
}

/** What the node's services need to know about the run that they are made for. */
export interface Run {
  /** Differs from one run to the next. */
  readonly seed: string
  readonly isKilled: () => boolean
}

export interface NodeApp {
  /**
   * The fiber that builds the layer. `start` does not wait for it, because the layer may need a leader. The
   * test must then start other nodes and advance the clock first.
   */
  readonly building: Fiber.Fiber<Context.Context<never>, unknown>
  /**
   * Runs the handler of a call that has arrived over the simulated `Network`. Returns `undefined` unless the
   * layer has been built. The effect yields the handler's exit, or `undefined` if the caller gets no reply:
   * the handler has died or was interrupted, or the application was stopped or killed first.
   */
  readonly serve: Host["serve"]
  /**
   * Runs the application's finalizers and waits for them. Call it before the node closes. The wait ends early
   * if the application is killed in the meantime.
   */
  readonly stop: Effect.Effect<void>
  /**
   * Stops the application's timers and its calls on the `Network`. Close the node next, and only then call
   * `release`, so that the finalizers cannot reach the cluster.
   */
  readonly kill: () => void
  /** Runs the finalizers of an application that was killed, and does not wait for them. */
  readonly release: Effect.Effect<void>
}

export const start = Effect.fnUntraced(function* ({ clock, context, layer, seed, services }: Options) {
  const scope = yield* Scope.make()
  /** Completed by both `stop` and `kill`. Its value is what `serve` yields for a call without a reply. */
  const ended = Deferred.makeUnsafe<undefined>()
  const killed = Deferred.makeUnsafe<void>()
  const isKilled = () => Deferred.isDoneUnsafe(killed)

  const appContext = context.pipe(
    Context.add(Clock.Clock, makeAppClock(clock, isKilled)),
    Context.add(IsRepeatable, true),
    Context.add(Random.Random, yield* Random.withSeed(Random.Random, seed))
  ) as Context.Context<unknown>
  const inApp = Effect.provideContext(appContext)

  const withNodeServices = Layer.provideMerge(layer, Layer.effectContext(services({ seed, isKilled })))
  const build = inApp(Layer.buildWithScope(Layer.fresh(withNodeServices), scope))
  const building = yield* Effect.forkDetach(build, { startImmediately: true })

  // The application closes in a fiber of its own, so that a kill need not wait for its finalizers.
  const close = inApp(Effect.andThen(Fiber.interrupt(building), Scope.close(scope, Exit.void)))
  const forkClose = Effect.forkDetach(close, { startImmediately: true })

  const app: NodeApp = {
    building,
    serve: (handler) => {
      const built = building.pollUnsafe()
      if (built?._tag !== "Success") return undefined
      return Effect.suspend(() => {
        // As on a real server, the handler's fiber belongs to the application, and not to the caller.
        const handling = Fiber.runIn(Effect.runForkWith(appContext)(handler(built.value)), scope)
        const reply = Effect.map(Fiber.await(handling), (exit) =>
          Exit.hasInterrupts(exit) || Exit.hasDies(exit) ? undefined : exit
        )
        return Effect.raceFirst(Deferred.await(ended), reply)
      })
    },
    stop: Effect.gen(function* () {
      yield* Deferred.succeed(ended, undefined)
      const closing = yield* forkClose
      yield* Effect.raceFirst(Deferred.await(killed), Fiber.join(closing))
    }),
    kill: () => {
      Deferred.doneUnsafe(killed, Effect.void)
      Deferred.doneUnsafe(ended, Effect.undefined)
    },
    release: Effect.asVoid(forkClose)
  }
  return app
})

/** Makes the application's clock, which differs from its node's clock in two ways. */
const makeAppClock = (nodeClock: Clock.Clock, isKilled: () => boolean): Clock.Clock => {
  // After a kill, no sleep returns. Closing the scope would not be enough: a finalizer that waits delays the
  // interruption of other fibers, and a timer could wake those although their process is dead.
  const hangIfKilled = Effect.suspend(() => (isKilled() ? Effect.never : Effect.void))

  // `currentTimeMillis` is a whole number, as on a real clock. Effect's `RcMap` sleeps for `deadline - now`
  // until that is no longer positive. With fractions, a rounding error can leave less than half a nanosecond,
  // which is a `Duration` of zero, so that loop would never let virtual time pass.
  const readWholeMillis = () => Math.floor(nodeClock.currentTimeMillisUnsafe())

  return Object.assign(afterEachSleep(nodeClock, hangIfKilled), {
    currentTimeMillis: Effect.sync(readWholeMillis),
    currentTimeMillisUnsafe: readWholeMillis
  })
}
