/** Records tracing spans, so that a test can check which ones the code under test has started. */
import * as Tracer from "effect/Tracer"

/**
 * Returns a `tracer` to provide to the code under test, and the `spans` array to which it adds each new span.
 */
export const makeRecorder = () => {
  const spans: Array<Tracer.Span> = []
  const span: Tracer.Tracer["span"] = (options) => {
    const created = new Tracer.NativeSpan(options)
    spans.push(created)
    return created
  }
  return { spans, tracer: Tracer.make({ span }) }
}
