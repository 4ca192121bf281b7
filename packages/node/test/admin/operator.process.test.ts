/**
 * Tests requests with which an operator changes a cluster: they must reach the node unchanged, and the node's
 * errors must become the right HTTP answers. An error's `outcome` is "none" if nothing has changed, and
 * "unknown" if something may have.
 *
 * `serving` gives each test its own HTTP server on a loopback socket, and `ask` sends it a request. Behind
 * the server is a real node in memory, whose answers the test can partly fake through `raft`. `raft.changes`
 * lists the changes of membership that have reached the node; they are not carried out.
 */
import * as Reason from "@effect-raft/core/RaftError"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Admin from "../../src/Admin.ts"
import { members, type Serving, serving } from "../support/FakeNode.ts"

const jsonHeaders = { "content-type": "application/json" }

const postJson = (ask: Serving["ask"], path: string, body: unknown) =>
  ask("POST", path, { headers: jsonHeaders, body: JSON.stringify(body) })

/** A valid change of membership. */
const removeN2 = { _tag: "Remove", nodeId: "n2" }

it.live.each([
  { path: "/call", body: { name: "Add", payload: { text: "José" } } },
  { path: "/membership", body: { _tag: "AddLearner", nodeId: "n3", address: "café:7003" } },
  { path: "/schedule/cancel", body: { id: "José" } }
])("POST $path refuses a body in ISO-8859-1", ({ body, path }) =>
  serving(({ ask }) =>
    Effect.gen(function* () {
      const latin1 = Buffer.from(JSON.stringify(body), "latin1")
      const { json, status } = yield* ask("POST", path, { headers: jsonHeaders, body: latin1 })
      assert.strictEqual(status, 400)
      assert.deepInclude(json, { error: "BadRequest", in: "body" })
      assert.include((json as { message: string }).message, "not UTF-8")
    })
  )
)

describe("POST /membership", () => {
  it.live("passes the change to the node, and answers with the members", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const change = { _tag: "AddLearner", nodeId: "n3", address: "127.0.0.1:7003", autoPromote: true }
        const { json, status } = yield* postJson(ask, "/membership", change)
        assert.strictEqual(status, 200)
        assert.deepStrictEqual(json, { members })
        assert.deepStrictEqual(JSON.parse(JSON.stringify(raft.changes)), [change])
      })
    )
  )

  it.live("refuses a body that is larger than any valid request", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        // The limit is 64 KiB. A chunked request does not declare its length, so the server has to count the
        // bytes.
        const { json, status } = yield* ask("POST", "/membership", {
          headers: jsonHeaders,
          body: JSON.stringify(removeN2) + " ".repeat(100_000),
          chunked: true
        })
        assert.strictEqual(status, 413)
        assert.deepInclude(json, { error: "BodyTooLarge", outcome: "none" })
        assert.deepStrictEqual(raft.changes, [])
      })
    )
  )

  /**
   * In each case the node fails with `reason`, and the answer must have this `status` and include this
   * `json`.
   */
  const failures = [
    {
      name: "400 if the node rejects an argument",
      reason: new Reason.InvalidArgument({ method: "changeMembership", detail: "Expected a node id" }),
      status: 400,
      json: { error: "BadRequest", in: "body" }
    },
    {
      name: "421 with the leader's URL if another node leads",
      reason: new Reason.NotLeader({ leader: NodeId.make("n2") }),
      status: 421,
      json: { error: "NotLeader", outcome: "none", leader: "n2", url: "http://127.0.0.1:8002" }
    },
    {
      name: "421 without a URL if the leader is unknown",
      reason: new Reason.NotLeader({ leader: null }),
      status: 421,
      json: { error: "NotLeader", outcome: "none", leader: null, url: null }
    },
    {
      name: "409 with the reason if the leader refuses",
      reason: new Reason.MembershipRejected({
        rejection: { _tag: "ChangeInFlight", index: LogIndex.make(7) }
      }),
      status: 409,
      json: { error: "OperationRefused", outcome: "none", reason: "ChangeInFlight" }
    },
    {
      name: "503 if the node is shutting down, and has changed nothing",
      reason: new Reason.ShuttingDown(),
      status: 503,
      json: { error: "Unavailable", outcome: "none", reason: "ShuttingDown" }
    },
    {
      name: "504 if the outcome is unknown",
      reason: new Reason.OutcomeUnknown({ detail: "the leader lost its office" }),
      status: 504,
      json: { error: "OutcomeUnknown", outcome: "unknown" }
    }
  ]
  for (const { json, name, reason, status } of failures) {
    it.live(`answers ${name}`, () =>
      serving(({ ask, raft }) =>
        Effect.gen(function* () {
          raft.failWith = Reason.fromReason(reason)
          const answer = yield* postJson(ask, "/membership", removeN2)
          assert.strictEqual(answer.status, status)
          assert.deepInclude(answer.json, json)
          assert.nestedProperty(answer.json, "message")
        })
      )
    )
  }

  it.live("refuses an invalid change without passing it to the node", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const invalidChanges = [
          {},
          { _tag: "Remove" },
          { _tag: "Remove", nodeId: "bad name" },
          { _tag: "Explode" }
        ]
        for (const body of invalidChanges) {
          const { json, status } = yield* postJson(ask, "/membership", body)
          assert.strictEqual(status, 400, JSON.stringify(body))
          assert.deepInclude(json, { error: "BadRequest", in: "body" })
        }
        assert.deepStrictEqual(raft.changes, [])
      })
    )
  )
})

it.live.each([
  { path: "/schedule/pause", body: { nmae: "Remind" } },
  { path: "/schedule/resume", body: { nmae: "Remind" } },
  { path: "/leadership", body: { target: "n2" } },
  { path: "/membership", body: { ...removeN2, dryRun: true } },
  { path: "/call", body: { name: "Reset", paylaod: { dryRun: true } } }
])("POST $path refuses a body with an unknown field", ({ body, path }) =>
  serving(({ ask }) =>
    Effect.gen(function* () {
      const { json, status } = yield* postJson(ask, path, body)
      assert.strictEqual(status, 400)
      assert.deepInclude(json, { error: "BadRequest", in: "body" })
      assert.include(JSON.stringify(json), Object.keys(body).at(-1)!)
    })
  )
)

it.live("POST /schedule/pause refuses a field in its URL, instead of pausing everything", () =>
  serving(({ ask }) =>
    Effect.gen(function* () {
      const { json, status } = yield* postJson(ask, "/schedule/pause?name=Remind", {})
      assert.strictEqual(status, 400)
      assert.deepInclude(json, { error: "BadRequest", in: "query" })
    })
  )
)

// This request retries several failed timers or jobs. Each needs a log entry of its own, so some may be
// retried while others are refused.
describe("POST /schedule/failed", () => {
  /** What the node's `retryScheduled` does for the timer or job with each id. */
  const resultsById = {
    retried: Effect.succeed(true),
    gone: Effect.succeed(false),
    refused: Reason.fromReason(new Reason.NotLeader({ leader: NodeId.make("n2") })),
    lost: Reason.fromReason(new Reason.OutcomeUnknown({ detail: "the leader has changed" }))
  }

  const cases = [
    {
      title: "counts the retries that have had an effect",
      ids: ["retried", "gone", "retried"],
      json: { count: 2 }
    },
    {
      title: "says that nothing has changed if one retry was refused, and the other had no effect",
      ids: ["gone", "refused"],
      json: { error: "NotLeader", outcome: "none" }
    },
    {
      title: "reports an unknown outcome if one retry was refused, and the other has succeeded",
      ids: ["refused", "retried"],
      json: { outcome: "unknown" }
    },
    {
      title: "reports an unknown outcome if one retry was refused, and the other may have succeeded",
      ids: ["refused", "lost"],
      json: { outcome: "unknown" }
    }
  ]
  for (const { ids, json, title } of cases)
    it.live(title, () =>
      serving(({ ask, raft }) =>
        Effect.gen(function* () {
          raft.retryScheduled = (id) => resultsById[id as keyof typeof resultsById]
          const answer = yield* postJson(ask, "/schedule/failed", { action: "Retry", ids })
          assert.deepInclude(answer.json, json)
        })
      )
    )
})

it.live(
  "Admin.cancelAllFailed refuses an undefined name, instead of cancelling all failed timers and jobs",
  () =>
    Effect.gen(function* () {
      // Nothing listens at this address, because the client must refuse before it sends a request.
      const admin = yield* Admin.make({ endpoints: ["http://127.0.0.1:1"] })
      const error = yield* Effect.flip(admin.cancelAllFailed({ name: undefined }))
      assert.deepInclude(error, { kind: "Invalid" })
    }).pipe(Effect.provide(FetchHttpClient.layer))
)
