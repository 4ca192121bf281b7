/** Requests that repeat forever would bury the application's traces. */
import { StateMachine } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Schema, Stream } from "effect"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as Spans from "../../../tests/support/Spans.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Dashboard from "../src/Dashboard.ts"

class Idle extends StateMachine.Service<Idle>()("test/Idle", { state: Schema.Int, initial: 0 }) {}

const awaitReportsOfAll = Effect.fnUntraced(function* (url: string) {
  const { body } = yield* Effect.promise(() => fetch(`${url}/events`))
  yield* Stream.fromAsyncIterable(body!, String).pipe(
    Stream.decodeText(),
    Stream.splitLines,
    Stream.filter((line) => line.match(/"state":"up"/g)?.length === 3),
    Stream.runHead
  )
})

it.live("probes, scrapes and an open page make no spans, at the leader or at a follower", () =>
  Effect.gen(function* () {
    const [directory, members, http] = [yield* temporaryDirectory, yield* addresses, yield* addresses]
    const { spans, tracer } = Spans.makeRecorder()
    for (const nodeId of ["n1", "n2", "n3"] as const) {
      const place = { nodeId, members, directory: `${directory}/${nodeId}`, http: http[nodeId] }
      const node = NodeRaft.layer(Idle, { ...place, config: LongTimeouts.config })
      yield* Effect.withTracer(Layer.build(Layer.provide(Layer.fresh(Dashboard.layer), node)), tracer)
    }
    for (const address of Object.values(http)) {
      const url = `http://${address}`
      yield* Http.awaitReady(url)
      yield* awaitReportsOfAll(url)
      for (const path of ["livez", "health", "metrics?a=b", "activity", "leader/activity"])
        yield* Http.request("GET", `${url}/${path}`)
    }
    expect(spans.map(({ attributes, name }) => [name, attributes.get("url.path")])).toEqual([])
    yield* Http.request("GET", `http://${http.n1}/missing`)
    expect(spans).toHaveLength(1)
  })
)
