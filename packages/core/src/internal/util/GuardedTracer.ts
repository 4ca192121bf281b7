/**
 * Protects a node from the application's tracer. Spans are created and ended on the node's own fibers, so an
 * exception in the tracer would otherwise stop the node, or fail a job that has already run.
 */
import * as Effect from "effect/Effect"
import * as Tracer from "effect/Tracer"
import * as BoundedLog from "./BoundedLog.ts"
import { messageOf } from "./ErrorText.ts"

/** Returns the result of `call`. If that throws, it logs a warning and returns `undefined`. */
type TryOrWarn = <A>(call: () => A) => A | undefined

/**
 * Runs `effect`, and the fibers that it forks, with a tracer that logs a warning instead of throwing, at most
 * once a minute. If the application's tracer fails to create a span, Effect's built-in kind of span takes its
 * place.
 */
export const withGuardedTracer = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber(({ cache: { tracer }, context }) => {
    if (tracer === undefined) return effect
    const warn = BoundedLog.make("Warn", 1)
    const makeSpan: Tracer.Tracer["span"] = (options) => {
      const tryOrWarn: TryOrWarn = (call) => {
        try {
          return call()
        } catch (cause) {
          const message = `The tracer threw on the span ${options.name}: ${messageOf(cause)}`
          Effect.runForkWith(context)(warn("span", message, cause))
          return undefined
        }
      }
      const span = tryOrWarn(() => tracer.span(options)) ?? new Tracer.NativeSpan(options)
      guardMethods(span, tryOrWarn)
      return span
    }
    return Effect.withTracer(effect, { span: makeSpan, context: tracer.context })
  })

/**
 * The spans whose methods are already guarded. A tracer may return the same span many times, for example for
 * everything that it doesn't sample, and that span must not gain another wrapper each time.
 */
const guardedSpans = new WeakSet<Tracer.Span>()

/**
 * Wraps the span's methods in `tryOrWarn`. The span is changed in place rather than wrapped, because its
 * tracer must still recognize it when it becomes the parent of another span.
 */
const guardMethods = (span: Tracer.Span, tryOrWarn: TryOrWarn): void => {
  if (guardedSpans.has(span)) return
  guardedSpans.add(span)
  for (const name of ["addLinks", "attribute", "end", "event"] as const) {
    const method: (...args: never) => void = span[name]
    Reflect.set(span, name, (...args: never) => tryOrWarn(() => method.apply(span, args)))
  }
}
