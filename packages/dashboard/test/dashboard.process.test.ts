/**
 * Tests `Dashboard.layer` on a node whose state machine is not the key-value store. The node is the only
 * member of its cluster, keeps its data in memory, and has a real HTTP server.
 *
 * A _report_ is the node's description of its own state, which it streams from `GET /reports`.
 */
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

const nodeWithDashboard = Layer.provideMerge(Dashboard.layer, node)

/** Sends a request to the node, and returns the HTTP status of the answer. */
const statusOf = (path: string, init?: RequestInit) =>
  NodeHttp.Server.use(({ url }) => Effect.promise(async () => (await fetch(url + path, init)).status))

const firstReport = Effect.gen(function* () {
  const { url } = yield* NodeHttp.Server
  return Option.getOrThrow(yield* Stream.runHead(Remote.reports(url)))
})

it.live("a node reports the name of its state machine and its writes, and no number of keys", () =>
  Effect.gen(function* () {
    const counter = yield* Counter
    const writeCount = 3
    for (let written = 0; written < writeCount; written++) yield* counter.Increment()

    const report = yield* firstReport
    assert.deepStrictEqual(
      report.machines.map(({ name }) => name),
      ["test/Counter"]
    )
    assert.isNull(report.keys)
    // `writes` is a histogram by latency.
    const reportedWrites = report.writes.reduce((sum, count) => sum + count)
    assert.strictEqual(reportedWrites, writeCount)
  }).pipe(Effect.provide([nodeWithDashboard, FetchHttpClient.layer]))
)

it.live("a node without peers reports an empty list of connections, and its current problems", () => {
  const problems = ["The disk is slow (1 s ago)"]
  const fakeProblems = Layer.succeed(Problems.Current, {
    current: () => problems,
    add: () => {},
    withoutCpuWait: () => 0
  })
  return Effect.gen(function* () {
    const report = yield* firstReport
    assert.deepStrictEqual(report.node.connected, [])
    assert.deepStrictEqual(report.node.problems, problems)
  }).pipe(Effect.provide([Layer.provide(nodeWithDashboard, fakeProblems), FetchHttpClient.layer]))
})

/** The header that a browser adds to a request from a page of another site. */
const crossSite = { "sec-fetch-site": "cross-site" }

it.live("a page of another site cannot request a change, such as a transfer of leadership", () =>
  Effect.gen(function* () {
    const post = (headers: Record<string, string>) =>
      statusOf("/leader/leadership", {
        method: "POST",
        body: "{}",
        headers: { "raft-request": "1", ...headers }
      })
    assert.strictEqual(yield* post({ ...crossSite, "content-type": "application/json" }), 403)
    // Without that header, the content type protects the route: a form can send plain text, but not JSON.
    assert.strictEqual(yield* post({ "content-type": "text/plain" }), 415)
  }).pipe(Effect.provide(nodeWithDashboard))
)

it.live("a page of another site cannot open the streams, whose number is limited", () =>
  Effect.gen(function* () {
    for (const path of ["/events", "/reports"])
      assert.strictEqual(yield* statusOf(path, { headers: crossSite }), 403)
  }).pipe(Effect.provide(nodeWithDashboard))
)

it.live("if the first request fails to create the dashboard's handlers, the next one tries again", () => {
  let attempts = 0
  // Each attempt to create the handlers reads the server's `client` once, so a getter can make the first
  // fail.
  const failingOnce = Layer.effect(
    NodeHttp.Server,
    Effect.map(NodeHttp.Server, (server) => ({
      ...server,
      get client() {
        attempts += 1
        if (attempts === 1) throw new Error("too many open files")
        return server.client
      }
    }))
  )
  // The dashboard answers 404 for an unknown operation, but only once its handlers exist.
  const postUnknownOperation = statusOf("/leader/nothing", {
    method: "POST",
    body: "{}",
    headers: { "content-type": "application/json", "raft-request": "1" }
  })
  return Effect.gen(function* () {
    assert.strictEqual(yield* postUnknownOperation, 500)
    assert.strictEqual(yield* postUnknownOperation, 404)
  }).pipe(Effect.provide(Dashboard.layer.pipe(Layer.provide(failingOnce), Layer.provideMerge(node))))
})
