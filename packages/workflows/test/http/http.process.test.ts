/** The routes and the metrics of workflows on a node's HTTP server. */
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { NodeHttp } from "@effect-raft/node"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Context from "effect/Context"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftWorkflowsHttp from "../../src/RaftWorkflowsHttp.ts"
import * as StoredWorkflows from "../support/StoredWorkflows.ts"

const stored = StoredWorkflows.save([
  { name: "Order", id: "a", state: "failed" },
  { name: "Order", id: "b", state: "completed" },
  { name: "Refund", id: "c", state: "failed" },
  { name: "Refund", id: "d", state: "running" }
])

const node = Layer.merge(RaftWorkflowsHttp.layer, Layer.effectDiscard(stored)).pipe(
  Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
  Layer.provide(
    ClusterMachine.layer({
      nodeId: "n1",
      members: { n1: "memory:1" },
      config: LongTimeouts.soleConfig
    })
  ),
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]),
  Layer.provide(Layer.sync(Metric.MetricRegistry, () => new Map()))
)

const request = (path: string, init?: RequestInit) =>
  NodeHttp.Server.use(({ url }) =>
    Effect.promise(async () => {
      const response = await fetch(url + path, init)
      return { status: response.status, text: await response.text() }
    })
  )

const get = (path: string) => Effect.map(request(path), ({ text }): unknown => JSON.parse(text))

const post = (path: string, body = {}, headers = {}) =>
  request(path, {
    method: "POST",
    body: JSON.stringify(body),
    headers: { "content-type": "application/json", ...headers }
  })

it.live("a list has the workflows that match, and an invalid or misspelt filter is refused", () =>
  Effect.gen(function* () {
    const only = (id: string) => ({ workflows: [{ id }] })
    expect(yield* get("/workflows?state=failed&name=Order&newerThanMillis=3600000")).toMatchObject(only("a"))
    expect(yield* get("/workflows?limit=1")).toMatchObject(only("d"))
    expect(yield* get("/workflows?olderThanMillis=3600000")).toEqual({ workflows: [], next: null })
    for (const query of ["stat=failed", "state=lost", "limit=501", "cursor=-1", "olderThanMillis=x"])
      expect(yield* get(`/workflows?${query}`)).toMatchObject({ error: "BadRequest" })
  }).pipe(Effect.provide(node))
)

it.live("an action takes effect, or its answer says why not", () =>
  Effect.gen(function* () {
    assert.strictEqual((yield* post("/workflows/a/retry")).status, 204)
    expect(yield* get("/workflows/a")).toMatchObject({ state: "running" })
    const refused = yield* post("/workflows/a/delete")
    assert.strictEqual(refused.status, 409)
    assert.include(refused.text, "Cannot delete workflow a")
    assert.strictEqual((yield* post("/workflows/a/interrupt")).status, 204)
    expect(yield* get("/workflows/a")).toMatchObject({ isInterrupting: true })
    assert.strictEqual((yield* post("/workflows/a/delete", { force: true })).status, 204)
    assert.strictEqual((yield* request("/workflows/a")).status, 404)
    assert.strictEqual((yield* post("/workflows/a/retry")).status, 404)
  }).pipe(Effect.provide(node))
)

it.live("a page of another site cannot change a workflow", () =>
  Effect.gen(function* () {
    const foreign = { origin: "https://evil.example", "sec-fetch-site": "cross-site" }
    for (const path of ["a/retry", "d/interrupt", "b/delete"])
      assert.strictEqual((yield* post(`/workflows/${path}`, {}, foreign)).status, 403, path)
  }).pipe(Effect.provide(node))
)

it("each change needs the role writer", () => {
  const changes = Object.values(RaftWorkflowsHttp.api.groups.workflows.endpoints).filter(
    ({ method }) => method !== "GET"
  )
  const roles = changes.map(({ annotations }) => Context.getOrUndefined(annotations, NodeHttp.Role))
  assert.deepStrictEqual(roles, ["writer", "writer", "writer"])
})

it.live("the metrics have the bytes, the oldest message and the workflows by state", () =>
  Effect.gen(function* () {
    const value = (series: string) =>
      Effect.map(request("/metrics"), ({ text }) =>
        Number(
          text
            .split("\n")
            .find((line) => line.startsWith(`${series} `))
            ?.slice(series.length)
        )
      )
    const failed = value('cluster_workflows{node="n1",state="failed"}')
    const oldest = value('cluster_oldest_unprocessed_message_seconds{node="n1"}')
    assert.strictEqual(yield* failed, 2)
    assert.isAbove(yield* value('cluster_messages_bytes{node="n1"}'), 0)
    assert.isAbove(yield* oldest, 0)
    for (const id of ["a", "c", "d"]) yield* post(`/workflows/${id}/delete`, { force: true })
    assert.deepStrictEqual([yield* failed, yield* oldest], [0, 0])
  }).pipe(Effect.provide(node))
)
