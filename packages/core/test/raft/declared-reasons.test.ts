import { assert, expectTypeOf, it } from "@effect/vitest"
import { Effect, Exit } from "effect"
import { assertReasons, type toRaftError } from "../../src/internal/raft/errors/RaftError.ts"
import type { Reason } from "../../src/internal/raft/errors/Reason.ts"
import { type NodeStopped, ShuttingDown } from "../../src/internal/raft/errors/Stops.ts"
import { NoLeader, NotLeader } from "../../src/internal/raft/errors/Unavailable.ts"

it("a call with an undeclared reason does not compile", () => {
  type Accepted = Parameters<typeof toRaftError<void, NoLeader | NodeStopped>>[0]
  expectTypeOf<Effect.Effect<void, NoLeader>>().toExtend<Accepted>()
  expectTypeOf<Effect.Effect<void, NotLeader>>().not.toExtend<Accepted>()
})

it("a proposal that fails with an undeclared reason is a defect", () => {
  const dies = (reason: Reason) =>
    Effect.fail(reason).pipe(
      assertReasons<NoLeader | NodeStopped>([NoLeader]),
      Effect.runSyncExit,
      Exit.hasDies
    )
  assert.isFalse(dies(new NoLeader({ waitedMillis: 1 })))
  assert.isFalse(dies(new ShuttingDown()))
  assert.isTrue(dies(new NotLeader({ leader: null })))
})
