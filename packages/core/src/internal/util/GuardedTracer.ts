/**
 * Keeps an exception in the application's tracer from stopping a node, or from failing a job that has run.
 */
import * as Effect from "effect/Effect"
import * as Tracer from "effect/Tracer"
import * as BoundedLog from "./BoundedLog.ts"
import { messageOf } from "./ErrorText.ts"

/** A tracer may return the same span many times, for example for everything that it doesn't sample. */
const guardedSpans = new WeakSet<Tracer.Span>()

/** In `effect` and the fibers that it forks, a span logs a warning instead of throwing. */
export const withGuardedTracer = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber(({ cache: { tracer }, context }) => {
    if (tracer === undefined) return effect
    const warn = BoundedLog.make("Warn", 1)
    const span: Tracer.Tracer["span"] = (options) => {
      const attempt = <B>(call: () => B): B | undefined => {
        try {
          return call()
        } catch (cause) {
          const message = `The tracer threw on the span ${options.name}: ${messageOf(cause)}`
          Effect.runForkWith(context)(warn("span", message, cause))
          return undefined
        }
      }
      const made = attempt(() => tracer.span(options)) ?? new Tracer.NativeSpan(options)
      if (guardedSpans.has(made)) return made
      guardedSpans.add(made)
      // The span is changed in place, because its tracer must recognize it when it becomes a parent.
      for (const name of ["addLinks", "attribute", "end", "event"] as const) {
        const method: (...args: never) => void = made[name]
        Reflect.set(made, name, (...args: never) => attempt(() => method.apply(made, args)))
      }
      return made
    }
    return Effect.withTracer(effect, { span, context: tracer.context })
  })
