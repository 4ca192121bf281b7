import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { RaftNode } from "../../../src/RaftNode.ts"
import { Orders } from "../../support/Orders.ts"

const schedule = Orders.Node.use((node) => Effect.map(node.status, (status) => status.schedule))
const Pay = () => Effect.void
const inMemory = Effect.provide(Orders.layerMemory)

it.effect("a job runs once if it succeeds, with its payload, and leaves the schedule", () =>
  Effect.gen(function* () {
    const sent: Array<string> = []
    yield* Layer.build(Orders.layerJobs({ Pay, Mail: ({ to }) => Effect.sync(() => sent.push(to)) }))
    yield* Orders.use((orders) => orders.Send({ to: ["ann", "bob"] }))
    yield* TestClock.adjust("1 hour")
    assert.deepEqual([sent, (yield* schedule).count], [["ann", "bob"], 0])
  }).pipe(inMemory)
)

it.effect.each([
  ["fails", () => Effect.fail(new Error("no route"))],
  ["dies", () => Effect.die(new Error("no route"))],
  ["throws", () => assert.fail("no route")]
] as const)(
  "a job that %s is repeated under one id, with a jittered exponential backoff, and shows its error",
  ([how, fail]) =>
    Effect.gen(function* () {
      const attempts: Array<{ id: string; attempt: number; second: number }> = []
      const clock = yield* Effect.clockWith(Effect.succeed)
      let isBroken = true
      const Mail = (_: unknown, job: { id: string; attempt: number }) => {
        attempts.push({ ...job, second: clock.currentTimeMillisUnsafe() / 1000 })
        return isBroken ? fail() : Effect.void
      }
      yield* Layer.build(Orders.layerJobs({ Pay, Mail }))
      yield* Orders.use((orders) => orders.Send({ to: ["ann"] }))
      yield* TestClock.adjust("300 seconds")
      const shares = attempts.slice(1).map(({ second }, at) => (second - attempts[at]!.second) / 2 ** at)
      for (const share of shares) assert.closeTo(share, 0.875, 0.13)
      assert.isBelow(Math.min(...shares), 0.99)
      assert.deepEqual(
        attempts.map(({ attempt }) => attempt),
        [1, 2, 3, 4, 5, 6, 7, 8, 9]
      )
      const [item] = yield* (yield* RaftNode).scheduled()
      assert.deepInclude(item, { name: "Mail", kind: "Job", attempts: 9, lastError: "no route" })
      assert.deepEqual(new Set(attempts.map(({ id }) => id)), new Set([item!.id]))

      isBroken = false
      yield* TestClock.adjust("5 minutes")
      assert.deepInclude(yield* schedule, {
        count: 0,
        bytes: 0,
        failed: 0,
        failingJobs: 0,
        oldestOverdue: null
      })
    }).pipe(inMemory, how === "fails" ? Effect.asVoid : RaftTest.expectFailure("no route"))
)

it.effect(
  "at most `concurrency` jobs of a name run, and one that is cancelled while it waits does not begin",
  () =>
    Effect.gen(function* () {
      const begun: Array<string> = []
      const mayEnd = yield* Latch.make()
      const Mail = ({ to }: { to: string }) =>
        Effect.andThen(
          Effect.sync(() => begun.push(to)),
          mayEnd.await
        )
      yield* Layer.build(Orders.layerJobs({ Pay, Mail }, { concurrency: 2 }))
      const orders = yield* Orders
      yield* orders.Send({ to: ["a", "b", "c", "d"] })
      yield* TestClock.adjust("1 second")
      assert.deepEqual(begun, ["a", "b"])
      yield* orders.Cancel({ key: "c" })
      yield* mayEnd.open
      yield* TestClock.adjust("1 second")
      assert.deepEqual(begun, ["a", "b", "d"])
    }).pipe(inMemory)
)

it.effect("a job whose backoff ends while its timed-out attempt is still cleaning up runs again", () =>
  Effect.gen(function* () {
    let attempts = 0
    const Mail = () =>
      ++attempts === 1 ? Effect.ensuring(Effect.never, Effect.sleep("2 seconds")) : Effect.void
    yield* Layer.build(Orders.layerJobs({ Pay, Mail }))
    yield* Orders.use((orders) => orders.Send({ to: ["ann"] }))
    yield* TestClock.adjust("1 hour")
    assert.deepEqual([attempts, (yield* schedule).count], [2, 0])
  }).pipe(inMemory)
)

class Bounced extends Schema.TaggedError<Bounced>()("Bounced", { code: Schema.Int }) {}

it.effect.each([
  ["a tagged error without a message", Effect.fail(new Bounced({ code: 550 })), 'Bounced {"code":550}'],
  ["a plain object", Effect.fail({ code: 550 }), '{"code":550}'],
  ["a rejected promise", Effect.tryPromise(() => Promise.reject(new Error("no route"))), "no route"]
] as const)("the last error of a job describes %s", ([, failure, lastError]) =>
  Effect.gen(function* () {
    yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => failure }))
    yield* Orders.use((orders) => orders.Send({ to: ["ann"] }))
    yield* TestClock.adjust(500)
    const [item] = yield* (yield* RaftNode).scheduled()
    assert.deepInclude(item, { lastError })
  }).pipe(inMemory)
)

it.effect("jobs that keep failing do not hold up later ones, and an operator can cancel them", () =>
  Effect.gen(function* () {
    const calls: Array<string> = []
    const Mail = ({ to }: { to: string }) => (
      calls.push(to),
      to === "bad" ? Effect.fail("bounced") : Effect.void
    )
    yield* Layer.build(Orders.layerJobs({ Pay, Mail }, { concurrency: 1 }))
    yield* Orders.use((orders) => orders.Send({ to: ["bad", "good"] }))
    yield* TestClock.adjust(500)
    assert.isTrue(yield* (yield* RaftNode).cancelScheduled((yield* schedule).mostFailed!.id))
    yield* TestClock.adjust("1 hour")
    assert.deepEqual(calls, ["bad", "good"])
  }).pipe(inMemory)
)

it.effect("a job that succeeds after it has left the schedule proposes nothing", () =>
  Effect.gen(function* () {
    const node = yield* RaftNode
    yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => Effect.sleep("1 second") }))
    yield* Orders.use((orders) => orders.Send({ to: ["ann"] }))
    yield* TestClock.adjust(500)
    yield* Orders.use((orders) => orders.Cancel({ key: "ann" }))
    const { lastIndex } = yield* node.status
    yield* TestClock.adjust("1 second")
    assert.strictEqual((yield* node.status).lastIndex, lastIndex)
  }).pipe(inMemory)
)

it.effect("without layerJobs a job waits and shows as overdue, and runs once the layer is there", () =>
  Effect.gen(function* () {
    yield* Orders.use((orders) => orders.Send({ to: ["ann"] }))
    yield* TestClock.adjust("1 minute")
    assert.deepInclude(yield* schedule, { count: 1, overdueMillis: 60_000 })
    yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => Effect.void }))
    yield* TestClock.adjust(1)
    assert.strictEqual((yield* schedule).count, 0)
  }).pipe(inMemory)
)

it.effect.each([true, false])(
  "the leader warns once of a forgotten layerJobs (forgotten: %s)",
  (isForgotten) =>
    Effect.gen(function* () {
      const lines: Array<string> = []
      yield* Effect.gen(function* () {
        yield* Orders.use((orders) => orders.Send({ to: ["ann", "bob"] }))
        yield* TestClock.adjust("5 seconds")
        if (!isForgotten) yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => Effect.never }))
        yield* TestClock.adjust("1 hour")
      }).pipe(
        inMemory,
        Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))]))
      )
      assert.lengthOf(
        lines.filter((line) => line.includes("Provide the machine's layerJobs")),
        isForgotten ? 1 : 0
      )
    })
)

it.effect("a missing or misspelt handler does not compile, and fails the layer", () =>
  Effect.gen(function* () {
    const messageOf = (layer: unknown) =>
      Effect.map(Effect.flip(Layer.build(layer as Layer.Layer<never, Error>)), ({ message }) => message)
    // @ts-expect-error Mail has no handler
    assert.include(yield* messageOf(Orders.layerJobs({ Pay })), "the job Mail has no handler")
    // @ts-expect-error there is no such job
    assert.include(yield* messageOf(Orders.layerJobs({ Pay, Mail: Pay, Male: Pay })), "there is no job Male")
    assert.include(yield* messageOf(Orders.layerJobs({ Pay, Mail: Pay }, { concurrency: 0 })), "concurrency")
    yield* Layer.build(Orders.layerJobs({ Pay, Mail: Pay }))
    assert.include(yield* messageOf(Orders.layerJobs({ Pay, Mail: Pay })), "is already running the jobs")
  }).pipe(inMemory)
)
