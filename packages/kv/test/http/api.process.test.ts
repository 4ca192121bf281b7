/**
 * The HTTP API over a real loopback socket, except keys and values: answers when the node fails, metrics, the
 * documentation, and invalid requests.
 */
import { fromReason, NoLeader, OutcomeUnknown } from "@effect-raft/core/RaftError"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as FakeRaft from "../support/FakeRaft.ts"
import * as HttpProbe from "../../../../tests/support/HttpProbe.ts"
import { serving } from "../support/Serving.ts"
import * as Admin from "@effect-raft/node/Admin"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Lease from "../../src/Lease.ts"
import * as KvHttp from "../../src/KvHttp.ts"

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

  it.live("a request reuses the metric series of the previous one", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        // Effect serializes the attributes of each series that it has not resolved before.
        using stringify = vi.spyOn(JSON, "stringify")
        const countSeries = () =>
          stringify.mock.calls.filter(([value]) => Predicate.hasProperty(value, "operation")).length
        yield* ask("GET", "/kv/missing")
        const built = countSeries()
        yield* ask("GET", "/kv/missing")
        assert.isAbove(built, 0)
        assert.strictEqual(countSeries(), built)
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
        const described = [OpenApi.fromApi(KvHttp.api), OpenApi.fromApi(Admin.api)].flatMap((api) =>
          Object.keys(api.paths)
        )
        assert.sameMembers(Object.keys(paths), described)
        const key = paths["/kv/{key}"]!
        assert.sameMembers(Object.keys(key), ["get", "put", "delete"])
        assert.sameMembers(Object.keys(key["get"]!.responses), [
          "200",
          "400",
          "401",
          "403",
          "404",
          "500",
          "503"
        ])
        assert.sameMembers(Object.keys(key["put"]!.responses), [
          "200",
          "400",
          "401",
          "403",
          "404",
          "412",
          "413",
          "500",
          "503",
          "504"
        ])
        assert.sameMembers(Object.keys(key["delete"]!.responses), [
          "200",
          "400",
          "401",
          "403",
          "404",
          "412",
          "413",
          "500",
          "503",
          "504"
        ])
      })
    )
  )
})

it.live("no GET adds an entry to the log", () =>
  serving(({ ask, raft }) =>
    Effect.gen(function* () {
      yield* ask("PUT", "/kv/a", { body: "x" })
      const { paths } = (yield* ask("GET", "/openapi.json")).json as { paths: Record<string, object> }
      for (const path of Object.keys(paths).filter((each) => "get" in paths[each]!)) {
        const asked = path
          .replace("{key}", "a")
          .replace("/history", "/history?key=a")
          .replace("/item", "/item?id=a")
        // This node has no autopilot.
        assert.strictEqual((yield* ask("GET", asked)).status, path === "/ok-to-stop" ? 409 : 200, path)
        assert.lengthOf(raft.commands, 1, path)
      }
    })
  )
)

it.live("a key is written with a lease that exists, and a lease that does not answers 404", () =>
  serving(({ ask, kv }) =>
    Effect.gen(function* () {
      const lease = Lease.formatId(yield* kv.leases.grant(60_000))
      yield* ask("PUT", `/kv/worker?lease=${lease}`, { body: "x" })
      assert.strictEqual((yield* ask("GET", "/kv/worker")).headers["lease"], lease)
      const { json, status } = yield* ask("PUT", "/kv/a?lease=7", { body: "x" })
      assert.strictEqual(status, 404)
      assert.deepInclude(json as object, { error: "LeaseNotFound", lease: "7" })
    })
  )
)

describe("invalid requests", () => {
  it.live("a body is accepted only with its content type, at each path that accepts POST", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const { paths } = (yield* ask("GET", "/openapi.json")).json as { paths: Record<string, object> }
        const posts = Object.keys(paths).filter((path) => "post" in paths[path]!)
        assert.includeMembers(posts, ["/membership", "/leadership"])
        for (const path of posts) {
          const answer = yield* ask("POST", path, { body: "{}" })
          assert.strictEqual(answer.status, 415, path)
          assert.match(answer.text, /send the header .*Content-Type: application\/json/)
        }
        assert.deepStrictEqual(raft.commands, [])
      })
    )
  )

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
