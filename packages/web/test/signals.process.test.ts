/**
 * Tests what a web server tells its operator in traces and warnings.
 *
 * `serve` starts a server for private notes on a real port, in front of a test cluster of one node. `add` and
 * `get` send HTTP requests, and `connect` opens a WebSocket that speaks the protocol of a web page. The tests
 * of traces first discard the spans of that start.
 */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { TracerHeaderFilter } from "effect/http/HttpMiddleware"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as Spans from "../../../tests/support/Spans.ts"
import * as Tokens from "../src/internal/Tokens.ts"
import { serve } from "./support/Served.ts"

/** The header that names the caller of a request. */
const ann = { user: "ann" }

it.effect("a readiness probe has no span, but another request has one", () =>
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
    // `Notes.Add` is the span of the call, and `Notes.apply` that in which the leader applies the command.
    expect(new Set(tracesOf("Notes.Add")).size).toBe(2)
    expect(tracesOf("Notes.apply")).toEqual(tracesOf("Notes.Add"))
  })
)

it.effect("a page's login token is redacted, even in a span that records all headers", () =>
  Effect.gen(function* () {
    const { spans, tracer } = Spans.makeRecorder()
    const { url } = yield* serve().pipe(
      Effect.withTracer(tracer),
      Effect.provideService(TracerHeaderFilter, () => true)
    )
    spans.length = 0

    // A page sends its token as the second of its WebSocket's subprotocols.
    const protocols = Tokens.toProtocols("secret")
    const socket = new WebSocket(`${url}/notes`, protocols)
    socket.addEventListener("open", () => socket.close())
    // The span of the upgrade request ends when the socket has closed.
    yield* Effect.repeat(Effect.yieldNow, { until: () => spans[0]?.status._tag === "Ended" })
    const recorded = [...spans[0]!.attributes].join()
    expect(recorded).toContain("sec-websocket-protocol")
    expect(recorded).not.toContain(protocols[1])
  })
)

it.effect("the warning about a caller at its limit names the caller", () =>
  Effect.gen(function* () {
    const logs = LogCapture.make()
    const { add, heldBack } = yield* Effect.provide(serve({ limits: { callsPerCaller: 1 } }), logs.layer)
    // A note with this text is held on its way to the node until it is released, so ann stays at her limit.
    const first = yield* Effect.forkChild(add(heldBack.text, ann))
    yield* heldBack.arrived.await
    yield* add("one too many", ann)
    yield* Effect.andThen(heldBack.released.open, Fiber.join(first))
    expect(logs.lines.join()).toContain('the caller "ann" has reached the limit of 1 commands')
  })
)
