/** The session behind the methods of a state machine: when it is opened, replaced and closed. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { fromReason, InvalidCommand, NotLeader, OutcomeUnknown, specificOf } from "../../../src/RaftError.ts"
import * as Session from "../../../src/internal/machines/sessions/Session.ts"
import { decodeText, encodeText, Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LocalSessions from "../../support/LocalSessions.ts"
import { intercept, makeProposer } from "../../support/LocalSessions.ts"

const limits = { timeoutMillis: 40_000, maxReplies: 4, maxReplyBytes: 1_000 }

const group = (options: Partial<LocalSessions.Options> = {}) => {
  const local = LocalSessions.make(Journal.internals.machine, { limits, ...options })
  const count = (tag: string) => local.records.filter(({ _tag }) => _tag === tag).length
  return {
    ...local,
    count,
    slowOpen: intercept(local.channel, "Open", (attempt) => Effect.delay(attempt, "1 second"))
  }
}

const lost = fromReason(new OutcomeUnknown({ detail: "lost" }))
const nowhere = fromReason(new NotLeader({ leader: null }))

const start = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

describe("Session.make", () => {
  it.effect("opens no session before the first command, and one for concurrent commands", () =>
    Effect.gen(function* () {
      const local = group()
      const propose = yield* makeProposer(local.slowOpen)
      yield* TestClock.adjust("1 minute")
      assert.isEmpty(local.records)
      const calls = yield* Effect.forEach(["a", "b", "c"], (text) => start(propose(text)))
      yield* TestClock.adjust("1 second")
      yield* Fiber.joinAll(calls)
      assert.deepStrictEqual([local.count("Open"), local.view()], [1, ["a", "b", "c"]])
    })
  )

  it.effect("closes the session a minute after the last command, and opens another for the next", () =>
    Effect.gen(function* () {
      const local = group()
      const propose = yield* makeProposer(local.channel)
      for (let i = 0; i < 3; i++) {
        yield* propose("x")
        yield* TestClock.adjust("59 seconds")
      }
      assert.deepStrictEqual([local.count("Open"), local.count("Close")], [1, 0])
      yield* TestClock.adjust("11 seconds")
      assert.strictEqual(local.count("Close"), 1)
      yield* propose("y")
      assert.deepStrictEqual([local.count("Open"), local.count("Command")], [2, 4])
    })
  )

  it.effect("keeps the session open while a command waits, and not after its interruption", () =>
    Effect.gen(function* () {
      const local = group()
      const propose = yield* makeProposer(intercept(local.channel, "Command", () => Effect.never))
      const waiting = yield* start(propose("x"))
      yield* TestClock.adjust("5 minutes")
      assert.strictEqual(local.count("Close"), 0)
      yield* Fiber.interrupt(waiting)
      yield* TestClock.adjust("70 seconds")
      assert.strictEqual(local.count("Close"), 1)
    })
  )

  it.effect("serves the other commands if the one that began to open the session is interrupted", () =>
    Effect.gen(function* () {
      const local = group()
      const propose = yield* makeProposer(local.slowOpen)
      const [first, second] = [yield* start(propose("a")), yield* start(propose("b"))]
      yield* Fiber.interrupt(first)
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(second)
      assert.deepStrictEqual([local.count("Open"), local.view()], [1, ["b"]])
    })
  )

  it.effect("replaces an expired session once, also if a command learns of the expiry late", () =>
    Effect.gen(function* () {
      let nowMillis = 0
      const local = group({ nowMillis: () => nowMillis })
      const propose = yield* makeProposer(
        intercept(local.channel, "Command", (attempt, request) =>
          Effect.delay(attempt, decodeText(request.command) === "late" ? 500 : 100)
        )
      )
      yield* start(propose("a"))
      yield* TestClock.adjust(100)
      nowMillis += 10 * limits.timeoutMillis
      const calls = [yield* start(propose("late")), yield* start(propose("b"))]
      yield* TestClock.adjust("1 second")
      yield* Fiber.joinAll(calls)
      assert.deepStrictEqual([local.count("Open"), local.view()], [2, ["a", "b", "late"]])
    })
  )

  it.effect("does not repeat in a new session a command that the expired one may have applied", () =>
    Effect.gen(function* () {
      let nowMillis = 0
      const local = group({
        nowMillis: () => nowMillis,
        failAfter: ({ _tag }) => {
          if (_tag !== "Command" || nowMillis > 0) return undefined
          nowMillis += 10 * limits.timeoutMillis
          return lost
        }
      })
      const propose = yield* makeProposer(local.channel)
      const call = yield* start(Effect.flip(propose("a")))
      yield* TestClock.adjust("1 second")
      const error = yield* Fiber.join(call)
      assert.deepStrictEqual([error.reason._tag, error.outcome], ["SessionExpired", "unknown"])
      yield* propose("b")
      assert.deepStrictEqual(local.view(), ["a", "b"])
    })
  )

  it.effect("does not repeat in a new session a command whose second attempt may have been applied", () =>
    Effect.gen(function* () {
      let attempts = 0
      const local = group({
        nowMillis: () => (attempts > 2 ? 10 * limits.timeoutMillis : 0),
        failBefore: ({ _tag }) => (_tag === "Command" && ++attempts === 1 ? nowhere : undefined),
        failAfter: () => (attempts === 2 ? lost : undefined)
      })
      const propose = yield* makeProposer(local.channel)
      const call = yield* start(Effect.flip(propose("a")))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([local.view(), (yield* Fiber.join(call)).outcome], [["a"], "unknown"])
    })
  )

  it.effect("keeps its session after a command that is refused", () =>
    Effect.gen(function* () {
      const invalid = fromReason(new InvalidCommand({ detail: "too large" }))
      const local = group({ failBefore: ({ _tag }) => (_tag === "Command" ? invalid : undefined) })
      const propose = yield* makeProposer(local.channel)
      for (const text of ["a", "b"]) yield* Effect.flip(propose(text))
      assert.strictEqual(local.count("Open"), 1)
    })
  )

  it.effect("opens a session after an outage in which it could not, for a command that has time left", () =>
    Effect.gen(function* () {
      let isDown = true
      const local = group({ failBefore: () => (isDown ? nowhere : undefined) })
      const propose = yield* makeProposer(local.channel, { timeoutMillis: 10_000 })
      const early = yield* start(Effect.flip(propose("early")))
      yield* TestClock.adjust("5 seconds")
      const late = yield* start(propose("late"))
      yield* TestClock.adjust("6 seconds")
      isDown = false
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(late)
      assert.deepStrictEqual([(yield* Fiber.join(early)).outcome, local.view()], ["none", ["late"]])
    })
  )

  it.effect("refuses a stale token for certain, even without exactlyOnce and after a lost answer", () =>
    Effect.gen(function* () {
      const errors = [lost]
      const local = group({ failAfter: ({ _tag }) => (_tag === "Command" ? errors.pop() : undefined) })
      const channel = yield* Session.make(local.channel, { exactlyOnce: false })
      const call = yield* start(Effect.flip(channel.sendCommand(encodeText("a"), { token: 7 })))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([(yield* Fiber.join(call)).reason._tag, local.view()], ["StaleToken", []])
    })
  )

  it.effect("fails a refused command at once, while an earlier one is still pending", () =>
    Effect.gen(function* () {
      const channel = yield* Session.make(
        intercept(group().channel, "Command", (attempt, { token }) =>
          token === undefined ? Effect.never : attempt
        )
      )
      yield* start(channel.sendCommand(encodeText("pending")))
      const call = yield* start(Effect.flip(channel.sendCommand(encodeText("stale"), { token: 7 })))
      yield* TestClock.adjust(1)
      assert.nestedPropertyVal(call.pollUnsafe(), "value.reason._tag", "StaleToken")
    })
  )

  it.effect("closes the session with its Scope, and then fails commands without sending them", () =>
    Effect.gen(function* () {
      const local = group()
      const scope = yield* Scope.make()
      const propose = yield* Scope.provide(makeProposer(local.channel), scope)
      yield* propose("a")
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(specificOf((yield* Effect.flip(propose("b"))).reason)._tag, "ShuttingDown")
      assert.deepStrictEqual(
        local.records.map(({ _tag }) => _tag),
        ["Open", "Command", "Close"]
      )
    })
  )

  it.effect("fails a command that waits for the session when the Scope closes", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const propose = yield* Scope.provide(
        makeProposer(intercept(group().channel, "Open", () => Effect.never)),
        scope
      )
      const call = yield* start(Effect.flip(propose("a")))
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(specificOf((yield* Fiber.join(call)).reason)._tag, "ShuttingDown")
    })
  )
})
