/**
 * Tests that requests which repeat forever create no tracing spans, because those would bury the
 * application's own. Three real nodes with dashboards run in this process, and share a tracer that records
 * every span.
 */
import { StateMachine } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Schema, Stream } from "effect"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as Spans from "../../../tests/support/Spans.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Dashboard from "../src/Dashboard.ts"

/** A state machine without commands. */
class Idle extends StateMachine.Service<Idle>()("test/Idle", { state: Schema.Int, initial: 0 }) {}

/**
 * Opens a node's event stream, as its dashboard page does, and waits for an event that shows all three nodes
 * as up. By then, this node has requested the state of the other two over HTTP.
 */
const awaitAllNodesShown = Effect.fnUntraced(function* (url: string) {
  const { body } = yield* Effect.promise(() => fetch(`${url}/events`))
  yield* Stream.fromAsyncIterable(body!, String).pipe(
    Stream.decodeText(),
    Stream.splitLines,
    Stream.filter((line) => line.match(/"state":"up"/g)?.length === 3),
    Stream.runHead
  )
})

/**
 * What health probes, a scraper of metrics and an open page request again and again. A query must not matter.
 */
const polledPaths = ["livez", "health", "metrics?a=b", "activity", "leader/activity"]

it.live("health probes, metrics scrapes and an open dashboard create no spans at any node", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const members = yield* addresses
    const http = yield* addresses
    const { spans, tracer } = Spans.makeRecorder()
    for (const nodeId of ["n1", "n2", "n3"] as const) {
      const options = { nodeId, members, directory: `${directory}/${nodeId}`, http: http[nodeId] }
      const node = NodeRaft.layer(Idle, { ...options, config: LongTimeouts.config })
      yield* Effect.withTracer(Layer.build(Layer.provide(Layer.fresh(Dashboard.layer), node)), tracer)
    }

    // Every node gets all the requests, so both the leader and the followers are covered.
    for (const address of Object.values(http)) {
      const url = `http://${address}`
      yield* Http.awaitReady(url)
      yield* awaitAllNodesShown(url)
      for (const path of polledPaths) yield* Http.request("GET", `${url}/${path}`)
    }
    expect(spans.map(({ attributes, name }) => [name, attributes.get("url.path")])).toEqual([])

    // An ordinary request does create a span, which shows that the recorder works.
    yield* Http.request("GET", `http://${http.n1}/missing`)
    expect(spans).toHaveLength(1)
  })
)
