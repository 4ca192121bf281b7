/** The session handle: its numbers, retries and errors, and that it leaves nothing behind. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import {
  fromReason,
  InvalidCommand,
  NoLeader,
  NotLeader,
  OutcomeUnknown,
  type RaftError,
  ShuttingDown
} from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as Session from "../../../src/internal/machines/sessions/Session.ts"
import type { SessionRecord } from "../../../src/internal/machines/sessions/SessionRecord.ts"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { decodeCount, encodeText, Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LocalSessions from "../../support/LocalSessions.ts"
import { intercept, makeProposer, openSession } from "../../support/LocalSessions.ts"

const limits = { timeoutMillis: 4_000, maxReplies: 4, maxReplyBytes: 1_000 }

const group = (options: Partial<LocalSessions.Options> = {}) =>
  LocalSessions.make(Journal.internals.machine, { limits, ...options })

/** Throws on every command. */
class Fragile extends StateMachine.Service<Fragile>()("test/Fragile", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (): { readonly state: number; readonly success: number } => {
        throw new Error("no")
      }
    }
  }
}) {}

const lost = fromReason(new OutcomeUnknown({ detail: "lost" }))
const nowhere = fromReason(new NotLeader({ leader: null }))

/** Fails commands with these errors, one after the other, and then no more. */
const failing = (...errors: ReadonlyArray<RaftError>) => {
  const left = [...errors]
  return (record: SessionRecord) => (record._tag === "Command" ? left.shift() : undefined)
}

const commandsOf = ({ records }: ReturnType<typeof group>) =>
  records.flatMap((record) =>
    record._tag === "Command" ? [[record.sequence, record.acknowledgedBelow] as const] : []
  )

/** Lets virtual time pass until the effect ends. */
const drive = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(effect, { startImmediately: true })
    while (fiber.pollUnsafe() === undefined) yield* TestClock.adjust(100)
    return yield* Fiber.join(fiber)
  })

/** Counts the steps of all fibers. */
class CountingScheduler extends Scheduler.MixedScheduler {
  steps = 0
  override shouldYield(fiber: Fiber.Fiber<unknown, unknown>): boolean {
    this.steps += 1
    return super.shouldYield(fiber)
  }
}

describe("Session", () => {
  it.effect("gives each command its own number and acknowledges answered commands", () =>
    Effect.gen(function* () {
      const local = group()
      const session = yield* openSession(local.channel)
      for (const text of ["a", "b", "c"]) yield* session.append(text)
      assert.deepStrictEqual(commandsOf(local), [
        [1, 1],
        [2, 2],
        [3, 3]
      ])
    })
  )

  it.effect("repeats a command with the same number when an answer is lost", () =>
    Effect.gen(function* () {
      const local = group({ failAfter: failing(lost, lost) })
      const session = yield* openSession(local.channel)
      const { index, reply } = yield* drive(session.sendExactlyOnce(encodeText("once")))
      assert.strictEqual(decodeCount(reply), 0)
      assert.strictEqual(index, 2, "the index of the first attempt, not of the repeated ones")
      assert.deepStrictEqual(local.view(), ["once"])
      assert.deepStrictEqual(
        commandsOf(local).map(([sequence]) => sequence),
        [1, 1, 1]
      )
    })
  )

  it.effect("says that a command has failed, also if the first answer was lost", () =>
    Effect.gen(function* () {
      const local = LocalSessions.make(Fragile.internals.machine, { limits, failAfter: failing(lost) })
      const session = yield* openSession(local.channel)
      const error = yield* drive(Effect.flip(session.append("x")))
      assert.strictEqual(error.reason._tag, "CommandFailed")
      assert.strictEqual(error.outcome, "none")
    })
  )

  it.effect("opens another session when the answer to the first attempt is lost", () =>
    Effect.gen(function* () {
      let losses = 1
      const local = group({ failAfter: () => (losses-- > 0 ? lost : undefined) })
      const session = yield* drive(openSession(local.channel))
      assert.strictEqual(session.id.index, 2)
      assert.strictEqual(yield* session.append("a"), 0)
    })
  )

  it.effect("does not repeat a command after an error that a retry cannot fix", () =>
    Effect.gen(function* () {
      const invalid = fromReason(new InvalidCommand({ detail: "no" }))
      for (const error of [invalid, fromReason(new ShuttingDown())]) {
        const session = yield* openSession(group({ failBefore: failing(error) }).channel)
        const failure = yield* Effect.flip(session.append("x"))
        assert.strictEqual(failure, error)
        assert.strictEqual(failure.outcome, "none")
        assert.strictEqual(yield* session.append("y"), 0)
      }
    })
  )

  it.effect("continues its retries when the wall clock is set", () =>
    Effect.gen(function* () {
      const clock = new NodeClock(yield* Clock.Clock, 0)
      const failures = failing(nowhere, nowhere)
      const local = group({
        failBefore: (record) => {
          if (record._tag === "Command") clock.jump(3_600_000)
          return failures(record)
        }
      })
      const proposed = Effect.flatMap(openSession(local.channel), (session) => session.append("x"))
      assert.strictEqual(yield* drive(Effect.provideService(proposed, Clock.Clock, clock)), 0)
    })
  )

  it.effect("fails with outcome none if no attempt can have taken effect", () =>
    Effect.gen(function* () {
      const noLeader = fromReason(new NoLeader({ waitedMillis: 1 }))
      const local = group({ failBefore: ({ _tag }) => (_tag === "Command" ? noLeader : undefined) })
      const session = yield* openSession(local.channel, { timeoutMillis: 2_000 })
      const error = yield* drive(Effect.flip(session.append("x")))
      assert.strictEqual(error.reason._tag, "NoLeader")
      assert.strictEqual(error.outcome, "none")
      // The time of all attempts, not that of the last one.
      assert.match(error.message, /within [12]\d{3} ms/)
    })
  )

  it.effect("fails with OutcomeUnknown if an earlier attempt may have taken effect", () =>
    Effect.gen(function* () {
      const last = [nowhere, fromReason(new ShuttingDown())]
      for (const error of last) {
        let isFirst = true
        const local = group({
          failAfter: failing(lost),
          failBefore: ({ _tag }) => {
            if (_tag !== "Command") return undefined
            const wasFirst = isFirst
            isFirst = false
            return wasFirst ? undefined : error
          }
        })
        const session = yield* openSession(local.channel, { timeoutMillis: 1_000 })
        const failure = yield* drive(Effect.flip(session.append("x")))
        assert.strictEqual(failure.reason._tag, "OutcomeUnknown")
        assert.include(failure.message, error.message)
        assert.deepStrictEqual(local.view(), ["x"], "and indeed it did")
      }
    })
  )

  it.effect("SessionExpired says whether an earlier attempt may have been applied", () =>
    Effect.gen(function* () {
      let nowMillis = 0
      let loses = true
      const local = group({
        nowMillis: () => nowMillis,
        failAfter: ({ _tag }) => (_tag === "Command" && loses ? lost : undefined)
      })
      const session = yield* openSession(local.channel)
      const call = yield* Effect.forkChild(Effect.flip(session.append("x")), { startImmediately: true })
      nowMillis = 10_000
      loses = false
      const failure = yield* drive(Fiber.join(call))
      assert.strictEqual(failure.reason._tag, "SessionExpired")
      assert.strictEqual(failure.outcome, "unknown")
      const later = yield* Effect.flip(session.append("y"))
      assert.strictEqual(later.reason._tag, "SessionExpired")
      assert.strictEqual(later.outcome, "none", "it was not even sent")
      assert.strictEqual((yield* Effect.flip(session.expired)).reason._tag, "SessionExpired")
      assert.deepStrictEqual(local.view(), ["x"])
    })
  )

  it.effect("sends KeepAlive with its acknowledgements while it is idle", () =>
    Effect.gen(function* () {
      const local = group()
      const session = yield* openSession(local.channel)
      yield* session.append("a")
      yield* TestClock.adjust("20 seconds")
      const keepAlives = local.records.filter((record) => record._tag === "KeepAlive")
      assert.isAtLeast(keepAlives.length, 10)
      assert.deepInclude(keepAlives.at(-1), { acknowledgedBelow: 2, session: session.id })
    })
  )

  it.effect("sends no KeepAlive while it sends commands", () =>
    Effect.gen(function* () {
      const local = group()
      const session = yield* openSession(local.channel)
      for (let i = 0; i < 40; i++) {
        yield* session.append(`${i}`)
        yield* TestClock.adjust(500)
      }
      assert.isEmpty(local.records.filter((record) => record._tag === "KeepAlive"))
    })
  )

  it.effect("has at most maxReplies commands in flight", () =>
    Effect.gen(function* () {
      const held = Deferred.makeUnsafe<void>()
      const local = group()
      const { channel } = local
      let [underWay, most] = [0, 0]
      const session = yield* openSession(
        intercept(channel, "Command", (attempt, request) =>
          Effect.gen(function* () {
            most = Math.max(most, (underWay += 1))
            // The first is slow; the others wait for it once their numbers are too far ahead.
            if (request.sequence === 1) yield* Deferred.await(held)
            const applied = yield* attempt
            underWay -= 1
            return applied
          })
        )
      )
      const calls = yield* Effect.forkChild(
        Effect.forEach(Array.from({ length: 20 }), (_, i) => session.append(`${i}`), {
          concurrency: "unbounded"
        }),
        { startImmediately: true }
      )
      yield* TestClock.adjust(1)
      assert.strictEqual(local.view().length, 3, "numbers 2 to 4: 5 would be the fifth answer")
      Deferred.doneUnsafe(held, Exit.void)
      assert.strictEqual(new Set(yield* Fiber.join(calls)).size, 20)
      assert.isAtMost(most, 4)
    })
  )

  it.effect("commands whose replies exceed maxReplyBytes together wait for each other, and all succeed", () =>
    Effect.gen(function* () {
      const local = group({ limits: { ...limits, maxReplies: 1_000, maxReplyBytes: 20 } })
      const { channel } = local
      const session = yield* openSession(
        // They arrive in another order.
        intercept(channel, "Command", (attempt, { sequence }) => Effect.delay(attempt, 50 - (sequence % 50)))
      )
      const calls = Array.from({ length: 300 }, (_, i) => session.append(`${i}`))
      const replies = yield* drive(Effect.all(calls, { concurrency: "unbounded" }))
      assert.strictEqual(new Set(replies).size, 300)
      assert.isAtMost(commandsOf(local).length, 900, "a refused command is an entry, too")
    })
  )

  it.effect("a waiting command runs only when there is capacity for it", () =>
    Effect.gen(function* () {
      const stepsOf = (commands: number) =>
        Effect.gen(function* () {
          const { channel } = group()
          const session = yield* openSession(
            intercept(channel, "Command", (attempt) => Effect.andThen(Effect.yieldNow, attempt))
          )
          const calls = Array.from({ length: commands }, () => session.append("x"))
          const scheduler = new CountingScheduler()
          yield* Effect.all(calls, { concurrency: "unbounded" }).pipe(
            Effect.provideService(Scheduler.Scheduler, scheduler)
          )
          return scheduler.steps
        })
      assert.isBelow((yield* stepsOf(1_000)) / (yield* stepsOf(100)), 15, "ten times the commands")
    })
  )

  it.effect("interrupted commands that wait leave their places to the others", () =>
    Effect.gen(function* () {
      const held = Deferred.makeUnsafe<void>()
      const local = group()
      const { channel } = local
      const session = yield* openSession(
        intercept(channel, "Command", (attempt) => Effect.andThen(Deferred.await(held), attempt))
      )
      const calls = yield* Effect.forEach(Array.from({ length: 100 }), (_, i) =>
        Effect.forkChild(session.append(`${i}`), { startImmediately: true })
      )
      yield* Fiber.interruptAll(calls.slice(2, 50))
      Deferred.doneUnsafe(held, Exit.void)
      // These have been woken, but have not run yet.
      yield* Fiber.interruptAll(calls.slice(50, 60))
      yield* Fiber.joinAll([...calls.slice(0, 2), ...calls.slice(60)])
      assert.strictEqual(yield* session.append("last"), local.view().length - 1)
    })
  )

  it.effect("a late copy of an interrupted command is not applied", () =>
    Effect.gen(function* () {
      const local = group({ failBefore: failing(nowhere, nowhere, nowhere) })
      const session = yield* openSession(local.channel)
      const call = yield* Effect.forkChild(session.append("given up"), { startImmediately: true })
      yield* Fiber.interrupt(call)
      yield* drive(session.append("next"))
      const late = {
        _tag: "Command",
        session: session.id,
        sequence: 1,
        acknowledgedBelow: 1,
        command: encodeText("given up")
      } as const
      const error = yield* Effect.flip(Session.send(local.channel, late))
      assert.strictEqual(error.reason._tag, "AlreadyAcknowledged")
      assert.deepStrictEqual(local.view(), ["next"])
    })
  )

  it.effect("ten thousand interrupted commands leave no number unacknowledged", () =>
    Effect.gen(function* () {
      const local = group()
      const session = yield* openSession(intercept(local.channel, "Command", () => Effect.never))
      for (let i = 0; i < 10_000; i++) {
        const call = yield* Effect.forkChild(session.append("x"), { startImmediately: i % 2 === 0 })
        yield* Fiber.interrupt(call)
      }
      let acknowledged = 0
      const working = yield* Effect.forkChild(
        Effect.forEach([1, 2, 3, 4, 5], () => session.append("y"), { concurrency: "unbounded" }),
        { startImmediately: true }
      )
      yield* TestClock.adjust("10 seconds")
      for (const record of local.records)
        if (record._tag === "KeepAlive") acknowledged = record.acknowledgedBelow
      yield* Fiber.interrupt(working)
      assert.isAbove(acknowledged, 5_000, "only what is under way now is not acknowledged")
    })
  )

  it.effect("closes with its Scope, which does not wait for a group that does not answer", () =>
    Effect.gen(function* () {
      const local = group()
      const scope = yield* Scope.make()
      yield* Scope.provide(openSession(local.channel), scope)
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(local.records.at(-1)?._tag, "Close")
      const other = yield* Scope.make()
      yield* Scope.provide(openSession(intercept(local.channel, "Close", () => Effect.never)), other)
      yield* drive(Scope.close(other, Exit.void))
    })
  )

  it.effect("that belongs to a machine is opened for all waiting commands at once", () =>
    Effect.gen(function* () {
      let attempts = 0
      const { channel } = group()
      const open = Effect.suspend(() => {
        attempts += 1
        return Effect.delay(Effect.fail(nowhere), "3 seconds")
      })
      const propose = yield* makeProposer(intercept(channel, "Open", () => open))
      const calls = yield* Effect.forEach(Array.from({ length: 100 }), () =>
        Effect.forkChild(Effect.flip(propose("x")), { startImmediately: true })
      )
      for (let second = 0; second < 70; second++) yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(
        calls.filter((call) => call.pollUnsafe()?._tag !== "Success"),
        []
      )
      assert.isBelow(attempts, 25)
    })
  )

  it.effect("lets commands wait for their turn within their timeout", () =>
    Effect.gen(function* () {
      const { channel } = group()
      const session = yield* openSession(
        intercept(channel, "Command", (attempt) => Effect.delay(attempt, "1 second")),
        { timeoutMillis: 105_000 }
      )
      const calls = yield* Effect.forEach(Array.from({ length: 400 }), () =>
        Effect.forkChild(session.append("x"))
      )
      for (let second = 0; second < 110; second++) yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(
        calls.filter((call) => call.pollUnsafe()?._tag !== "Success"),
        []
      )
    })
  )

  it.effect("lets a command wait for earlier ones only as long as it would repeat it", () =>
    Effect.gen(function* () {
      const session = yield* openSession(intercept(group().channel, "Command", () => Effect.never))
      for (let i = 0; i < limits.maxReplies; i++) yield* Effect.forkChild(session.append("x"))
      const late = yield* Effect.forkChild(Effect.flip(session.append("y")))
      for (let second = 0; second < 31; second++) yield* TestClock.adjust("1 second")
      const exit = late.pollUnsafe()
      assert.strictEqual(exit?._tag === "Success" ? exit.value.reason._tag : exit?._tag, "Overloaded")
    })
  )
})
