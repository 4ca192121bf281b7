import { fromReason, NoLeader, StorageFailure } from "@effect-raft/core/RaftError"
import { assert, expectTypeOf, it } from "@effect/vitest"
import { Effect, Exit } from "effect"
import { Kv } from "../src/Kv.ts"
import * as Errors from "../src/internal/Errors.ts"

type Tags<Method extends "get" | "put" | "compareAndSet"> = Effect.Error<
  ReturnType<Kv["Service"][Method]>
>["reason"]["_tag"]
type Shared =
  | "InvalidInput"
  | "Denied"
  | "NotLeader"
  | "NoLeader"
  | "Unreachable"
  | "Lagging"
  | "Overloaded"
  | "NodeStopped"
  | "RolloutPending"
type Write = Shared | "OutcomeUnknown" | "SessionExpired" | "QuotaExceeded" | "CommandFailed" | "InvalidReply"

it("the type of a method has only that method's reasons", () => {
  expectTypeOf<Tags<"get">>().toEqualTypeOf<Shared | "QueryStalled" | "AnswerTooLarge">()
  expectTypeOf<Tags<"put">>().toEqualTypeOf<Write | "ConditionFailed" | "LeaseNotFound" | "LeaseFull">()
  expectTypeOf<Tags<"compareAndSet">>().toEqualTypeOf<Write>()
})

it.effect("an invalid key is a cause of InvalidInput", () =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const found = yield* Effect.catchReason(kv.get(""), "KvError", "InvalidInput", ({ cause }) =>
      Effect.succeed(cause._tag)
    )
    assert.strictEqual(found, "InvalidKey")
  }).pipe(Effect.provide(Kv.layerMemory))
)

it("a reason that was ruled out is a defect, and any other remains an error", () => {
  const dies = (reason: NoLeader | StorageFailure) =>
    Effect.fail(Errors.ofRead(fromReason(reason))).pipe(
      Errors.ruleOut("NoLeader"),
      Effect.runSyncExit,
      Exit.hasDies
    )
  assert.isTrue(dies(new NoLeader({ waitedMillis: 1 })))
  assert.isFalse(dies(new StorageFailure({ detail: "full" })))
})
