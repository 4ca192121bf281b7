/**
 * The reasons that a caller sees, in types and in values. `tests/release/errors` has their outcomes and
 * statuses.
 */
import { assert, it } from "@effect/vitest"
import { Cause, Effect, Schema } from "effect"
import { expectTypeOf } from "vitest"
import type { Raft } from "../../../src/Raft.ts"
import * as Errors from "../../../src/RaftError.ts"
import type { RaftNode } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as LocalCause from "../../../src/internal/util/LocalCause.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

type Tags<Call> =
  Call extends Effect.Effect<unknown, { readonly reason: { readonly _tag: infer Tag } }> ? Tag : never

it("the type of each method has only the reasons with which it can fail", () => {
  type OfMethod = Tags<ReturnType<Counter["Service"]["Increment"]>>
  type OfOperator<Name extends "changeMembership" | "transferLeadership"> = Tags<
    ReturnType<RaftNode["Service"][Name]>
  >
  type Refusal = "InvalidInput" | "NodeStopped" | "NotLeader" | "Overloaded"

  expectTypeOf<Tags<ReturnType<Raft["Service"]["start"]>>>().toEqualTypeOf<Refusal>()
  expectTypeOf<OfOperator<"changeMembership">>().toEqualTypeOf<
    Refusal | "MembershipRejected" | "OutcomeUnknown"
  >()
  expectTypeOf<OfOperator<"transferLeadership">>().toEqualTypeOf<Refusal | "TransferFailed">()
  expectTypeOf<OfMethod>().toEqualTypeOf<Errors.RaftErrorReason["_tag"]>()

  const tags = Errors.SpecificReason.members.map(({ identifier, prototype }) => prototype.group ?? identifier)
  assert.strictEqual(new Set(tags).size, 19)
})

it.effect("catchReason catches a group, whose cause has the details", () =>
  Effect.gen(function* () {
    const tooLarge = new Errors.CommandTooLarge({ bytes: 4, maxBytes: 3 })
    const caught = yield* Effect.catchReason(
      Errors.fromReason(tooLarge),
      "RaftError",
      "InvalidInput",
      Effect.succeed
    )
    assert.strictEqual(caught.cause, tooLarge)
    assert.strictEqual(Errors.specificOf(caught), tooLarge)
    assert.include(Cause.pretty(Cause.fail(caught)), "InvalidInput: The command is 4 bytes")
  })
)

it("a reason that is in no group stays as it is", () => {
  const noLeader = new Errors.NoLeader({ waitedMillis: 1 })
  assert.strictEqual(Errors.fromReason(noLeader).reason, noLeader)
  assert.strictEqual(Errors.specificOf(noLeader), noLeader)
})

it("the cause of the error is what a handler has thrown, also through a group", () => {
  const thrown = new Error("a bug")
  const reason = LocalCause.attach(new Errors.InvalidQuery({ detail: "a bug" }), thrown)
  assert.strictEqual(Errors.fromReason(reason).cause, thrown)
  assert.isUndefined(Errors.fromReason(new Errors.ShuttingDown()).cause)
})

it("an error that was sent as JSON has the same group, cause and outcome", () => {
  const json = Schema.fromJsonString(Schema.toCodecJson(Errors.RaftErrorSchema))
  const sent = Errors.fromReason(new Errors.InvariantBroken({ detail: "why" }))
  const received = Schema.decodeSync(json)(Schema.encodeSync(json)(sent))
  assert.instanceOf(received, Errors.RaftError)
  assert.deepStrictEqual(
    [received.reason._tag, Errors.specificOf(received.reason)._tag, received.outcome, received.message],
    ["NodeStopped", "InvariantBroken", "unknown", sent.message]
  )
})
