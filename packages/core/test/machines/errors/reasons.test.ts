/**
 * Tests the `reason` of a `RaftError` as a caller sees it, in types and in values. No node runs here.
 *
 * Reasons that a caller would handle alike form a _group_, such as `InvalidInput`. The error's `reason` is
 * then the group, and the group's `cause` is the _specific_ reason, such as `CommandTooLarge`.
 * `tests/release/errors` has the outcome and the status of each reason.
 */
import { assert, it } from "@effect/vitest"
import { Cause, Effect, Schema } from "effect"
import { expectTypeOf } from "vitest"
import type { Raft } from "../../../src/Raft.ts"
import * as Errors from "../../../src/RaftError.ts"
import type { RaftNode } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as LocalCause from "../../../src/internal/util/LocalCause.ts"

/** Only the type of its method is used. */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

/** The tags of the reasons with which an Effect can fail. */
type ReasonTags<Call> =
  Call extends Effect.Effect<unknown, { readonly reason: { readonly _tag: infer Tag } }> ? Tag : never

it("the type of each method has only the reasons with which it can fail", () => {
  // The compiler checks these assertions; they do nothing at run time.
  type OfCommand = ReasonTags<ReturnType<Counter["Service"]["Increment"]>>
  type OfNodeMethod<Name extends "changeMembership" | "transferLeadership"> = ReasonTags<
    ReturnType<RaftNode["Service"][Name]>
  >
  type Refusal = "InvalidInput" | "NodeStopped" | "NotLeader" | "Overloaded"

  expectTypeOf<ReasonTags<ReturnType<Raft["Service"]["start"]>>>().toEqualTypeOf<Refusal>()
  expectTypeOf<OfNodeMethod<"changeMembership">>().toEqualTypeOf<
    Refusal | "MembershipRejected" | "OutcomeUnknown"
  >()
  expectTypeOf<OfNodeMethod<"transferLeadership">>().toEqualTypeOf<Refusal | "TransferFailed">()
  expectTypeOf<OfCommand>().toEqualTypeOf<Errors.RaftErrorReason["_tag"]>()
})

it("a state machine's method has 19 reasons, as docs/decisions/errors.md says", () => {
  // A group counts as one reason.
  const tags = Errors.SpecificReason.members.map(({ identifier, prototype }) => prototype.group ?? identifier)
  assert.strictEqual(new Set(tags).size, 19)
})

it.effect("catchReason catches a group, whose cause is the specific reason", () =>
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

it("a reason that is in no group becomes the error's reason itself", () => {
  const noLeader = new Errors.NoLeader({ waitedMillis: 1 })
  assert.strictEqual(Errors.fromReason(noLeader).reason, noLeader)
  assert.strictEqual(Errors.specificOf(noLeader), noLeader)
})

it("an error's cause is what a handler has thrown, if anything, even if the reason is in a group", () => {
  const thrown = new Error("a bug")
  // This is how the library keeps the exception of a handler with the reason that reports it.
  const reason = LocalCause.attach(new Errors.InvalidQuery({ detail: "a bug" }), thrown)
  assert.strictEqual(Errors.fromReason(reason).cause, thrown)
  assert.isUndefined(Errors.fromReason(new Errors.ShuttingDown()).cause)
})

it("an error that was sent as JSON keeps its group, specific reason, outcome and message", () => {
  const json = Schema.fromJsonString(Schema.toCodecJson(Errors.RaftErrorSchema))
  const sent = Errors.fromReason(new Errors.InvariantBroken({ detail: "why" }))
  const received = Schema.decodeSync(json)(Schema.encodeSync(json)(sent))
  assert.instanceOf(received, Errors.RaftError)
  assert.strictEqual(received.reason._tag, "NodeStopped")
  assert.strictEqual(Errors.specificOf(received.reason)._tag, "InvariantBroken")
  assert.strictEqual(received.outcome, "unknown")
  assert.strictEqual(received.message, sent.message)
})
