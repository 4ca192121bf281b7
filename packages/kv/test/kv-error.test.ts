/**
 * Tests `KvError`, the error of all operations of the key-value store. Its `reason` says what went wrong, and
 * the type of each method lists only the reasons that the method can have. Some reasons, such as
 * `InvalidInput`, are groups, whose `cause` is the specific reason.
 */
import { fromReason, NoLeader, StorageFailure } from "@effect-raft/core/RaftError"
import { assert, expectTypeOf, it } from "@effect/vitest"
import { Effect, Exit } from "effect"
import { Kv } from "../src/Kv.ts"
import * as Errors from "../src/internal/Errors.ts"

/** The tags of the reasons in the error type of a method of `Kv`. */
type ReasonsOf<Method extends "get" | "put" | "compareAndSet"> = Effect.Error<
  ReturnType<Kv["Service"][Method]>
>["reason"]["_tag"]

/** The reasons for which both reads and writes can fail. */
type CommonReasons =
  | "InvalidInput"
  | "Denied"
  | "NotLeader"
  | "NoLeader"
  | "Unreachable"
  | "Lagging"
  | "Overloaded"
  | "NodeStopped"
  | "RolloutPending"

/** The reasons for which any write can fail. */
type WriteReasons =
  | CommonReasons
  | "OutcomeUnknown"
  | "SessionExpired"
  | "QuotaExceeded"
  | "CommandFailed"
  | "InvalidReply"

it("the error types of get, put and compareAndSet list exactly the reasons that each can have", () => {
  expectTypeOf<ReasonsOf<"get">>().toEqualTypeOf<CommonReasons | "QueryStalled" | "AnswerTooLarge">()
  expectTypeOf<ReasonsOf<"put">>().toEqualTypeOf<
    WriteReasons | "ConditionFailed" | "LeaseNotFound" | "LeaseFull"
  >()
  expectTypeOf<ReasonsOf<"compareAndSet">>().toEqualTypeOf<WriteReasons>()
})

it.effect("an empty key fails with the reason InvalidInput, whose cause is InvalidKey", () =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const causeTag = yield* Effect.catchReason(kv.get(""), "KvError", "InvalidInput", ({ cause }) =>
      Effect.succeed(cause._tag)
    )
    assert.strictEqual(causeTag, "InvalidKey")
  }).pipe(Effect.provide(Kv.layerMemory))
)

it("ruleOut turns the named reason into a defect, and leaves any other reason an error", () => {
  const failWithNoLeaderRuledOut = (reason: NoLeader | StorageFailure) =>
    Effect.fail(Errors.ofRead(fromReason(reason))).pipe(Errors.ruleOut("NoLeader"), Effect.runSyncExit)

  const ruledOut = failWithNoLeaderRuledOut(new NoLeader({ waitedMillis: 1 }))
  assert.isTrue(Exit.hasDies(ruledOut))

  const other = failWithNoLeaderRuledOut(new StorageFailure({ detail: "full" }))
  assert.isFalse(Exit.hasDies(other))
  assert.isTrue(Exit.hasFails(other))
})
