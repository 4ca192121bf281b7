/**
 * Tests the examples of docs/guides/web/handle-errors.md, which hold a seat and turn each failure into a
 * sentence for the user. The shop is a real state machine, and the tests inject the failures of the cluster.
 *
 * An error's `outcome` is "none" if the command has certainly had no effect, and "unknown" if it may have
 * been applied.
 */
import { Caller, RaftError } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { TestClock } from "effect/testing"
import { SeatTaken } from "../../docs/snippets/web/contract.ts"
import { describeError } from "../../docs/snippets/web/describeError.ts"
import { holdOnce } from "../../docs/snippets/web/holdOnce.ts"
import { holdWithRetries } from "../../docs/snippets/web/holdWithRetries.ts"
import { SeatShop } from "../../docs/snippets/web/SeatShop.ts"
import { holdOrExplain } from "../../docs/snippets/web/holdOrExplain.ts"

/** The command was not applied, and a retry may succeed. */
const noLeader = new RaftError.NoLeader({ waitedMillis: 1 })
/** The command may have been applied, and a retry may succeed. */
const lostReply = new RaftError.OutcomeUnknown({ detail: "the reply was lost" })
/** The command was not applied, and a retry would fail again. */
const notRetryable = new RaftError.IdempotencyKeyReused()

/**
 * Runs `hold` on a shop whose first calls fail, one for each of `reasons`. Later calls work normally. If a
 * reason's outcome is unknown, the command is applied before the call fails.
 */
const withFaults = Effect.fnUntraced(function* <E>(
  hold: Effect.Effect<string, E, SeatShop>,
  ...reasons: Array<RaftError.SpecificReason>
) {
  const shop = yield* SeatShop
  const Hold = Effect.fnUntraced(function* (...args: Parameters<typeof shop.Hold>) {
    const reason = reasons.shift()
    const isApplied = reason?.outcome !== "none"
    if (isApplied) yield* shop.Hold(...args)
    if (reason !== undefined) return yield* RaftError.fromReason(reason)
  })
  const fiber = yield* Effect.forkChild(Effect.provideService(hold, SeatShop, { ...shop, Hold }))
  // This is long enough for all pauses between retries.
  yield* TestClock.adjust("1 minute")
  return yield* Fiber.join(fiber)
})

it.effect(
  "holdOnce tells apart a success, a taken seat, a failure without effect and an unknown outcome",
  () =>
    Effect.gen(function* () {
      assert.equal(yield* holdOnce("A1"), "The seat is yours.")
      assert.equal(yield* holdOnce("A1"), "Sorry, A1 is taken.")
      assert.equal(yield* withFaults(holdOnce("A2"), noLeader), "The seat was not held.")
      assert.equal(yield* withFaults(holdOnce("A2"), lostReply), "The seat may have been held.")
    }).pipe(Caller.asServer, Effect.provide(SeatShop.layerMemory))
)

it.effect("holdWithRetries gets the result of the first attempt after a lost reply, and not SeatTaken", () =>
  Effect.gen(function* () {
    assert.equal(yield* withFaults(holdWithRetries("A1"), lostReply, noLeader), "The seat is yours.")
    // A new call has a new idempotency key, so it does find the seat taken.
    assert.instanceOf(yield* Effect.flip(holdWithRetries("A1")), SeatTaken)
  }).pipe(Caller.asServer, Effect.provide(SeatShop.layerMemory))
)

it.effect("when holdWithRetries gives up, it reports an unknown outcome only if an attempt has had one", () =>
  Effect.gen(function* () {
    // The example retries four times, so these failures use up all attempts after the first.
    const failedRetries = [noLeader, noLeader, noLeader, noLeader]
    assert.equal(
      yield* withFaults(holdWithRetries("A1"), noLeader, ...failedRetries),
      "The seat was not held."
    )
    assert.equal(yield* withFaults(holdWithRetries("A1"), notRetryable), "The seat was not held.")
    assert.equal(
      yield* withFaults(holdWithRetries("A1"), lostReply, ...failedRetries),
      "The seat may have been held."
    )
  }).pipe(Caller.asServer, Effect.provide(SeatShop.layerMemory))
)

it.effect(
  "holdOrExplain explains a pending rollout, an overload and an oversized command, and passes on other errors",
  () =>
    Effect.gen(function* () {
      const hold = (reason: RaftError.SpecificReason) => withFaults(holdOrExplain("A1"), reason)
      const limit = { bound: "a limit", limit: 1 }
      // This reason belongs to the group RolloutPending, which the example catches as a whole.
      assert.include(yield* hold(new RaftError.VersionNotActive({ needed: 2, current: 1 })), "updating")

      // The example tells overloads apart by their kind.
      assert.include(yield* hold(new RaftError.Overloaded({ ...limit, kind: "CallerQuota" })), "slow down")
      assert.include(yield* hold(new RaftError.Overloaded({ ...limit, kind: "Flood" })), "busy")

      // Of the group InvalidInput, it handles only this cause. `notRetryable` is another cause in that group.
      assert.include(yield* hold(new RaftError.CommandTooLarge({ bytes: 2, maxBytes: 1 })), "too much")
      for (const reason of [notRetryable, noLeader])
        assert.equal((yield* Effect.flip(hold(reason))).message, reason.message)
    }).pipe(Caller.asServer, Effect.provide(SeatShop.layerMemory))
)

it("describeError chooses its text by the HTTP status, unless the outcome is unknown", () => {
  const describe = (status: number, outcome: "none" | "unknown") =>
    describeError({ _tag: "ApiError", status, outcome, message: "The server's text" })
  assert.equal(describeError(new SeatTaken({ seat: "A1" })), "Sorry, A1 is taken.")
  assert.equal(describe(401, "none"), "Please log in.")
  assert.include(describe(401, "unknown"), "could not confirm")
  assert.include(describe(503, "none"), "try again")
  assert.equal(describe(400, "none"), "The server's text")
})
