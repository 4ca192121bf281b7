/**
 * Functions that take either an effect or a stream, and return the same kind with the same types.
 * `ServerRights` uses them, because `Caller.asServer` accepts both kinds.
 */
import * as Channel from "effect/Channel"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Pull from "effect/Pull"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"

export type EffectOrStream =
  | Effect.Effect<unknown, unknown, unknown>
  | Stream.Stream<unknown, unknown, unknown>

type AnyContext = Context.Context<never>

/** A wrapper for each kind. Both are generic, so they can change neither the values nor the errors. */
export interface Wrappers {
  readonly onEffect: <A, E>(effect: Effect.Effect<A, E>) => Effect.Effect<A, E>
  readonly onStream: <A, E>(stream: Stream.Stream<A, E>) => Stream.Stream<A, E>
}

/**
 * Applies the wrapper for the kind of `self`. The casts are needed because the compiler does not narrow a
 * type parameter.
 */
export const wrap = <Self extends EffectOrStream>(self: Self, { onEffect, onStream }: Wrappers): Self => {
  const wrapped: EffectOrStream = Effect.isEffect(self)
    ? onEffect(self as Effect.Effect<unknown>)
    : onStream(self as Stream.Stream<unknown>)
  return wrapped as Self
}

/** Each time that the result is run, calls `getWrappers` with the context of that run, and wraps `self`. */
export const wrapEachRun = <Self extends EffectOrStream>(
  self: Self,
  getWrappers: (context: AnyContext) => Wrappers
): Self =>
  wrap(self, {
    onEffect: (effect) => Effect.withFiber(({ context }) => getWrappers(context).onEffect(effect)),
    onStream: (stream) =>
      Stream.unwrap(Effect.withFiber(({ context }) => Effect.succeed(getWrappers(context).onStream(stream))))
  })

/** The wrappers that run an effect or a stream with a changed context. A stream's consumer keeps its own. */
export const updatingContext = (change: (context: AnyContext) => AnyContext): Wrappers => ({
  onEffect: (effect) => Effect.updateContext(effect, change),
  onStream: (stream) => updateStreamContext(stream, change)
})

/**
 * Like `Stream.updateContext`, but also for the stream's finalizers. Effect adds those to the Scope of the
 * stream's consumer, which runs them with its own context. So the stream gets a Scope of its own here.
 */
const updateStreamContext = <A, E>(
  stream: Stream.Stream<A, E>,
  change: (context: AnyContext) => AnyContext
): Stream.Stream<A, E> => {
  const inChangedContext = <B, E2>(effect: Effect.Effect<B, E2>) => Effect.updateContext(effect, change)
  const channel = Channel.fromTransformBracket(
    // Effect closes `untilDone` when the stream ends, or when its consumer stops.
    Effect.fnUntraced(function* (
      upstream: Pull.Pull<unknown, unknown, unknown>,
      _consumerScope: Scope.Scope,
      untilDone: Scope.Scope
    ) {
      const ownScope = Scope.makeUnsafe()
      yield* Scope.addFinalizerExit(untilDone, (exit) => inChangedContext(Scope.close(ownScope, exit)))
      const start = Channel.toTransform(stream.channel)(upstream, ownScope)
      const pullNextItems = yield* inChangedContext(start)
      return inChangedContext(pullNextItems)
    })
  )
  return Stream.fromChannel(channel)
}
