/**
 * Tests the client's side of a session (`Session.ts`): how it numbers, retries and holds back commands, which
 * errors it reports, and how it is kept alive and closed.
 *
 * The session, the session table and the state machine are real, but there is no cluster: `LocalSessions`
 * applies each message at once, unless a test makes it fail or delays it. Time is virtual. The state machine
 * is `Journal`, a list of texts. `session.append` adds a text, and returns the position that it got, from 0.
 *
 * A _record_ is a message to the session table: `Open`, `Command`, `KeepAlive` or `Close`. Each sending of a
 * record is an _attempt_. The table keeps a command's reply until the client _acknowledges_ it, which the
 * client does by sending `acknowledgedBelow`, the sequence number below which all its commands have ended.
 * `intercept` wraps each attempt to send one kind of record.
 */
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

/** The time that a command has for all its waits and attempts, unless its session is opened with another. */
const defaultTimeoutSeconds = 30

/** Stands in for a cluster. `records` lists the records that it has applied, and `view()` is its journal. */
const makeGroup = (options: Partial<LocalSessions.Options> = {}) =>
  LocalSessions.make(Journal.internals.machine, { limits, ...options })

/** Has the same command as `Journal`, but its handler always throws. */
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

/** The error of an attempt that may have been applied. A session retries it. */
const replyLost = fromReason(new OutcomeUnknown({ detail: "lost" }))
/** The error of an attempt that has certainly not been applied. A session retries it too. */
const notLeader = fromReason(new NotLeader({ leader: null }))

/**
 * Fails the first attempts at commands with these errors, one each, and lets all others pass. As
 * `failBefore`, it fails them without applying them. As `failAfter`, it fails them after they are applied.
 */
const failCommandsWith = (...errors: ReadonlyArray<RaftError>) => {
  const remaining = [...errors]
  return (record: SessionRecord) => (record._tag === "Command" ? remaining.shift() : undefined)
}

/** As `failBefore`, lets the first attempt at a command pass, and fails all later ones with `error`. */
const failLaterCommandsWith = (error: RaftError) => {
  let attempts = 0
  return (record: SessionRecord) => {
    if (record._tag !== "Command") return undefined
    attempts += 1
    return attempts === 1 ? undefined : error
  }
}

/** Wraps a channel so that command 1 is held up until `releaseFirst`. It counts the commands in flight. */
const holdFirstCommand = (channel: Session.NodeChannel) => {
  const firstMayArrive = Deferred.makeUnsafe<void>()
  let inFlight = 0
  let maxInFlight = 0
  return {
    channel: intercept(channel, "Command", (attempt, request) =>
      Effect.gen(function* () {
        inFlight += 1
        maxInFlight = Math.max(maxInFlight, inFlight)
        if (request.sequence === 1) yield* Deferred.await(firstMayArrive)
        const answer = yield* attempt
        inFlight -= 1
        return answer
      })
    ),
    releaseFirst: () => Deferred.doneUnsafe(firstMayArrive, Exit.void),
    maxInFlight: () => maxInFlight
  }
}

/** The numbers in each `Command` record that has reached the session table, including duplicates. */
const commandsOf = ({ records }: ReturnType<typeof makeGroup>) =>
  records
    .filter((record) => record._tag === "Command")
    .map(({ acknowledgedBelow, sequence }) => ({ sequence, acknowledgedBelow }))

/** The calls that are still running, or have not succeeded. */
const notSucceeded = <A, E>(calls: ReadonlyArray<Fiber.Fiber<A, E>>) =>
  calls.filter((call) => call.pollUnsafe()?._tag !== "Success")

/** Lets virtual time pass, one second at a time. */
const passSeconds = (seconds: number) =>
  Effect.gen(function* () {
    for (let second = 0; second < seconds; second++) yield* TestClock.adjust("1 second")
  })

/** Runs the effect, and lets virtual time pass until it ends. */
const drive = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(effect, { startImmediately: true })
    while (fiber.pollUnsafe() === undefined) yield* TestClock.adjust("100 millis")
    return yield* Fiber.join(fiber)
  })

/** Counts the steps of all fibers, which measures work independently of the host's speed. */
class CountingScheduler extends Scheduler.MixedScheduler {
  steps = 0
  override shouldYield(fiber: Fiber.Fiber<unknown, unknown>): boolean {
    this.steps += 1
    return super.shouldYield(fiber)
  }
}

/** The fiber steps that it takes to complete this many concurrent commands. */
const countFiberSteps = (commands: number) =>
  Effect.gen(function* () {
    const { channel } = makeGroup()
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

describe("a session, when it numbers and retries commands,", () => {
  it.effect("gives each command its own number and acknowledges answered commands", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const session = yield* openSession(group.channel)
      for (const text of ["a", "b", "c"]) yield* session.append(text)
      assert.deepStrictEqual(commandsOf(group), [
        { sequence: 1, acknowledgedBelow: 1 },
        { sequence: 2, acknowledgedBelow: 2 },
        { sequence: 3, acknowledgedBelow: 3 }
      ])
    })
  )

  it.effect("repeats a command with the same number when an answer is lost", () =>
    Effect.gen(function* () {
      const group = makeGroup({ failAfter: failCommandsWith(replyLost, replyLost) })
      const session = yield* openSession(group.channel)
      const { index, reply } = yield* drive(session.sendExactlyOnce(encodeText("once")))
      assert.strictEqual(decodeCount(reply), 0)
      // The `Open` has index 1, and the three attempts have 2, 3 and 4.
      assert.strictEqual(index, 2, "the index of the first attempt, not of the repeated ones")
      assert.deepStrictEqual(group.view(), ["once"])
      assert.deepStrictEqual(
        commandsOf(group).map(({ sequence }) => sequence),
        [1, 1, 1]
      )
    })
  )

  it.effect("does not repeat a command after an error that a retry cannot fix", () =>
    Effect.gen(function* () {
      const invalid = fromReason(new InvalidCommand({ detail: "no" }))
      for (const error of [invalid, fromReason(new ShuttingDown())]) {
        const session = yield* openSession(makeGroup({ failBefore: failCommandsWith(error) }).channel)
        const failure = yield* Effect.flip(session.append("x"))
        assert.strictEqual(failure, error)
        assert.strictEqual(failure.outcome, "none")
        assert.strictEqual(yield* session.append("y"), 0)
      }
    })
  )

  it.effect("keeps retrying when the wall clock jumps far beyond its timeout", () =>
    Effect.gen(function* () {
      const hourMillis = 3_600_000
      const noDrift = 0
      // This clock follows the test's clock. `jump` moves only its wall clock.
      const clock = new NodeClock(yield* Clock.Clock, noDrift)
      const failures = failCommandsWith(notLeader, notLeader)
      const group = makeGroup({
        failBefore: (record) => {
          if (record._tag === "Command") clock.jump(hourMillis)
          return failures(record)
        }
      })
      const proposed = Effect.flatMap(openSession(group.channel), (session) => session.append("x"))
      assert.strictEqual(yield* drive(Effect.provideService(proposed, Clock.Clock, clock)), 0)
    })
  )
})

describe("a session, when a command fails,", () => {
  it.effect("fails with CommandFailed if the handler throws, even if the first answer was lost", () =>
    Effect.gen(function* () {
      const group = LocalSessions.make(Fragile.internals.machine, {
        limits,
        failAfter: failCommandsWith(replyLost)
      })
      const session = yield* openSession(group.channel)
      const error = yield* drive(Effect.flip(session.append("x")))
      assert.strictEqual(error.reason._tag, "CommandFailed")
      assert.strictEqual(error.outcome, "none")
    })
  )

  it.effect("fails with outcome none if no attempt can have taken effect", () =>
    Effect.gen(function* () {
      const noLeader = fromReason(new NoLeader({ waitedMillis: 1 }))
      const group = makeGroup({ failBefore: ({ _tag }) => (_tag === "Command" ? noLeader : undefined) })
      const session = yield* openSession(group.channel, { timeoutMillis: 2_000 })
      const error = yield* drive(Effect.flip(session.append("x")))
      assert.strictEqual(error.reason._tag, "NoLeader")
      assert.strictEqual(error.outcome, "none")
      // The message gives the time of all attempts, about 2,000 ms, and not the 1 ms of the last one.
      assert.match(error.message, /within [12]\d{3} ms/)
    })
  )

  it.effect("fails with OutcomeUnknown if an earlier attempt may have taken effect", () =>
    Effect.gen(function* () {
      // By itself, each of these errors has the outcome "none". Only the first of them is retried.
      const laterErrors = [notLeader, fromReason(new ShuttingDown())]
      for (const error of laterErrors) {
        // The first attempt is applied, but its reply is lost. All later attempts fail with `error`.
        const group = makeGroup({
          failAfter: failCommandsWith(replyLost),
          failBefore: failLaterCommandsWith(error)
        })
        const session = yield* openSession(group.channel, { timeoutMillis: 1_000 })
        const failure = yield* drive(Effect.flip(session.append("x")))
        assert.strictEqual(failure.reason._tag, "OutcomeUnknown")
        assert.include(failure.message, error.message)
        assert.deepStrictEqual(group.view(), ["x"], "the first attempt has taken effect")
      }
    })
  )

  it.effect("says of each command whether it may have been applied, once the session has expired", () =>
    Effect.gen(function* () {
      let nowMillis = 0
      let areRepliesLost = true
      const group = makeGroup({
        nowMillis: () => nowMillis,
        failAfter: ({ _tag }) => (_tag === "Command" && areRepliesLost ? replyLost : undefined)
      })
      const session = yield* openSession(group.channel)

      // The first attempt is applied, but its reply is lost. The session expires before the retry.
      const call = yield* Effect.forkChild(Effect.flip(session.append("x")), { startImmediately: true })
      nowMillis = 10_000 // The session's timeout is 4,000 ms.
      areRepliesLost = false
      const failure = yield* drive(Fiber.join(call))
      assert.strictEqual(failure.reason._tag, "SessionExpired")
      assert.strictEqual(failure.outcome, "unknown")

      // The client now knows that the session has expired.
      const later = yield* Effect.flip(session.append("y"))
      assert.strictEqual(later.reason._tag, "SessionExpired")
      assert.strictEqual(later.outcome, "none", "it was not even sent")
      assert.strictEqual((yield* Effect.flip(session.expired)).reason._tag, "SessionExpired")
      assert.deepStrictEqual(group.view(), ["x"])
    })
  )
})

describe("a session, with many concurrent commands,", () => {
  it.effect("has at most maxReplies commands in flight", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const held = holdFirstCommand(group.channel)
      const session = yield* openSession(held.channel)
      const calls = yield* Effect.forkChild(
        Effect.forEach(Array.from({ length: 20 }), (_, i) => session.append(`${i}`), {
          concurrency: "unbounded"
        }),
        { startImmediately: true }
      )
      yield* TestClock.adjust("1 millis")
      // No reply can be acknowledged while command 1 is pending, and command 5 would need a fifth one kept.
      assert.strictEqual(group.view().length, 3, "only the commands 2 to 4 are applied")

      held.releaseFirst()
      assert.strictEqual(new Set(yield* Fiber.join(calls)).size, 20)
      assert.isAtMost(held.maxInFlight(), limits.maxReplies)
    })
  )

  it.effect("completes all of many concurrent commands whose replies together exceed maxReplyBytes", () =>
    Effect.gen(function* () {
      const group = makeGroup({ limits: { ...limits, maxReplies: 1_000, maxReplyBytes: 20 } })
      const { channel } = group
      const session = yield* openSession(
        // The delays, of 1 to 50 ms, make later commands overtake earlier ones.
        intercept(channel, "Command", (attempt, { sequence }) => Effect.delay(attempt, 50 - (sequence % 50)))
      )
      const commands = 300
      const calls = Array.from({ length: commands }, (_, i) => session.append(`${i}`))
      const replies = yield* drive(Effect.all(calls, { concurrency: "unbounded" }))
      assert.strictEqual(new Set(replies).size, commands)
      // Each attempt that the table refuses costs a log entry too, so there must not be many of them.
      assert.isAtMost(commandsOf(group).length, 3 * commands, "more than three attempts per command")
    })
  )

  it.effect("does work in proportion to the number of waiting commands", () =>
    Effect.gen(function* () {
      // If the end of each command woke all the waiting ones, the work would grow with their square.
      const growth = (yield* countFiberSteps(1_000)) / (yield* countFiberSteps(100))
      assert.isBelow(growth, 15, "ten times the commands should take about ten times the steps")
    })
  )

  it.effect(
    "lets commands wait for earlier ones for longer than the default timeout, if its own is longer",
    () =>
      Effect.gen(function* () {
        const { channel } = makeGroup()
        // Four commands (`maxReplies`) are answered each second, so the last of 400 ends after 100 seconds.
        const session = yield* openSession(
          intercept(channel, "Command", (attempt) => Effect.delay(attempt, "1 second")),
          { timeoutMillis: 105_000 }
        )
        const calls = yield* Effect.forEach(Array.from({ length: 400 }), () =>
          Effect.forkChild(session.append("x"))
        )
        yield* passSeconds(110)
        assert.deepStrictEqual(notSucceeded(calls), [])
      })
  )

  it.effect("fails a command with Overloaded if it has waited for earlier ones for its whole timeout", () =>
    Effect.gen(function* () {
      const session = yield* openSession(intercept(makeGroup().channel, "Command", () => Effect.never))
      for (let i = 0; i < limits.maxReplies; i++) yield* Effect.forkChild(session.append("x"))
      const waiting = yield* Effect.forkChild(Effect.flip(session.append("y")))
      yield* passSeconds(defaultTimeoutSeconds + 1)
      const exit = waiting.pollUnsafe()
      assert(exit?._tag === "Success", "the command should have failed by now")
      assert.strictEqual(exit.value.reason._tag, "Overloaded")
    })
  )
})

describe("a session, when callers are interrupted,", () => {
  it.effect("completes the other commands when some of the waiting ones are interrupted", () =>
    Effect.gen(function* () {
      const mayArrive = Deferred.makeUnsafe<void>()
      const group = makeGroup()
      const { channel } = group
      const session = yield* openSession(
        intercept(channel, "Command", (attempt) => Effect.andThen(Deferred.await(mayArrive), attempt))
      )
      const calls = yield* Effect.forEach(Array.from({ length: 100 }), (_, i) =>
        Effect.forkChild(session.append(`${i}`), { startImmediately: true })
      )

      // Four calls (`maxReplies`) are in flight, and the others wait. The first two of them are left alone.
      const firstTwo = calls.slice(0, 2)
      const interruptedWhileBlocked = calls.slice(2, 50)
      const interruptedAfterWaking = calls.slice(50, 60)
      const rest = calls.slice(60)

      yield* Fiber.interruptAll(interruptedWhileBlocked)
      Deferred.doneUnsafe(mayArrive, Exit.void)
      // The end of the first two calls has woken the next ones, which have not run yet.
      yield* Fiber.interruptAll(interruptedAfterWaking)

      // The calls that were not interrupted succeed, and so does a new one.
      yield* Fiber.joinAll([...firstTwo, ...rest])
      assert.strictEqual(yield* session.append("last"), group.view().length - 1)
    })
  )

  it.effect("acknowledges an interrupted command with the next one, so a late duplicate is not applied", () =>
    Effect.gen(function* () {
      const group = makeGroup({ failBefore: failCommandsWith(notLeader, notLeader, notLeader) })
      const session = yield* openSession(group.channel)
      // The first attempt at command 1 fails, and its caller is interrupted before the retry.
      const call = yield* Effect.forkChild(session.append("given up"), { startImmediately: true })
      yield* Fiber.interrupt(call)
      yield* drive(session.append("next"))

      // Now an attempt at command 1 arrives after all, as if the network had delayed it.
      const lateDuplicate = {
        _tag: "Command",
        session: session.id,
        sequence: 1,
        acknowledgedBelow: 1,
        command: encodeText("given up")
      } as const
      const error = yield* Effect.flip(Session.send(group.channel, lateDuplicate))
      assert.strictEqual(error.reason._tag, "AlreadyAcknowledged")
      assert.deepStrictEqual(group.view(), ["next"])
    })
  )

  it.effect("acknowledges the numbers of thousands of interrupted commands", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const session = yield* openSession(intercept(group.channel, "Command", () => Effect.never))
      // No command is ever answered. Every second call is interrupted before it starts, so the calls take the
      // numbers 1 to 5,000.
      for (let i = 0; i < 10_000; i++) {
        const call = yield* Effect.forkChild(session.append("x"), { startImmediately: i % 2 === 0 })
        yield* Fiber.interrupt(call)
      }

      // Five more commands stay pending. The last `KeepAlive` shows what the session has acknowledged.
      const pending = yield* Effect.forkChild(
        Effect.forEach(Array.from({ length: 5 }), () => session.append("y"), { concurrency: "unbounded" }),
        { startImmediately: true }
      )
      yield* TestClock.adjust("10 seconds")
      const lastKeepAlive = group.records.findLast((record) => record._tag === "KeepAlive")
      yield* Fiber.interrupt(pending)
      assert.isAbove(lastKeepAlive?.acknowledgedBelow ?? 0, 5_000, "an interrupted command is still pending")
    })
  )
})

describe("a session, from its opening to its closing,", () => {
  it.effect("is opened again, with a new id, if the answer to its Open is lost", () =>
    Effect.gen(function* () {
      const errors = [replyLost]
      const group = makeGroup({ failAfter: () => errors.shift() })
      const session = yield* drive(openSession(group.channel))
      // A session's id holds the index of the entry that opened it. The first attempt has index 1.
      assert.strictEqual(session.id.index, 2)
      assert.strictEqual(yield* session.append("a"), 0)
    })
  )

  it.effect("shares each attempt to open it among all waiting commands, if it is opened on demand", () =>
    Effect.gen(function* () {
      let attempts = 0
      const { channel } = makeGroup()
      const failToOpen = Effect.suspend(() => {
        attempts += 1
        return Effect.delay(Effect.fail(notLeader), "3 seconds")
      })
      // `propose` is like `session.append`, but opens the session with the first command.
      const propose = yield* makeProposer(intercept(channel, "Open", () => failToOpen))
      const calls = yield* Effect.forEach(Array.from({ length: 100 }), () =>
        Effect.forkChild(Effect.flip(propose("x")), { startImmediately: true })
      )
      // An opening gives up at the timeout. A command that has time left then may wait for a second one.
      yield* passSeconds(2 * defaultTimeoutSeconds + 10)
      // The calls are flipped, so this says that all commands have failed.
      assert.deepStrictEqual(notSucceeded(calls), [])
      // If the attempts of 3 seconds run one after the other, at most 24 begin in these 70 seconds. Without
      // sharing, there would be at least 100.
      assert.isBelow(attempts, 25)
    })
  )

  it.effect("sends KeepAlive with its acknowledgements while it is idle", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const session = yield* openSession(group.channel)
      yield* session.append("a")
      yield* TestClock.adjust("20 seconds")
      const keepAlives = group.records.filter((record) => record._tag === "KeepAlive")
      // An idle session checks four times within its timeout, which here is once a second. It sends a
      // `KeepAlive` unless it was renewed since the last check, so at every other check, which makes ten in
      // 20 seconds.
      assert.isAtLeast(keepAlives.length, 10)
      assert.deepInclude(keepAlives.at(-1), { acknowledgedBelow: 2, session: session.id })
    })
  )

  it.effect("sends no KeepAlive while it sends commands", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const session = yield* openSession(group.channel)
      // A command every half second, for five times the timeout of the session.
      for (let i = 0; i < 40; i++) {
        yield* session.append(`${i}`)
        yield* TestClock.adjust("500 millis")
      }
      assert.isEmpty(group.records.filter((record) => record._tag === "KeepAlive"))
    })
  )

  it.effect("sends Close when its Scope closes", () =>
    Effect.gen(function* () {
      const group = makeGroup()
      const scope = yield* Scope.make()
      yield* Scope.provide(openSession(group.channel), scope)
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(group.records.at(-1)?._tag, "Close")
    })
  )

  it.effect("lets its Scope close even if its Close is never answered", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      yield* Scope.provide(openSession(intercept(makeGroup().channel, "Close", () => Effect.never)), scope)
      // If the session waited for the answer, this would never return, and the test would time out.
      yield* drive(Scope.close(scope, Exit.void))
    })
  )
})
