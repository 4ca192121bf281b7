/** The examples of docs/guides/web/handle-errors.md. */
import { RaftError } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { TestClock } from "effect/testing"
import { SeatTaken } from "../../docs/snippets/web/contract.ts"
import { describeError } from "../../docs/snippets/web/describeError.ts"
import { holdOnce } from "../../docs/snippets/web/holdOnce.ts"
import { holdWithRetries } from "../../docs/snippets/web/holdWithRetries.ts"
import { SeatShop } from "../../docs/snippets/web/SeatShop.ts"
import { holdOrExplain } from "../../docs/snippets/web/holdOrExplain.ts"

const noLeader = new RaftError.NoLeader({ waitedMillis: 1 })
const lostReply = new RaftError.OutcomeUnknown({ detail: "the reply was lost" })
const forGood = new RaftError.IdempotencyKeyReused()

/**
 * Runs `hold` on a shop whose first calls fail with `reasons`. If the outcome is unknown, the command is
 * applied.
 */
const withFaults = Effect.fnUntraced(function* <E>(
  hold: Effect.Effect<string, E, SeatShop>,
  ...reasons: Array<RaftError.SpecificReason>
) {
  const shop = yield* SeatShop
  const Hold = Effect.fnUntraced(function* (...args: Parameters<typeof shop.Hold>) {
    const reason = reasons.shift()
    if (reason?.outcome !== "none") yield* shop.Hold(...args)
    if (reason !== undefined) return yield* RaftError.fromReason(reason)
  })
  const fiber = yield* Effect.forkChild(Effect.provideService(hold, SeatShop, { ...shop, Hold }))
  yield* TestClock.adjust("1 minute")
  return yield* Fiber.join(fiber)
})

it.effect("one attempt tells a taken seat, no effect and an unknown outcome apart", () =>
  Effect.gen(function* () {
    assert.equal(yield* holdOnce("A1"), "The seat is yours.")
    assert.equal(yield* holdOnce("A1"), "Sorry, A1 is taken.")
    assert.equal(yield* withFaults(holdOnce("A2"), noLeader), "The seat was not held.")
    assert.equal(yield* withFaults(holdOnce("A2"), lostReply), "The seat may have been held.")
  }).pipe(Effect.provide(SeatShop.layerMemory))
)

it.effect("a retry after a lost reply gets the first result, and not SeatTaken", () =>
  Effect.gen(function* () {
    assert.equal(yield* withFaults(holdWithRetries("A1"), lostReply, noLeader), "The seat is yours.")
    assert.instanceOf(yield* Effect.flip(holdWithRetries("A1")), SeatTaken)
  }).pipe(Effect.provide(SeatShop.layerMemory))
)

it.effect("when the retries end, one unknown outcome among them makes the whole unknown", () =>
  Effect.gen(function* () {
    const outage = [noLeader, noLeader, noLeader, noLeader]
    assert.equal(yield* withFaults(holdWithRetries("A1"), noLeader, ...outage), "The seat was not held.")
    assert.equal(yield* withFaults(holdWithRetries("A1"), forGood), "The seat was not held.")
    assert.equal(
      yield* withFaults(holdWithRetries("A1"), lostReply, ...outage),
      "The seat may have been held."
    )
  }).pipe(Effect.provide(SeatShop.layerMemory))
)

it.effect("catchReason handles a group, a kind and a cause, and lets the other reasons pass", () =>
  Effect.gen(function* () {
    const hold = (reason: RaftError.SpecificReason) => withFaults(holdOrExplain("A1"), reason)
    const limit = { bound: "a limit", limit: 1 }
    assert.include(yield* hold(new RaftError.VersionNotActive({ needed: 2, current: 1 })), "updating")
    assert.include(yield* hold(new RaftError.Overloaded({ ...limit, kind: "CallerQuota" })), "slow down")
    assert.include(yield* hold(new RaftError.Overloaded({ ...limit, kind: "Flood" })), "busy")
    assert.include(yield* hold(new RaftError.CommandTooLarge({ bytes: 2, maxBytes: 1 })), "too much")
    for (const reason of [forGood, noLeader])
      assert.equal((yield* Effect.flip(hold(reason))).message, reason.message)
  }).pipe(Effect.provide(SeatShop.layerMemory))
)

it("a page looks at the outcome of an ApiError before its status", () => {
  const describe = (status: number, outcome: "none" | "unknown") =>
    describeError({ _tag: "ApiError", status, outcome, message: "The server's text" })
  assert.equal(describeError(new SeatTaken({ seat: "A1" })), "Sorry, A1 is taken.")
  assert.equal(describe(401, "none"), "Please log in.")
  assert.include(describe(401, "unknown"), "could not confirm")
  assert.include(describe(503, "none"), "try again")
  assert.equal(describe(400, "none"), "The server's text")
})
