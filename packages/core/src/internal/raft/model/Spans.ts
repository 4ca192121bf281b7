/**
 * The tracing spans of a state machine's methods and commands: their names, and how the caller's span is sent
 * to the node that applies a command.
 */
import * as Context from "effect/Context"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Tracer from "effect/Tracer"

/**
 * The name of a method's span, such as `Bank.Transfer` for the method `Transfer` of the state machine
 * `app/Bank`.
 */
export const nameOf = (machine: string, method: string): string =>
  `${machine.slice(machine.lastIndexOf("/") + 1)}.${method}`

/** The version, the trace id, the span id, and flags whose last digit says whether the trace is sampled. */
const traceParentFormat = /^00-([0-9a-f]{32})-([0-9a-f]{16})-0([01])$/

/**
 * A span that another node or process continues: the `traceparent` of W3C Trace Context, which contains the
 * trace and span ids, and whether the trace is sampled.
 */
export const TraceParent = Schema.String.check(Schema.isPattern(traceParentFormat))
export type TraceParent = typeof TraceParent.Type

/**
 * The span of the current fiber, or `undefined` if it has none that is worth continuing. That is also the
 * case if the application has no tracer: Effect then still creates spans, for example for HTTP requests, but
 * nothing records them.
 */
export const current = (): Tracer.AnySpan | undefined => {
  const cache = Fiber.getCurrent()?.cache
  if (cache?.tracer === undefined) return undefined
  const { span } = cache
  if (span === undefined) return undefined
  // A fiber can outlive a span that it has inherited, for example if a call forked the fiber to run in the
  // background.
  if (span._tag === "Span" && span.status._tag === "Ended") return undefined
  return Context.get(span.annotations, Tracer.DisablePropagation) ? undefined : span
}

/**
 * Encodes a span for another process. Returns `undefined` if there is no span, or if its tracer's ids don't
 * fit the W3C format.
 */
export const toTraceParent = (span: Tracer.AnySpan | undefined): TraceParent | undefined => {
  if (span === undefined) return undefined
  const text = `00-${span.traceId.padStart(32, "0")}-${span.spanId}-${span.sampled ? "01" : "00"}`
  return traceParentFormat.test(text) ? text : undefined
}

/**
 * Decodes the span that another process has sent. Returns `undefined` if it has sent none, or an invalid one.
 */
export const fromTraceParent = (text: TraceParent | undefined): Tracer.ExternalSpan | undefined => {
  if (text === undefined) return undefined
  const match = traceParentFormat.exec(text)
  if (match === null) return undefined
  const [, traceId, spanId, sampled] = match
  return Tracer.externalSpan({ traceId: traceId!, spanId: spanId!, sampled: sampled === "1" })
}
