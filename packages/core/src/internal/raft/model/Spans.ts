/**
 * The spans of a state machine's methods and commands: their names, and how the caller's span is sent to the
 * node that applies a command.
 */
import * as Context from "effect/Context"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Tracer from "effect/Tracer"

/** `Bank.Transfer` for the method `Transfer` of the state machine `app/Bank`. */
export const nameOf = (machine: string, method: string): string =>
  `${machine.slice(machine.lastIndexOf("/") + 1)}.${method}`

const format = /^00-([0-9a-f]{32})-([0-9a-f]{16})-0([01])$/

/**
 * A span that another node or process continues: the `traceparent` of W3C Trace Context, which contains the
 * trace and span ids, and whether the trace is sampled.
 */
export const TraceParent = Schema.String.check(Schema.isPattern(format))
export type TraceParent = typeof TraceParent.Type

/**
 * The span of the current fiber, if the application has a tracer. Effect creates spans even without a tracer,
 * for example for HTTP requests, but nothing records them.
 */
export const current = (): Tracer.AnySpan | undefined => {
  const cache = Fiber.getCurrent()?.cache
  if (cache?.tracer === undefined) return undefined
  const { span } = cache
  // A fiber can outlive a span that it has inherited, for example if a call forked the fiber to run in the
  // background.
  if (span === undefined || (span._tag === "Span" && span.status._tag === "Ended")) return undefined
  return Context.get(span.annotations, Tracer.DisablePropagation) ? undefined : span
}

/** `undefined` if there is no span, or if its tracer uses a different id format. */
export const toTraceParent = (span: Tracer.AnySpan | undefined): TraceParent | undefined => {
  if (span === undefined) return undefined
  const text = `00-${span.traceId.padStart(32, "0")}-${span.spanId}-${span.sampled ? "01" : "00"}`
  return format.test(text) ? text : undefined
}

/** `undefined` if there is no `traceparent`, or if another process has sent an invalid one. */
export const fromTraceParent = (text: TraceParent | undefined): Tracer.ExternalSpan | undefined => {
  const [, traceId, spanId, sampled] = text === undefined ? [] : (format.exec(text) ?? [])
  return traceId === undefined || spanId === undefined
    ? undefined
    : Tracer.externalSpan({ traceId, spanId, sampled: sampled === "1" })
}
