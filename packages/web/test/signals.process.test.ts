/** What the web server tells an operator in traces and warnings. */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Logger } from "effect"
import { TracerHeaderFilter } from "effect/http/HttpMiddleware"
import * as Spans from "../../../tests/support/Spans.ts"
import * as Tokens from "../src/internal/Tokens.ts"
import { serve } from "./support/Served.ts"

const ann = { user: "ann" }

it.effect("a probe has no span, and another request has one", () =>
  Effect.gen(function* () {
    const { spans, tracer } = Spans.makeRecorder()
    const { get } = yield* Effect.withTracer(serve(), tracer)
    spans.length = 0
    yield* get("/readyz")
    expect(spans).toHaveLength(0)
    yield* get("/missing")
    expect(spans).toHaveLength(1)
  })
)

it.effect("each command of a page has its own trace, which includes the leader's span", () =>
  Effect.gen(function* () {
    const { spans, tracer } = Spans.makeRecorder()
    const { connect } = yield* Effect.withTracer(serve(), tracer)
    spans.length = 0
    const { request } = yield* connect(ann)
    for (const key of ["a", "b"]) yield* request("Add", { key, input: { text: key } })
    const tracesOf = (name: string) => spans.filter((span) => span.name === name).map((span) => span.traceId)
    expect(new Set(tracesOf("Notes.Add")).size).toBe(2)
    expect(tracesOf("Notes.apply")).toEqual(tracesOf("Notes.Add"))
  })
)

it.effect("a span that records all headers does not have a page's token", () =>
  Effect.gen(function* () {
    const { spans, tracer } = Spans.makeRecorder()
    const { url } = yield* serve().pipe(
      Effect.withTracer(tracer),
      Effect.provideService(TracerHeaderFilter, () => true)
    )
    spans.length = 0
    const protocols = Tokens.toProtocols("secret")
    const socket = new WebSocket(`${url}/notes`, protocols)
    socket.addEventListener("open", () => socket.close())
    yield* Effect.repeat(Effect.yieldNow, { until: () => spans[0]?.status._tag === "Ended" })
    const recorded = [...spans[0]!.attributes].join()
    expect(recorded).toContain("sec-websocket-protocol")
    expect(recorded).not.toContain(protocols[1])
  })
)

it.effect("the warning about a caller at its limit names the caller", () =>
  Effect.gen(function* () {
    const log: Array<string> = []
    const logger = Logger.layer([Logger.make(({ message }) => log.push(String(message)))])
    const { add, heldBack } = yield* Effect.provide(serve({ limits: { callsPerCaller: 1 } }), logger)
    const first = yield* Effect.forkChild(add(heldBack.text, ann))
    yield* heldBack.arrived.await
    yield* add("one too many", ann)
    yield* Effect.andThen(heldBack.released.open, Fiber.join(first))
    expect(log.join()).toContain('the caller "ann" has reached the limit of 1 commands')
  })
)
