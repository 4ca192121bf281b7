/**
 * The HTTP API over a real loopback socket, except keys and values: answers when the node fails, the state of the node,
 * the documentation, and invalid requests.
 */
import { fromReason, NoLeader, OutcomeUnknown, StorageFailure } from "@effect-raft/core/RaftError"
import * as LogIndex from "@effect-raft/core/internal/model/LogIndex"
import { NodeId } from "@effect-raft/core/internal/model/NodeId"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FakeRaft from "./support/FakeRaft.ts"
import * as HttpProbe from "./support/HttpProbe.ts"
import { everyByte, members, serving } from "./support/Serving.ts"

describe("failures", () => {
  it.live("a write with outcome none is answered with 503 and Retry-After", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        raft.failWith = fromReason(new NoLeader({ waitedMillis: 3000 }))
        for (const method of ["PUT", "DELETE"]) {
          const answer = yield* ask(method, "/kv/a", method === "PUT" ? { body: "x" } : {})
          assert.strictEqual(answer.status, 503)
          assert.strictEqual(answer.headers["retry-after"], "1")
          assert.deepInclude(answer.json as object, { outcome: "none", reason: "NoLeader" })
        }
      })
    )
  )

  it.live("a write with an unknown outcome is answered with 504", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        raft.failWith = fromReason(
          new OutcomeUnknown({
            index: LogIndex.plus(LogIndex.zero, 9),
            term: FakeRaft.term(2),
            detail: "lost"
          })
        )
        for (const method of ["PUT", "DELETE"]) {
          const answer = yield* ask(method, "/kv/a", method === "PUT" ? { body: "x" } : {})
          assert.strictEqual(answer.status, 504)
          assert.deepInclude(answer.json as object, { outcome: "unknown", index: 9, term: 2 })
        }
      })
    )
  )

  it.live("a failed read is answered with 503, even if the node reports an unknown outcome", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        raft.failWith = fromReason(new OutcomeUnknown({ detail: "lost" }))
        const answer = yield* ask("GET", "/kv/a")
        assert.strictEqual(answer.status, 503)
        assert.deepInclude(answer.json as object, { outcome: "none" })
      })
    )
  )
})

describe("the node", () => {
  it.live("/status reports its progress and the members", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a", { body: "x" })
        const answer = yield* ask("GET", "/status")
        assert.strictEqual(answer.status, 200)
        assert.deepStrictEqual(answer.json, {
          clusterName: "test",
          clusterId: "c".repeat(32),
          health: { state: "Healthy", lagMillis: 0, unflushedMillis: 0, fsyncMillis: 1 },
          nodeId: "n1",
          role: "Leader",
          term: 1,
          leader: "n1",
          commitIndex: 1,
          appliedIndex: 1,
          lastIndex: 1,
          machineVersion: 0,
          members
        })
      })
    )
  )

  it.live("/health is 200 with a leader, 503 without one or after the node stopped", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const healthy = yield* ask("GET", "/health")
        assert.deepStrictEqual([healthy.status, healthy.json], [200, { status: "ok", leader: "n1" }])
        raft.leader = null
        const alone = yield* ask("GET", "/health")
        assert.strictEqual(alone.status, 503)
        assert.propertyVal(alone.json as object, "reason", "the node knows no leader")
        raft.leader = NodeId.make("n2")
        yield* raft.stop(fromReason(new StorageFailure({ detail: "disk full" })))
        const stopped = yield* ask("GET", "/health")
        assert.strictEqual(stopped.status, 503)
        assert.match((stopped.json as { reason: string }).reason, /disk full/)
      })
    )
  )

  it.live("/health and /readyz are 503 while the node knows a leader but lags; /livez is not", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        raft.health = { ...raft.health, state: "Lagging", lagMillis: 5000 }
        const { json, status } = yield* ask("GET", "/health")
        assert.strictEqual(status, 503)
        assert.propertyVal(json as object, "reason", "it lags 5000 ms behind the leader")
        assert.strictEqual((yield* ask("GET", "/readyz")).status, 503)
        assert.strictEqual((yield* ask("GET", "/livez")).status, 200)
      })
    )
  )

  it.live("/health of a removed node is 503 with the reason", () =>
    serving(
      ({ ask, raft }) =>
        Effect.gen(function* () {
          raft.leader = null
          const { json, status } = yield* ask("GET", "/health")
          assert.strictEqual(status, 503)
          const reason = "the node knows no leader, because it is not a member of the cluster"
          assert.propertyVal(json as object, "reason", reason)
        }),
      "n3"
    )
  )

  it.live("/livez and /readyz are 503 after the node stopped", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        for (const path of ["/livez", "/readyz"]) {
          const { json, status } = yield* ask("GET", path)
          assert.deepStrictEqual([status, json], [200, { status: "ok" }], path)
        }
        yield* raft.stop(fromReason(new StorageFailure({ detail: "disk full" })))
        for (const path of ["/livez", "/readyz"]) {
          const { json, status } = yield* ask("GET", path)
          assert.deepStrictEqual([status, json], [503, { status: "unavailable" }], path)
        }
      })
    )
  )

  it.live("/readyz is 503 while the node reaches no leader or has not caught up with it; /livez is not", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        raft.failWith = fromReason(new NoLeader({ waitedMillis: 3000 }))
        assert.strictEqual((yield* ask("GET", "/readyz")).status, 503)
        assert.strictEqual((yield* ask("GET", "/livez")).status, 200)
        raft.failWith = undefined
        assert.strictEqual((yield* ask("GET", "/readyz")).status, 200)
        assert.strictEqual(raft.reads.at(-1), "linearizable")
      })
    )
  )

  it.live("/metrics has the number of operations and of keys", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a", { body: "x" })
        yield* ask("GET", "/kv/missing")
        const answer = yield* ask("GET", "/metrics")
        assert.strictEqual(answer.status, 200)
        assert.match(answer.headers["content-type"] ?? "", /^text\/plain; version=0\.0\.4/)
        assert.match(answer.text, /^kv_operations_total\{.*operation="put".*result="ok".*\} \d+$/m)
        assert.match(answer.text, /^kv_operations_total\{.*operation="get".*result="NotFound".*\} \d+$/m)
        assert.match(answer.text, /^kv_operation_duration_seconds_bucket\{.*le="0.001".*\} \d+$/m)
        assert.match(answer.text, /^kv_keys\{node="n1"\} 1$/m)
      })
    )
  )
})

describe("documents", () => {
  it.live("/openapi.json describes every path, its methods and its answers", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const answer = yield* ask("GET", "/openapi.json")
        assert.strictEqual(answer.status, 200)
        const { openapi, paths } = answer.json as {
          openapi: string
          paths: Record<
            string,
            Record<string, { responses: Record<string, unknown>; parameters: Array<unknown> }>
          >
        }
        assert.match(openapi, /^3\.1/)
        assert.sameMembers(Object.keys(paths), [
          "/kv/{key}",
          "/kv",
          "/txn",
          "/watch",
          "/leases",
          "/leases/{lease}",
          "/machine/command",
          "/machine/query",
          "/machine/subscription",
          "/status",
          "/health",
          "/livez",
          "/readyz",
          "/metrics",
          "/backup",
          "/membership",
          "/leadership"
        ])
        const key = paths["/kv/{key}"]!
        assert.sameMembers(Object.keys(key), ["get", "put", "delete"])
        assert.sameMembers(Object.keys(key["get"]!.responses), ["200", "400", "404", "503"])
        assert.sameMembers(Object.keys(key["put"]!.responses), [
          "200",
          "400",
          "403",
          "404",
          "412",
          "413",
          "503",
          "504"
        ])
        assert.sameMembers(Object.keys(key["delete"]!.responses), [
          "200",
          "400",
          "403",
          "404",
          "412",
          "413",
          "503",
          "504"
        ])
      })
    )
  )

  it.live("/docs is a page that loads nothing from elsewhere", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const answer = yield* ask("GET", "/docs")
        assert.strictEqual(answer.status, 200)
        assert.match(answer.headers["content-type"] ?? "", /text\/html/)
        assert.notMatch(answer.text, /<(script|link)[^>]+(src|href)=/)
      })
    )
  )

  it.live("the root redirects to that page", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const answer = yield* ask("GET", "/")
        assert.deepStrictEqual([answer.status, answer.headers.location], [302, "/docs"])
      })
    )
  )

  it.live("the description has no security schemes, because the API has none", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const { json } = yield* ask("GET", "/openapi.json")
        assert.deepStrictEqual(Object.keys((json as { components: object }).components), ["schemas"])
      })
    )
  )
})

describe("invalid requests", () => {
  it.live("an unknown path answers 404, a wrong method 405, both in JSON", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        for (const path of ["/nothing", "/KV/a", "/status/x", "/kvs"]) {
          const answer = yield* ask("GET", path)
          assert.strictEqual(answer.status, 404, path)
          assert.propertyVal(answer.json as object, "error", "NoSuchPath")
        }
        const post = yield* ask("POST", "/kv/a", { body: "x" })
        assert.strictEqual(post.status, 405)
        assert.strictEqual(post.headers.allow, "GET, HEAD, PUT, DELETE")
        assert.strictEqual((yield* ask("PUT", "/status", { body: "x" })).status, 405)
        assert.strictEqual((yield* ask("PATCH", "/kv/a/b")).status, 405)
      })
    )
  )

  it.live("random bytes are answered with 400, and the server continues", () =>
    serving(({ ask, port }) =>
      Effect.gen(function* () {
        assert.match(yield* HttpProbe.sendRaw(port, everyByte), /^HTTP\/1\.1 400/)
        assert.match(yield* HttpProbe.sendRaw(port, "GET /kv/a HTTP/1.1\r\n\r\n"), /^HTTP\/1\.1 400/)
        assert.strictEqual((yield* ask("GET", "/health")).status, 200)
      })
    )
  )

  it.live("a client that disconnects in the middle of a value writes nothing", () =>
    serving(({ ask, port, raft }) =>
      Effect.gen(function* () {
        yield* Effect.raceFirst(
          HttpProbe.sendRaw(
            port,
            "PUT /kv/half HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\n\r\nhalf"
          ),
          // One answer on another connection later, the half-sent request has been seen.
          ask("GET", "/health")
        )
        assert.strictEqual((yield* ask("GET", "/kv/half")).status, 404)
        assert.deepStrictEqual(raft.commands, [])
      })
    )
  )
})
