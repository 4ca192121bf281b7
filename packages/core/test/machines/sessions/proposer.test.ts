/**
 * Tests when `Session.make` opens, replaces and closes the session behind the methods of a state machine.
 *
 * There is no cluster. `LocalSessions` applies each _record_ that a session sends (`Open`, `Command`,
 * `KeepAlive` or `Close`) at once to a real session table and a `Journal`, whose state is a list of texts.
 * The tests delay or fail records, and set the timestamps of the entries to make a session expire.
 * `propose(text)` sends the command that appends a text, and `view()` returns the list. `intercept` wraps
 * each attempt to send one kind of record.
 */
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

/** If the timestamps of the entries jump ahead by this much, the session has expired. */
const pastExpiryMillis = 10 * limits.timeoutMillis

/** Makes the stand-in for a Raft group. */
const makeGroup = (options: Partial<LocalSessions.Options> = {}) => {
  const local = LocalSessions.make(Journal.internals.machine, { limits, ...options })
  return {
    ...local,
    /** How many records with this tag have been applied. */
    count: (tag: string) => local.records.filter(({ _tag }) => _tag === tag).length,
    /** Like `channel`, but opening a session takes a second. */
    slowOpenChannel: intercept(local.channel, "Open", (attempt) => Effect.delay(attempt, "1 second"))
  }
}

/** After this error, a command may or may not have been applied. */
const replyLost = fromReason(new OutcomeUnknown({ detail: "lost" }))
/** After this error, the attempt has certainly had no effect. */
const noLeader = fromReason(new NotLeader({ leader: null }))

/** A fencing token is the term of a leader, and all entries here have term 1. */
const staleToken = 7

/** Runs an effect in the background, and returns once it has run up to its first wait. */
const fork = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

describe("Session.make, when it opens a session,", () => {
  it.effect("opens no session before the first command, and one for concurrent commands", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const propose = yield* makeProposer(group.slowOpenChannel)
      yield* TestClock.adjust("1 minute")
      assert.isEmpty(group.records)
      const calls = yield* Effect.forEach(["a", "b", "c"], (text) => fork(propose(text)))
      yield* TestClock.adjust("1 second")
      yield* Fiber.joinAll(calls)
      assert.strictEqual(group.count("Open"), 1)
      assert.deepStrictEqual(group.view(), ["a", "b", "c"])
    })
  )

  it.effect("serves the other commands if the one that began to open the session is interrupted", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const propose = yield* makeProposer(group.slowOpenChannel)
      const first = yield* fork(propose("a"))
      const second = yield* fork(propose("b"))
      yield* Fiber.interrupt(first)
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(second)
      assert.strictEqual(group.count("Open"), 1)
      assert.deepStrictEqual(group.view(), ["b"])
    })
  )

  it.effect("opens a session after an outage in which it could not, for a command that has time left", () =>
    Effect.gen(function* () {
      let isDown = true
      const group = makeGroup({ failBefore: () => (isDown ? noLeader : undefined) })
      const propose = yield* makeProposer(group.channel, { timeoutMillis: 10_000 })
      // The outage lasts 11 seconds. The first command times out after 10, and the second would after 15.
      const early = yield* fork(Effect.flip(propose("early")))
      yield* TestClock.adjust("5 seconds")
      const late = yield* fork(propose("late"))
      yield* TestClock.adjust("6 seconds")
      isDown = false
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(late)
      const earlyError = yield* Fiber.join(early)
      assert.strictEqual(earlyError.outcome, "none")
      assert.deepStrictEqual(group.view(), ["late"])
    })
  )
})

describe("Session.make, when a session is no longer needed,", () => {
  it.effect("closes the session a minute after the last command, and opens another for the next", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const propose = yield* makeProposer(group.channel)
      for (let command = 0; command < 3; command++) {
        yield* propose("x")
        yield* TestClock.adjust("59 seconds")
      }
      assert.strictEqual(group.count("Open"), 1)
      assert.strictEqual(group.count("Close"), 0)

      // An idle session is closed 60 to 70 seconds after its last command.
      yield* TestClock.adjust("11 seconds")
      assert.strictEqual(group.count("Close"), 1)
      yield* propose("y")
      assert.strictEqual(group.count("Open"), 2)
      assert.strictEqual(group.count("Command"), 4)
    })
  )

  it.effect(
    "keeps the session open while a command waits, and closes it after that command is interrupted",
    () =>
      Effect.gen(function* () {
        const group = makeGroup()
        const propose = yield* makeProposer(intercept(group.channel, "Command", () => Effect.never))
        const waiting = yield* fork(propose("x"))
        yield* TestClock.adjust("5 minutes")
        assert.strictEqual(group.count("Close"), 0)
        yield* Fiber.interrupt(waiting)
        yield* TestClock.adjust("70 seconds")
        assert.strictEqual(group.count("Close"), 1)
      })
  )

  it.effect("closes the session with its Scope, and then fails commands without sending them", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const scope = yield* Scope.make()
      const propose = yield* Scope.provide(makeProposer(group.channel), scope)
      yield* propose("a")
      yield* Scope.close(scope, Exit.void)
      const error = yield* Effect.flip(propose("b"))
      assert.strictEqual(specificOf(error.reason)._tag, "ShuttingDown")
      assert.deepStrictEqual(
        group.records.map(({ _tag }) => _tag),
        ["Open", "Command", "Close"]
      )
    })
  )

  it.effect("fails a command that waits for the session when the Scope closes", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const propose = yield* Scope.provide(
        makeProposer(intercept(makeGroup().channel, "Open", () => Effect.never)),
        scope
      )
      const call = yield* fork(Effect.flip(propose("a")))
      yield* Scope.close(scope, Exit.void)
      const error = yield* Fiber.join(call)
      assert.strictEqual(specificOf(error.reason)._tag, "ShuttingDown")
    })
  )
})

describe("Session.make, after a session has expired,", () => {
  it.effect("replaces an expired session once, also if a command learns of the expiry late", () =>
    Effect.gen(function* () {
      let nowMillis = 0
      const group = makeGroup({ nowMillis: () => nowMillis })
      const propose = yield* makeProposer(
        intercept(group.channel, "Command", (attempt, request) =>
          Effect.delay(attempt, decodeText(request.command) === "late" ? "500 millis" : "100 millis")
        )
      )
      yield* fork(propose("a"))
      yield* TestClock.adjust("100 millis")

      // Both commands are sent in the expired session. "b" opens the next one, which "late" must use too.
      nowMillis += pastExpiryMillis
      const calls = [yield* fork(propose("late")), yield* fork(propose("b"))]
      yield* TestClock.adjust("1 second")
      yield* Fiber.joinAll(calls)
      assert.strictEqual(group.count("Open"), 2)
      assert.deepStrictEqual(group.view(), ["a", "b", "late"])
    })
  )

  it.effect("does not repeat in a new session a command that the expired one may have applied", () =>
    Effect.gen(function* () {
      let nowMillis = 0
      const group = makeGroup({
        nowMillis: () => nowMillis,
        // The first command is applied, but its reply is lost, and the session expires before the retry.
        failAfter: ({ _tag }) => {
          if (_tag !== "Command" || nowMillis > 0) return undefined
          nowMillis += pastExpiryMillis
          return replyLost
        }
      })
      const propose = yield* makeProposer(group.channel)
      const call = yield* fork(Effect.flip(propose("a")))
      yield* TestClock.adjust("1 second")
      const error = yield* Fiber.join(call)
      assert.deepStrictEqual([error.reason._tag, error.outcome], ["SessionExpired", "unknown"])
      yield* propose("b")
      assert.deepStrictEqual(group.view(), ["a", "b"])
    })
  )

  it.effect("does not repeat in a new session a command whose second attempt may have been applied", () =>
    Effect.gen(function* () {
      // The first attempt finds no leader. The second is applied, but its reply is lost. By the third, the
      // session has expired.
      let attempts = 0
      const group = makeGroup({
        nowMillis: () => (attempts > 2 ? pastExpiryMillis : 0),
        failBefore: ({ _tag }) => {
          if (_tag !== "Command") return undefined
          attempts += 1
          return attempts === 1 ? noLeader : undefined
        },
        failAfter: () => (attempts === 2 ? replyLost : undefined)
      })
      const propose = yield* makeProposer(group.channel)
      const call = yield* fork(Effect.flip(propose("a")))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(group.view(), ["a"])
      const error = yield* Fiber.join(call)
      assert.strictEqual(error.outcome, "unknown")
    })
  )
})

describe("Session.make, when a command is refused,", () => {
  it.effect("keeps its session after a command that is refused", () =>
    Effect.gen(function* () {
      const invalid = fromReason(new InvalidCommand({ detail: "too large" }))
      const group = makeGroup({ failBefore: ({ _tag }) => (_tag === "Command" ? invalid : undefined) })
      const propose = yield* makeProposer(group.channel)
      for (const text of ["a", "b"]) yield* Effect.flip(propose(text))
      assert.strictEqual(group.count("Open"), 1)
    })
  )

  it.effect(
    "says that a command with a stale token had no effect, even without exactlyOnce and after a lost reply",
    () =>
      Effect.gen(function* () {
        // Only the reply to the first attempt is lost.
        const errors = [replyLost]
        const group = makeGroup({ failAfter: ({ _tag }) => (_tag === "Command" ? errors.pop() : undefined) })
        const channel = yield* Session.make(group.channel, { exactlyOnce: false })
        const call = yield* fork(Effect.flip(channel.sendCommand(encodeText("a"), { token: staleToken })))
        yield* TestClock.adjust("1 second")
        const error = yield* Fiber.join(call)
        assert.deepStrictEqual([error.reason._tag, error.outcome], ["StaleToken", "none"])
        assert.deepStrictEqual(group.view(), [])
      })
  )

  it.effect("fails a refused command at once, while an earlier one is still pending", () =>
    Effect.gen(function* () {
      // The command without a token is never answered.
      const channel = yield* Session.make(
        intercept(makeGroup().channel, "Command", (attempt, { token }) =>
          token === undefined ? Effect.never : attempt
        )
      )
      yield* fork(channel.sendCommand(encodeText("pending")))
      const call = yield* fork(Effect.flip(channel.sendCommand(encodeText("stale"), { token: staleToken })))
      yield* TestClock.adjust("1 millis")
      const exit = call.pollUnsafe()
      assert(exit?._tag === "Success", "the command should have failed by now")
      assert.strictEqual(exit.value.reason._tag, "StaleToken")
    })
  )
})
