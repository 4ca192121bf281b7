import * as Tracer from "effect/Tracer"

/** A tracer that keeps every span that it starts. */
export const makeRecorder = () => {
  const spans: Array<Tracer.Span> = []
  const span: Tracer.Tracer["span"] = (options) => {
    const created = new Tracer.NativeSpan(options)
    spans.push(created)
    return created
  }
  return { spans, tracer: Tracer.make({ span }) }
}
