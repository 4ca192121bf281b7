/** What probes and Prometheus see on the etcd port. */
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Schedule from "effect/Schedule"
import * as Spans from "../../../../tests/support/Spans.ts"
import * as Nodes from "../support/Nodes.ts"

const get = (url: string) =>
  Effect.promise(async () => {
    const response = await fetch(url)
    return `${response.status} ${await response.text()}`
  })

const healthy = '200 {"health":"true","reason":""}'

it.live("a full store fails /health unless the alarm is excluded, and stays live and ready", () =>
  Effect.gen(function* () {
    const { context, kv, url } = yield* Nodes.one()
    assert.strictEqual(yield* get(`${url}/health`), healthy)
    yield* kv.put("a", new Uint8Array(1000))
    yield* Context.get(context, KvMachine).SetQuota({ bytes: 1000 })
    assert.strictEqual(yield* get(`${url}/health`), '503 {"health":"false","reason":"ALARM NOSPACE"}')
    assert.strictEqual(yield* get(`${url}/health?exclude=CORRUPT&exclude=NOSPACE`), healthy)
    assert.strictEqual(yield* get(`${url}/readyz`), "200 ok\n")
    assert.strictEqual(yield* get(`${url}/livez?verbose`), "200 [+]serializable_read ok\nok\n")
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
    assert.strictEqual(yield* get(`${url}/health?serializable=true`), healthy)
    for (const path of ["livez", "livez/serializable_read", "readyz?exclude=linearizable_read"])
      assert.strictEqual(yield* get(`${url}/${path}`), "200 ok\n", path)
    assert.strictEqual(yield* get(`${url}/health`), '503 {"health":"false","reason":"RAFT NO LEADER"}')
    for (const path of ["readyz", "readyz/linearizable_read"])
      assert.match(yield* get(`${url}/${path}`), /^503 .*\[-\]linearizable_read failed: .*no leader/s)
  })
)

it.live("/metrics has etcd's names and labels", () =>
  Effect.gen(function* () {
    // The nodes of other tests have the same name.
    const { etcd, url } = yield* Effect.provideService(Nodes.one(), Metric.MetricRegistry, new Map())
    yield* etcd.call("Put", { key: Nodes.bytes("a") })
    yield* Effect.flip(etcd.call("Put", {}))
    const text = yield* get(`${url}/metrics`)
    const put = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary",node="n1"'
    for (const line of [
      "etcd_server_has_leader 1\n",
      "etcd_server_is_leader 1\n",
      "etcd_server_leader_changes_seen_total 0\n",
      "etcd_server_proposals_failed_total 0\n",
      "etcd_server_quota_backend_bytes [1-9]",
      "etcd_mvcc_db_total_size_in_bytes [1-9]",
      'etcd_disk_wal_fsync_duration_seconds_bucket{le="\\+Inf"} [1-9]',
      `grpc_server_handled_total{grpc_code="InvalidArgument",${put}} 1\n`,
      `grpc_server_handling_seconds_count{${put}} [1-9]`
    ])
      assert.match(text, new RegExp(`\n${line}`))
  })
)

it.live("probes and scrapes have no span, and another request has one", () =>
  Effect.gen(function* () {
    const { spans, tracer } = Spans.makeRecorder()
    const [node] = yield* Effect.withTracer(Nodes.start({}), tracer)
    const visit = (path: string) => Effect.promise(async () => (await fetch(node!.url + path)).text())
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
