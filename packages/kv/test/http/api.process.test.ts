/**
 * Tests the parts of the store's HTTP API that `keys.process.test.ts` and `ranges.process.test.ts` leave out:
 * answers when the node fails, metrics, the OpenAPI document, leases, and invalid requests.
 *
 * `serving` gives each test a real HTTP server on a loopback port, in front of the real state machine on a
 * fake node (`FakeRaft`). `ask` sends a request to it. `raft.failWith` makes all calls of the node fail, and
 * `raft.commands` lists the commands that have reached its log.
 */
import { fromReason, NoLeader, OutcomeUnknown } from "@effect-raft/core/RaftError"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as FakeRaft from "../support/FakeRaft.ts"
import * as HttpProbe from "../../../../tests/support/HttpProbe.ts"
import { type Asking, serving } from "../support/Serving.ts"
import * as Admin from "@effect-raft/node/Admin"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Lease from "../../src/Lease.ts"
import * as KvHttp from "../../src/KvHttp.ts"

/** The part of an OpenAPI document that these tests read: the operations by path and by lower-case method. */
interface ApiDocument {
  readonly openapi: string
  readonly paths: Record<string, Record<string, { readonly responses: Record<string, unknown> }>>
}

/** The paths for which the server's OpenAPI document lists this method. */
const pathsWithMethod = Effect.fnUntraced(function* (ask: Asking, method: "get" | "post") {
  const { paths } = (yield* ask("GET", "/openapi.json")).json as ApiDocument
  return Object.keys(paths).filter((path) => method in paths[path]!)
})

// An error's `outcome` is "none" if the call certainly had no effect, and "unknown" if it may have had one.
describe("when the node fails", () => {
  it.live("a write that had no effect is answered with 503 and Retry-After", () =>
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
        // A read changes nothing, so it is always safe to retry.
        raft.failWith = fromReason(new OutcomeUnknown({ detail: "lost" }))
        const answer = yield* ask("GET", "/kv/a")
        assert.strictEqual(answer.status, 503)
        assert.deepInclude(answer.json as object, { outcome: "none" })
      })
    )
  )
})

describe("metrics", () => {
  it.live("/metrics reports the counts and durations of operations, and the number of keys", () =>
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

  it.live("a repeated request reuses its metric series instead of looking them up again", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        // Effect serializes the attributes of each series that it has not resolved before. So the calls of
        // `JSON.stringify` with the attribute `operation` count the lookups.
        using stringify = vi.spyOn(JSON, "stringify")
        const countLookups = () =>
          stringify.mock.calls.filter(([value]) => Predicate.hasProperty(value, "operation")).length
        yield* ask("GET", "/kv/missing")
        const afterFirstRequest = countLookups()
        yield* ask("GET", "/kv/missing")
        assert.isAbove(afterFirstRequest, 0)
        assert.strictEqual(countLookups(), afterFirstRequest)
      })
    )
  )
})

describe("/openapi.json", () => {
  it.live("lists exactly the paths of the store's API and of the admin API", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const answer = yield* ask("GET", "/openapi.json")
        assert.strictEqual(answer.status, 200)
        const { openapi, paths } = answer.json as ApiDocument
        assert.match(openapi, /^3\.1/)
        const declaredPaths = [OpenApi.fromApi(KvHttp.api), OpenApi.fromApi(Admin.api)].flatMap((api) =>
          Object.keys(api.paths)
        )
        assert.sameMembers(Object.keys(paths), declaredPaths)
      })
    )
  )

  it.live("lists the methods of /kv/{key}, and the statuses with which each can answer", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const { paths } = (yield* ask("GET", "/openapi.json")).json as ApiDocument
        const operations = paths["/kv/{key}"]!
        const statusesOf = (method: string) => Object.keys(operations[method]!.responses)
        const readStatuses = ["200", "400", "401", "403", "404", "500", "503"]
        // A write can also fail its condition, be too large, or have an unknown outcome.
        const writeStatuses = [...readStatuses, "412", "413", "504"]
        assert.sameMembers(Object.keys(operations), ["get", "put", "delete"])
        assert.sameMembers(statusesOf("get"), readStatuses)
        assert.sameMembers(statusesOf("put"), writeStatuses)
        assert.sameMembers(statusesOf("delete"), writeStatuses)
      })
    )
  )
})

it.live("no GET of a documented path adds an entry to the log", () =>
  serving(({ ask, raft }) =>
    Effect.gen(function* () {
      // This must remain the only command in the log.
      yield* ask("PUT", "/kv/a", { body: "x" })
      for (const path of yield* pathsWithMethod(ask, "get")) {
        // Fill in the required parameters.
        const url = path
          .replace("{key}", "a")
          .replace("/history", "/history?key=a")
          .replace("/item", "/item?id=a")
        // `/ok-to-stop` needs the autopilot, which this node does not have.
        const expectedStatus = path === "/ok-to-stop" ? 409 : 200
        assert.strictEqual((yield* ask("GET", url)).status, expectedStatus, path)
        assert.lengthOf(raft.commands, 1, path)
      }
    })
  )
)

it.live("a put attaches its key to the given lease, or answers 404 if that lease does not exist", () =>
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
  it.live("a POST without the JSON content type is answered with 415, at every documented path", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const posts = yield* pathsWithMethod(ask, "post")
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

  it.live("an unknown path is answered with 404 and an error in JSON", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        for (const path of ["/nothing", "/KV/a", "/status/x", "/kvs"]) {
          const answer = yield* ask("GET", path)
          assert.strictEqual(answer.status, 404, path)
          assert.propertyVal(answer.json as object, "error", "NoSuchPath")
        }
      })
    )
  )

  it.live("a wrong method is answered with 405, the allowed methods, and an error in JSON", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const post = yield* ask("POST", "/kv/a", { body: "x" })
        assert.strictEqual(post.status, 405)
        assert.propertyVal(post.json as object, "error", "MethodNotAllowed")
        assert.strictEqual(post.headers.allow, "GET, HEAD, PUT, DELETE")
        assert.strictEqual((yield* ask("PUT", "/status", { body: "x" })).status, 405)
        assert.strictEqual((yield* ask("PATCH", "/kv/a/b")).status, 405)
      })
    )
  )

  it.live("a client that disconnects in the middle of a value writes nothing", () =>
    serving(({ ask, port, raft }) =>
      Effect.gen(function* () {
        // The raw request announces 100 bytes and sends 4, so it gets no answer. It loses the race, and its
        // interruption closes the connection.
        yield* Effect.raceFirst(
          HttpProbe.sendRaw(
            port,
            "PUT /kv/half HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\n\r\nhalf"
          ),
          // A round trip on another connection gives the server time to read the incomplete request.
          ask("GET", "/health")
        )
        assert.strictEqual((yield* ask("GET", "/kv/half")).status, 404)
        assert.deepStrictEqual(raft.commands, [])
      })
    )
  )
})
