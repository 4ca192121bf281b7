/**
 * Each public method _declares_ in its type the reasons with which it can fail. These tests check the two
 * functions that keep any other reason from reaching a caller: `toRaftError` at compile time, and
 * `assertReasons` at run time, for proposals, whose reasons the compiler does not know.
 *
 * Both tests declare `NoLeader` and the group `NodeStopped`, but not `NotLeader`.
 */
import { assert, expectTypeOf, it } from "@effect/vitest"
import { Effect, Exit } from "effect"
import { assertReasons, type toRaftError } from "../../src/internal/raft/errors/RaftError.ts"
import type { Reason } from "../../src/internal/raft/errors/Reason.ts"
import { type NodeStopped, ShuttingDown } from "../../src/internal/raft/errors/Stops.ts"
import { NoLeader, NotLeader } from "../../src/internal/raft/errors/Unavailable.ts"

it("a call with an undeclared reason does not compile", () => {
  // These assertions fail in the type check, and not when the test runs.
  type AcceptedCall = Parameters<typeof toRaftError<void, NoLeader | NodeStopped>>[0]
  expectTypeOf<Effect.Effect<void, NoLeader>>().toExtend<AcceptedCall>()
  expectTypeOf<Effect.Effect<void, NotLeader>>().not.toExtend<AcceptedCall>()
})

it("a proposal that fails with an undeclared reason is a defect", () => {
  const becomesDefect = (reason: Reason) =>
    Effect.fail(reason).pipe(
      assertReasons<NoLeader | NodeStopped>([NoLeader]),
      Effect.runSyncExit,
      Exit.hasDies
    )
  assert.isFalse(becomesDefect(new NoLeader({ waitedMillis: 1 })))
  // The reasons for which a node stops are always allowed, without being listed.
  assert.isFalse(becomesDefect(new ShuttingDown()))
  assert.isTrue(becomesDefect(new NotLeader({ leader: null })))
})
