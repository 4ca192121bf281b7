/** The dashboard on a node of a state machine that is not the key-value store. */
import { RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"
import { Problems } from "@effect-raft/core/unstable"
import { NodeHttp } from "@effect-raft/node"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Dashboard from "../src/Dashboard.ts"
import * as Remote from "../src/internal/Remote.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

const node = Layer.provideMerge(
  NodeHttp.layer({ listen: "127.0.0.1:0" }),
  Counter.layer({
    nodeId: "n1",
    members: { n1: "memory:1" },
    config: LongTimeouts.soleConfig,
    exactlyOnce: false
  })
).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]))

const app = Layer.provideMerge(Dashboard.layer, node)

const statusOf = (path: string, init?: RequestInit) =>
  NodeHttp.Server.use(({ url }) => Effect.promise(async () => (await fetch(url + path, init)).status))

it.live("a node reports the name of its machine and its writes, and no keys", () =>
  Effect.gen(function* () {
    const counter = yield* Counter
    yield* Effect.repeat(counter.Increment(), { times: 2 })
    const { url } = yield* NodeHttp.Server
    const report = Option.getOrThrow(yield* Stream.runHead(Remote.reports(url)))
    assert.deepStrictEqual([report.machines.map(({ name }) => name), report.keys], [["test/Counter"], null])
    assert.strictEqual(
      report.writes.reduce((sum, count) => sum + count),
      3
    )
  }).pipe(Effect.provide([app, FetchHttpClient.layer]))
)

it.live("a node reports its connections and its current problems", () => {
  const problems = ["The disk is slow (1 s ago)"]
  const list = Layer.succeed(Problems.Current, {
    current: () => problems,
    add: () => {},
    withoutCpuWait: () => 0
  })
  return Effect.gen(function* () {
    const { url } = yield* NodeHttp.Server
    const report = Option.getOrThrow(yield* Stream.runHead(Remote.reports(url)))
    assert.deepStrictEqual([report.node.connected, report.node.problems], [[], problems])
  }).pipe(Effect.provide([Layer.provide(app, list), FetchHttpClient.layer]))
})

it.live("a page of another site can neither press the buttons nor use up the streams", () =>
  Effect.gen(function* () {
    const foreign = { "sec-fetch-site": "cross-site" }
    const press = (headers: Record<string, string>) =>
      statusOf("/leader/leadership", { method: "POST", body: "{}", headers })
    assert.strictEqual(yield* press({ ...foreign, "content-type": "application/json" }), 403)
    assert.strictEqual(yield* press({ "content-type": "text/plain" }), 415)
    for (const path of ["/events", "/reports"])
      assert.strictEqual(yield* statusOf(path, { headers: foreign }), 403)
  }).pipe(Effect.provide(app))
)

it.live("if the first request cannot load the dashboard, the next one tries again", () => {
  let attempts = 0
  // The loader reads `client` once.
  const failingOnce = Layer.effect(
    NodeHttp.Server,
    Effect.map(NodeHttp.Server, (server) => ({
      ...server,
      get client() {
        if ((attempts += 1) === 1) throw new Error("too many open files")
        return server.client
      }
    }))
  )
  const ask = statusOf("/leader/nothing", {
    method: "POST",
    body: "{}",
    headers: { "content-type": "application/json" }
  })
  return Effect.gen(function* () {
    assert.strictEqual(yield* ask, 500)
    assert.strictEqual(yield* ask, 404)
  }).pipe(Effect.provide(Dashboard.layer.pipe(Layer.provide(failingOnce), Layer.provideMerge(node))))
})
