import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Leadership from "../src/Leadership.ts"
import type { RaftStatus } from "../src/internal/machines/model/RaftStatus.ts"
import { fromReason, StaleToken } from "../src/RaftError.ts"
import type { Term } from "../src/internal/raft/model/Term.ts"
import { RaftNode } from "../src/RaftNode.ts"

const staleToken = (token: number) => fromReason(new StaleToken({ token, term: 9 as Term }))

const status = (role: string, term: number) => ({ role, term }) as RaftStatus

/** A node that is the leader in terms 1 and 3. */
const node = {
  statusChanges: Stream.concat(
    Stream.make(status("Leader", 1), status("Follower", 2), status("Leader", 3)).pipe(
      Stream.tap(() => Effect.yieldNow)
    ),
    Stream.never
  ),
  catchUp: Effect.void
} as unknown as RaftNode["Service"]

it.effect("a task that was replaced waits for the next term of this node; other errors end it", () =>
  Effect.gen(function* () {
    const tokens: Array<number> = []
    const error = yield* Leadership.run((token) => {
      tokens.push(token)
      // In term 3 the task uses the token of an earlier term, which is a mistake.
      return Effect.fail(staleToken(1))
    }).pipe(Effect.provideService(RaftNode, node), Effect.flip)
    assert.deepStrictEqual(tokens, [1, 3])
    assert.deepStrictEqual(error, staleToken(1))
  })
)
