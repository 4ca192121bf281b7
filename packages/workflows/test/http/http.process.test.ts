/**
 * The routes and metrics that `RaftWorkflowsHttp` adds to a node's HTTP server. The server and the requests
 * are real. Behind them is a single node in memory. Its workflows are written straight into the state
 * machine, and nothing executes them, so they change only through the requests of a test.
 */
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

/** The workflows with which each test starts, oldest first. */
const saveWorkflows = StoredWorkflows.save([
  { name: "Order", id: "a", state: "failed" },
  { name: "Order", id: "b", state: "completed" },
  { name: "Refund", id: "c", state: "failed" },
  { name: "Refund", id: "d", state: "running" }
])

/** A new node with an HTTP server on a free port, and with those workflows. */
const node = Layer.merge(RaftWorkflowsHttp.layer, Layer.effectDiscard(saveWorkflows)).pipe(
  Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
  Layer.provide(
    ClusterMachine.layer({
      nodeId: "n1",
      members: { n1: "memory:1" },
      config: LongTimeouts.soleConfig
    })
  ),
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]),
  // Each node gets its own registry, so that it does not report the metrics of earlier tests.
  Layer.provide(Layer.sync(Metric.MetricRegistry, () => new Map()))
)

/** Sends a request to the node, and returns the status and the body of the response. */
const request = (path: string, init?: { method: string; body: string; headers: Record<string, string> }) =>
  NodeHttp.Server.use(({ url }) =>
    Effect.promise(async () => {
      const response = await fetch(url + path, {
        ...init,
        headers: { "raft-request": "1", ...init?.headers }
      })
      return { status: response.status, text: await response.text() }
    })
  )

const getJson = (path: string) => Effect.map(request(path), ({ text }): unknown => JSON.parse(text))

const post = (path: string, body = {}, headers = {}) =>
  request(path, {
    method: "POST",
    body: JSON.stringify(body),
    headers: { "content-type": "application/json", ...headers }
  })

/** Reads one series, given with its labels, from `/metrics`. The result is NaN if it is missing. */
const readMetric = (series: string) =>
  Effect.map(request("/metrics"), ({ text }) => {
    const line = text.split("\n").find((line) => line.startsWith(`${series} `))
    return Number(line?.slice(series.length))
  })

const hourMillis = 3_600_000

it.live("GET /workflows lists the workflows that match its filters, newest first", () =>
  Effect.gen(function* () {
    const only = (id: string) => ({ workflows: [{ id }] })
    expect(yield* getJson(`/workflows?state=failed&name=Order&newerThanMillis=${hourMillis}`)).toMatchObject(
      only("a")
    )
    expect(yield* getJson("/workflows?limit=1")).toMatchObject(only("d"))
    expect(yield* getJson(`/workflows?olderThanMillis=${hourMillis}`)).toEqual({ workflows: [], next: null })
  }).pipe(Effect.provide(node))
)

it.live("GET /workflows refuses a parameter that is misspelt or has an invalid value", () =>
  Effect.gen(function* () {
    // The largest valid limit is 500.
    for (const query of ["stat=failed", "state=lost", "limit=501", "cursor=-1", "olderThanMillis=x"])
      expect(yield* getJson(`/workflows?${query}`), query).toMatchObject({ error: "BadRequest" })
  }).pipe(Effect.provide(node))
)

it.live("a retry with a misspelt or misplaced field is refused, and leaves the workflow failed", () =>
  Effect.gen(function* () {
    assert.strictEqual((yield* post("/workflows/a/retry", { from_start: true })).status, 400)
    assert.strictEqual((yield* post("/workflows/a/retry?fromStart=true", {})).status, 400)
    expect(yield* getJson("/workflows/a")).toMatchObject({ state: "failed" })
  }).pipe(Effect.provide(node))
)

it.live("a workflow can be retried, interrupted and deleted, and an impossible action gets 409 or 404", () =>
  Effect.gen(function* () {
    // A retry makes the failed workflow run again.
    assert.strictEqual((yield* post("/workflows/a/retry")).status, 204)
    expect(yield* getJson("/workflows/a")).toMatchObject({ state: "running" })

    // A running workflow can't be deleted without `force`.
    const refused = yield* post("/workflows/a/delete")
    assert.strictEqual(refused.status, 409)
    assert.include(refused.text, "Cannot delete workflow a")

    // The interrupt stays pending, because nothing executes the workflow.
    assert.strictEqual((yield* post("/workflows/a/interrupt")).status, 204)
    expect(yield* getJson("/workflows/a")).toMatchObject({ isInterrupting: true })

    // After a forced deletion, the workflow is unknown.
    assert.strictEqual((yield* post("/workflows/a/delete", { force: true })).status, 204)
    assert.strictEqual((yield* request("/workflows/a")).status, 404)
    assert.strictEqual((yield* post("/workflows/a/retry")).status, 404)
  }).pipe(Effect.provide(node))
)

it.live("an action that a browser sends for a page of another site is refused with 403", () =>
  Effect.gen(function* () {
    const crossSiteHeaders = { origin: "https://evil.example", "sec-fetch-site": "cross-site" }
    for (const path of ["a/retry", "d/interrupt", "b/delete"])
      assert.strictEqual((yield* post(`/workflows/${path}`, {}, crossSiteHeaders)).status, 403, path)
  }).pipe(Effect.provide(node))
)

it("each of the three routes that change a workflow requires the role writer", () => {
  const changingRoutes = Object.values(RaftWorkflowsHttp.api.groups.workflows.endpoints).filter(
    ({ method }) => method !== "GET"
  )
  const roles = changingRoutes.map(({ annotations }) => Context.getOrUndefined(annotations, NodeHttp.Role))
  assert.deepStrictEqual(roles, ["writer", "writer", "writer"])
})

it.live(
  "/metrics reports the failed workflows, the size of the messages, and the age of the oldest unprocessed one",
  () =>
    Effect.gen(function* () {
      const failedCount = readMetric('cluster_workflows{node="n1",state="failed"}')
      const oldestSeconds = readMetric('cluster_oldest_unprocessed_message_seconds{node="n1"}')
      // "a" and "c" have failed. The unprocessed message is the request that runs "d".
      assert.strictEqual(yield* failedCount, 2)
      assert.isAbove(yield* readMetric('cluster_messages_bytes{node="n1"}'), 0)
      assert.isAbove(yield* oldestSeconds, 0)

      // Without these three, the gauges must return to 0, and not keep their last values.
      for (const id of ["a", "c", "d"]) yield* post(`/workflows/${id}/delete`, { force: true })
      assert.strictEqual(yield* failedCount, 0)
      assert.strictEqual(yield* oldestSeconds, 0)
    }).pipe(Effect.provide(node))
)
