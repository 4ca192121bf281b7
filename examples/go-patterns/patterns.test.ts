/**
 * Runs each example in this folder, on a virtual clock. Where an example has a wrong and a right version,
 * both are tested. The numbers in the titles are those of the files.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Fiber from "effect/Fiber"
import * as Ref from "effect/Ref"
import * as TestClock from "effect/testing/TestClock"
import * as Arguments from "./01-explicit-argument.ts"
import * as WaitForAll from "./02-wait-for-all.ts"
import * as Periodic from "./03-stop-a-periodic-task.ts"
import * as CriticalSection from "./04-critical-section.ts"
import * as Votes from "./05-count-votes.ts"
import * as Channels from "./06-channels.ts"
import * as Producers from "./07-producers-and-consumer.ts"
import * as NoDeadlock from "./08-no-deadlock.ts"
import * as StaleReplies from "./09-stale-replies.ts"
import * as Kill from "./10-kill.ts"
import * as CondAsLatch from "./11-cond-as-latch.ts"
import * as CondAsDeferred from "./12-cond-as-deferred.ts"
import * as Start from "./13-start-and-apply.ts"
import * as HappensBefore from "./14-happens-before.ts"

/**
 * Runs a program while the virtual clock jumps from timer to timer, and returns its value and its duration.
 *
 * The program is delayed by 1 ms so that a timer starts it. Before `TestClock.adjust` moves on, it waits for
 * the fibers that a timer woke and for those that they fork, but not for fibers that were already running.
 */
const timed = Effect.fnUntraced(function* <A, E>(program: Effect.Effect<A, E>) {
  const measured = Effect.gen(function* () {
    const startedAt = yield* Clock.currentTimeMillis
    const value = yield* program
    return { value, millis: (yield* Clock.currentTimeMillis) - startedAt }
  })
  const fiber = yield* Effect.forkChild(Effect.delay(measured, "1 millis"))
  yield* TestClock.adjust("1 minute")
  assert.isDefined(fiber.pollUnsafe(), "the program still waits after a virtual minute")
  return yield* Fiber.join(fiber)
})

describe("1 a task gets its argument", () => {
  it.effect("a shared variable has already changed when the fibers read it", () =>
    Effect.gen(function* () {
      assert.deepEqual(yield* Arguments.sharedVariable, [5, 5, 5, 5, 5])
    })
  )

  it.effect("each task has its own argument", () =>
    Effect.gen(function* () {
      assert.deepEqual(yield* Arguments.ownArgument, [0, 1, 2, 3, 4])
    })
  )
})

describe("2 wait for N tasks", () => {
  it.effect("takes as long as the slowest and keeps the order", () =>
    Effect.gen(function* () {
      const peers = [
        { name: "n1", latencyMillis: 300 },
        { name: "n2", latencyMillis: 100 }
      ]
      const { millis, value } = yield* timed(WaitForAll.greetAll(peers))
      assert.deepEqual(value, ["hello from n1", "hello from n2"])
      assert.strictEqual(millis, 300)
    })
  )
})

describe("3 stop a periodic task", () => {
  it.effect("runs for five seconds and then stops", () =>
    Effect.gen(function* () {
      const beats = yield* Ref.make(0)
      const beat = Ref.update(beats, (count) => count + 1)
      const { millis } = yield* timed(Periodic.beatForFiveSeconds(beat))
      assert.strictEqual(millis, 5_000)
      // Beats at 0, 800, ... 4,800 ms, and no more, although the clock has run on to one minute.
      assert.strictEqual(yield* Ref.get(beats), 7)
    })
  )
})

describe("4 a critical section", () => {
  it.effect("a lock around each half lets the auditor see a wrong total", () =>
    Effect.gen(function* () {
      const { wrongTotalsSeen } = yield* CriticalSection.audit(CriticalSection.twoSections)
      assert.isAbove(wrongTotalsSeen, 0)
    })
  )

  it.effect.each([
    { name: "one section", transfer: CriticalSection.oneSection },
    { name: "one step", transfer: CriticalSection.oneStep }
  ])("with $name, the auditor never sees a wrong total", ({ transfer }) =>
    Effect.gen(function* () {
      assert.deepEqual(yield* CriticalSection.audit(transfer), {
        wrongTotalsSeen: 0,
        // Both start with 10,000, and Alice gains one coin in each of 100 rounds.
        end: { alice: 10_100, bob: 9_900 }
      })
    })
  )
})

describe("5 count votes", () => {
  /** The voters answer in order, after 10, 20, 30, ... ms. */
  const voters = (answers: ReadonlyArray<boolean>) =>
    answers.map((granted, peer) => Votes.voter(granted, 10 * (peer + 1)))
  const votesNeeded = 5
  const yes = true
  const no = false

  it.effect("decides with the fifth yes, and abandons the rest", () =>
    Effect.gen(function* () {
      const abandoned = yield* Ref.make(0)
      const requests = voters([yes, no, yes, yes, no, yes, yes, yes, yes, yes]).map((request) =>
        Effect.onInterrupt(request, () => Ref.update(abandoned, (count) => count + 1))
      )
      const { millis, value } = yield* timed(Votes.countVotes(requests, votesNeeded))
      assert.deepEqual(value, { granted: 5, answered: 7 })
      assert.strictEqual(millis, 70)
      assert.strictEqual(yield* Ref.get(abandoned), 3)
    })
  )

  it.effect("gives up when all ten have answered", () =>
    Effect.gen(function* () {
      const { millis, value } = yield* timed(
        Votes.countVotes(voters([yes, no, yes, no, yes, no, yes, no, no, no]), votesNeeded)
      )
      assert.deepEqual(value, { granted: 4, answered: 10 })
      assert.strictEqual(millis, 100)
    })
  )
})

describe("6 channels", () => {
  // `sendTimes` sends that many values to a receiver that takes one each second. It returns the time at which
  // each send returned.
  it.effect("an unbuffered send returns when the value was taken", () =>
    Effect.gen(function* () {
      const channel = yield* Channels.unbuffered<number>()
      const { value } = yield* timed(Channels.sendTimes(channel, 3))
      assert.deepEqual(value, [1_000, 2_000, 3_000])
    })
  )

  it.effect("a send into a buffer waits only when the buffer is full", () =>
    Effect.gen(function* () {
      const channel = yield* Channels.buffered<number>(2)
      const { value } = yield* timed(Channels.sendTimes(channel, 4))
      assert.deepEqual(value, [0, 0, 1_000, 2_000])
    })
  )
})

describe("7 producers and a consumer", () => {
  // `consume` handles that many jobs from four producers, which need 100, 200, 300 and 400 ms for a job.
  it.effect("jobs arrive at the rate of their producers", () =>
    Effect.gen(function* () {
      const { millis, value } = yield* timed(Producers.consume(3, () => Effect.void))
      assert.sameDeepMembers(
        [...value],
        [
          { producer: 0, job: 0 },
          { producer: 0, job: 1 },
          { producer: 1, job: 0 }
        ]
      )
      assert.strictEqual(millis, 200)
    })
  )

  it.effect("a slow consumer makes the producers wait", () =>
    Effect.gen(function* () {
      const { millis, value } = yield* timed(Producers.consume(24, () => Effect.sleep("1 second")))
      // The first job arrives after 100 ms, and then each of the 24 takes a second.
      assert.strictEqual(millis, 24_100)
      // Without waiting, producer 0 would have made half of the first 24 jobs. Waiting at a full queue, all
      // four advance at the pace of the consumer, about a quarter each.
      const ofProducer0 = value.filter(({ producer }) => producer === 0)
      assert.isAtMost(ofProducer0.length, 8)
    })
  )
})

describe("8 two peers that ask each other", () => {
  it.effect("they deadlock if each holds its lock during the call", () =>
    Effect.gen(function* () {
      const { millis, value } = yield* timed(NoDeadlock.holdingLocks)
      assert.strictEqual(value, "deadlock")
      assert.strictEqual(millis, 1_000)
    })
  )

  it.effect("both answer when the actors wait for nothing but their mailbox", () =>
    Effect.gen(function* () {
      const { millis, value } = yield* timed(NoDeadlock.actors)
      assert.deepEqual(value, ["b says yes", "a says yes"])
      assert.strictEqual(millis, 10)
    })
  )
})

describe("9 stale replies", () => {
  // `campaignTwice` begins term 2 after 100 ms. Its argument is how long the reply in term 1 takes.
  it.effect("a reply that arrives before the next term begins is not dropped", () =>
    Effect.gen(function* () {
      const { value } = yield* timed(StaleReplies.campaignTwice(50))
      assert.deepEqual(value, { currentTerm: 2, votes: 2, dropped: 0 })
    })
  )

  it.effect("a reply to a request of an older term is dropped", () =>
    Effect.gen(function* () {
      const { value } = yield* timed(StaleReplies.campaignTwice(300))
      assert.deepEqual(value, { currentTerm: 2, votes: 2, dropped: 1 })
    })
  )

  it("a reply is dropped because of its term, whether or not it grants the vote", () => {
    const state = { currentTerm: 4, votes: 1, dropped: 0 }
    const reply = { _tag: "Reply", granted: true } as const
    assert.strictEqual(StaleReplies.step(state, { ...reply, requestTerm: 3 }).votes, 1)
    assert.strictEqual(StaleReplies.step(state, { ...reply, requestTerm: 4 }).votes, 2)

    const refusal = { _tag: "Reply", granted: false } as const
    assert.strictEqual(StaleReplies.step(state, { ...refusal, requestTerm: 3 }).dropped, 1)
    assert.strictEqual(StaleReplies.step(state, { ...refusal, requestTerm: 4 }).dropped, 0)
  })
})

describe("10 kill", () => {
  it.effect("closing the Scope stops every fiber, then closes what was opened", () =>
    Effect.gen(function* () {
      const { value: lines } = yield* timed(Kill.killAfterAWhile)
      assert.deepEqual(lines.slice(0, 3), ["open storage", "election timer works", "kill"])
      // The fibers may stop in any order.
      assert.sameMembers(lines.slice(3, 6), ["vote request stops", "election timer stops", "actor stops"])
      assert.deepEqual(lines.slice(6), ["close storage", "killed"])
    })
  )

  it.effect("a fiber that waits for ever is interrupted too", () =>
    Effect.gen(function* () {
      const interrupted = yield* Deferred.make<void>()
      const waiting = Effect.onInterrupt(Effect.never, () => Deferred.succeed(interrupted, undefined))
      yield* Effect.scoped(Effect.forkScoped(waiting, { startImmediately: true }))
      assert.isTrue(yield* Deferred.isDone(interrupted))
    })
  )
})

describe("11 sync.Cond as a Latch", () => {
  it.effect("a release is lost if the waiter is preempted between its check and its wait", () =>
    Effect.gen(function* () {
      const { value } = yield* timed(CondAsLatch.lostWakeUps(CondAsLatch.released))
      // Exactly one amount of work puts the preemption into that gap.
      assert.lengthOf(value, 1)
    })
  )

  it.effect("a latch that stays open loses no wake-up, wherever the waiter is preempted", () =>
    Effect.gen(function* () {
      const { value } = yield* timed(CondAsLatch.lostWakeUps(CondAsLatch.staysOpen))
      assert.deepEqual(value, [])
    })
  )

  it.effect("waiters that subscribe after a change still continue, if their condition holds", () =>
    Effect.gen(function* () {
      // Three readers wait for the indexes 1, 2 and 3, and the applied index becomes 2.
      const { value } = yield* timed(CondAsLatch.manyWaiters)
      assert.deepEqual(value, [1, 2])
    })
  )
})

describe("12 sync.Cond as a Deferred", () => {
  it.effect("each caller gets the result of its own command", () =>
    Effect.gen(function* () {
      // The callers add 1, 10 and 100 to a counter, and each command takes 10 ms.
      const { millis, value } = yield* timed(CondAsDeferred.threeCallers)
      assert.deepEqual(value, [1, 11, 111])
      assert.strictEqual(millis, 30)
    })
  )

  it.effect("callers that still wait fail when the Scope closes", () =>
    Effect.gen(function* () {
      const stopAfterOne = Effect.gen(function* () {
        const add = yield* CondAsDeferred.startCounter
        const callers = yield* Effect.forEach([1, 10, 100], (by) =>
          Effect.forkChild(Effect.catch(add(by), ({ _tag }) => Effect.succeed(_tag)))
        )
        // A command takes 10 ms, so only the first is applied before the Scope closes.
        yield* Effect.sleep("15 millis")
        return callers
      })
      const { value } = yield* timed(Effect.flatMap(Effect.scoped(stopAfterOne), Fiber.joinAll))
      assert.deepEqual(value, [1, "Stopped", "Stopped"])
    })
  )

  it.effect("a call after the Scope has closed fails", () =>
    Effect.gen(function* () {
      const add = yield* Effect.scoped(CondAsDeferred.startCounter)
      assert.instanceOf(yield* Effect.flip(add(1)), CondAsDeferred.Stopped)
    })
  )
})

describe("13 Start and applyCh", () => {
  it.effect("a started command is committed on every node", () =>
    Effect.gen(function* () {
      const { value } = yield* timed(Start.program)
      assert.deepEqual(value, [true, true, true])
    })
  )

  it.effect("a command that an isolated leader started is replaced", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.makeService(Layer.empty)
      const deposed = yield* cluster.awaitLeader()
      const others = cluster.nodeIds.filter((nodeId) => nodeId !== deposed)
      yield* cluster.isolate(deposed)
      // The isolated leader accepts two commands that it cannot commit.
      const lost = yield* cluster.drive(
        Effect.forEach(["a", "b"], (command) => Start.start([cluster.node(deposed)], command))
      )

      // The next leader puts its no-op at the index of "a", and its own command at the index of "b".
      const leader = cluster.node(yield* cluster.awaitLeader({ among: others }))
      const kept = yield* cluster.drive(Start.start([leader], "c"))
      assert.strictEqual(kept.index, lost[1]!.index)
      assert.isTrue(yield* cluster.drive(Start.isCommitted(leader, kept)))

      // Once reconnected, the old leader learns that both of its commands were replaced.
      yield* cluster.heal
      const outcomes = Effect.forEach(lost, (started) => Start.isCommitted(cluster.node(deposed), started))
      assert.deepEqual(yield* cluster.drive(outcomes), [false, false])
    })
  )
})

describe("14 happens before", () => {
  it.effect("a read that nothing orders after the write misses it", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* HappensBefore.unordered, 0)
    })
  )

  it.effect("a join and a Queue order the write before the read", () =>
    Effect.gen(function* () {
      assert.deepEqual(yield* Effect.all([HappensBefore.joined, HappensBefore.sent]), [1, 1])
    })
  )

  it.effect("the waiter of a Deferred misses a write that follows the completion", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* HappensBefore.signalledTooEarly, 1)
    })
  )
})
