/**
 * The HTTP endpoints for monitoring on the etcd port of real nodes: `/metrics`, and the probes `/health`,
 * `/livez` and `/readyz`. Their parameters and answers are those of etcd.
 *
 * `/livez` and `/readyz` each run a list of named checks. `/livez/NAME` runs only one of them, and
 * `?exclude=NAME` skips one. "Serializable" is etcd's word for a read of the local state, which needs no
 * leader.
 */
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Schedule from "effect/Schedule"
import * as Spans from "../../../../tests/support/Spans.ts"
import * as Nodes from "../support/Nodes.ts"

/** Returns the HTTP status and the body, separated by a space. */
const get = (url: string) =>
  Effect.promise(async () => {
    const response = await fetch(url)
    return `${response.status} ${await response.text()}`
  })

const healthy = '200 {"health":"true","reason":""}'

it.live(
  "a full store fails /health unless the alarm NOSPACE is excluded, but passes /livez and /readyz",
  () =>
    Effect.gen(function* () {
      const { context, kv, url } = yield* Nodes.startOne()
      assert.strictEqual(yield* get(`${url}/health`), healthy)

      // Make the store full, by lowering its quota to the size of its only value.
      yield* kv.put("a", new Uint8Array(1000))
      yield* Context.get(context, KvMachine).SetQuota({ bytes: 1000 })
      assert.strictEqual(yield* get(`${url}/health`), '503 {"health":"false","reason":"ALARM NOSPACE"}')
      assert.strictEqual(yield* get(`${url}/health?exclude=CORRUPT&exclude=NOSPACE`), healthy)
      assert.strictEqual(yield* get(`${url}/readyz`), "200 ok\n")
      assert.strictEqual(yield* get(`${url}/livez?verbose`), "200 [+]serializable_read ok\nok\n")
      // Only `/readyz` has this check.
      assert.match(yield* get(`${url}/livez/linearizable_read`), /^404/)
    })
)

it.live("without a quorum, only the probes that need a leader fail", () =>
  Effect.gen(function* () {
    const [survivor, ...others] = yield* Nodes.start({ size: 3 })
    const { node, url } = survivor!
    yield* Effect.forEach(others, ({ stop }) => stop, { concurrency: 2 })
    yield* Effect.repeat(node.status, {
      until: ({ leader }) => leader === null,
      schedule: Schedule.spaced("20 millis")
    })

    // These probes read only the local state.
    assert.strictEqual(yield* get(`${url}/health?serializable=true`), healthy)
    for (const path of ["livez", "livez/serializable_read", "readyz?exclude=linearizable_read"])
      assert.strictEqual(yield* get(`${url}/${path}`), "200 ok\n", path)

    // These need a linearizable read.
    assert.strictEqual(yield* get(`${url}/health`), '503 {"health":"false","reason":"RAFT NO LEADER"}')
    for (const path of ["readyz", "readyz/linearizable_read"])
      assert.match(yield* get(`${url}/${path}`), /^503 .*\[-\]linearizable_read failed: .*no leader/s)
  })
)

it.live("/metrics reports the node's state and its calls under etcd's names and labels", () =>
  Effect.gen(function* () {
    // The nodes of other tests are called n1 too, so this one needs its own registry of metrics.
    const { etcd, url } = yield* Effect.provideService(Nodes.startOne(), Metric.MetricRegistry, new Map())
    // One call succeeds, and one fails because it has no key.
    yield* etcd.call("Put", { key: Nodes.bytes("a") })
    yield* Effect.flip(etcd.call("Put", {}))

    const metrics = yield* get(`${url}/metrics`)
    const putLabels = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary",node="n1"'
    // Each is a regular expression for the start of a line. `[1-9]` stands for a value of at least 1.
    for (const pattern of [
      "etcd_server_has_leader 1\n",
      "etcd_server_is_leader 1\n",
      "etcd_server_leader_changes_seen_total 0\n",
      "etcd_server_proposals_failed_total 0\n",
      "etcd_server_quota_backend_bytes [1-9]",
      "etcd_mvcc_db_total_size_in_bytes [1-9]",
      'etcd_disk_wal_fsync_duration_seconds_bucket{le="\\+Inf"} [1-9]',
      `grpc_server_handled_total{grpc_code="InvalidArgument",${putLabels}} 1\n`,
      `grpc_server_handling_seconds_count{${putLabels}} [1-9]`
    ])
      assert.match(metrics, new RegExp(`\n${pattern}`))
  })
)

it.live("requests for probes and metrics create no tracing span, but another HTTP request does", () =>
  Effect.gen(function* () {
    const { spans, tracer } = Spans.makeRecorder()
    const [node] = yield* Effect.withTracer(Nodes.start({}), tracer)
    const visit = (path: string) => Effect.promise(async () => (await fetch(node!.url + path)).text())
    // Forget the spans of the node's start.
    spans.length = 0

    yield* Effect.forEach(
      ["/health", "/livez", "/readyz?verbose", "/readyz/linearizable_read", "/metrics"],
      visit
    )
    assert.deepStrictEqual(
      spans.map(({ name }) => name),
      []
    )
    yield* visit("/missing")
    assert.lengthOf(spans, 1)
  })
)
