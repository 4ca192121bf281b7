/** Operators' requests over HTTP: they reach the node unchanged, and each error has the outcome. */
import * as Reason from "@effect-raft/core/RaftError"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Admin from "../../src/Admin.ts"
import type * as HttpProbe from "../../../../tests/support/HttpProbe.ts"
import * as Serving from "../support/FakeNode.ts"

const serving = <A, E>(
  test: (context: {
    readonly change: (body: unknown) => Effect.Effect<HttpProbe.Answer>
    readonly raft: Serving.FakeNode
  }) => Effect.Effect<A, E>
) =>
  Serving.serving(({ ask, raft }) =>
    test({
      raft,
      change: (body) =>
        ask("POST", "/membership", {
          headers: { "content-type": "application/json" },
          body: JSON.stringify(body)
        })
    })
  )

const removeN2 = { _tag: "Remove", nodeId: "n2" }

describe("POST /membership", () => {
  it.live("reaches the node, and answers with the members", () =>
    serving(({ change, raft }) =>
      Effect.gen(function* () {
        const asked = { _tag: "AddLearner", nodeId: "n3", address: "127.0.0.1:7003", autoPromote: true }
        const { json, status } = yield* change(asked)
        assert.strictEqual(status, 200)
        assert.deepStrictEqual(json, { members: Serving.members })
        assert.deepStrictEqual(JSON.parse(JSON.stringify(raft.changes)), [asked])
      })
    )
  )

  it.live("refuses a body that is larger than any valid request", () =>
    Serving.serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const { json, status } = yield* ask("POST", "/membership", {
          headers: { "content-type": "application/json" },
          body: JSON.stringify(removeN2) + " ".repeat(100_000),
          chunked: true
        })
        assert.strictEqual(status, 413)
        assert.deepInclude(json, { error: "BodyTooLarge", outcome: "none" })
        assert.deepStrictEqual(raft.changes, [])
      })
    )
  )

  const failures = [
    {
      name: "400 if the node rejects an argument",
      reason: new Reason.InvalidArgument({ method: "changeMembership", detail: "Expected a node id" }),
      status: 400,
      json: { error: "BadRequest", in: "body" }
    },
    {
      name: "421 with the leader's URL from another node",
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
      name: "503 if the outcome is none",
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
      serving(({ change, raft }) =>
        Effect.gen(function* () {
          raft.failWith = Reason.fromReason(reason)
          const answer = yield* change(removeN2)
          assert.strictEqual(answer.status, status)
          assert.deepInclude(answer.json, json)
          assert.nestedProperty(answer.json, "message")
        })
      )
    )
  }

  it.live("refuses an invalid change and does nothing", () =>
    serving(({ change, raft }) =>
      Effect.gen(function* () {
        for (const body of [
          {},
          { _tag: "Remove" },
          { _tag: "Remove", nodeId: "bad name" },
          { _tag: "Explode" }
        ]) {
          const { json, status } = yield* change(body)
          assert.strictEqual(status, 400, JSON.stringify(body))
          assert.deepInclude(json, { error: "BadRequest", in: "body" })
        }
        assert.deepStrictEqual(raft.changes, [])
      })
    )
  )
})

describe("POST /schedule/failed says that nothing has changed only if that is certain", () => {
  const outcomes = {
    retried: Effect.succeed(true),
    gone: Effect.succeed(false),
    refused: Reason.fromReason(new Reason.NotLeader({ leader: NodeId.make("n2") })),
    lost: Reason.fromReason(new Reason.OutcomeUnknown({ detail: "the leader has changed" }))
  }

  it.live.each([
    { ids: ["retried", "gone", "retried"], json: { count: 2 } },
    { ids: ["gone", "refused"], json: { error: "NotLeader", outcome: "none" } },
    { ids: ["refused", "retried"], json: { outcome: "unknown" } },
    { ids: ["refused", "lost"], json: { outcome: "unknown" } }
  ])("$ids", ({ ids, json }) =>
    Serving.serving(({ ask, raft }) =>
      Effect.gen(function* () {
        raft.retryScheduled = (id) => outcomes[id as keyof typeof outcomes]
        const answer = yield* ask("POST", "/schedule/failed", {
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ action: "Retry", ids })
        })
        assert.deepInclude(answer.json, json)
      })
    )
  )
})

it.live("cancelAllFailed does not take a missing name for all items", () =>
  Effect.gen(function* () {
    const admin = yield* Admin.make({ endpoints: ["http://127.0.0.1:1"] })
    assert.deepInclude(yield* Effect.flip(admin.cancelAllFailed({ name: undefined })), { kind: "Invalid" })
  }).pipe(Effect.provide(FetchHttpClient.layer))
)
