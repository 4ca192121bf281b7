/**
 * Tests how a single node runs jobs: retries, concurrency, cancellation, and the layer that provides the
 * handlers.
 *
 * The node is real and in memory, and the clock is a `TestClock`. In the state machine `Orders`, the command
 * `Send` schedules a `Mail` job for each recipient, with the recipient as its key. Each test supplies the
 * job's handler. The job has the default options: a first backoff of 1 second, and a timeout of 5 minutes.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { Orders } from "../../support/Orders.ts"

/** The summary of the schedule in the node's status. */
const readSchedule = Orders.Node.use((node) => Effect.map(node.status, (status) => status.schedule))
/** `layerJobs` needs a handler for each job of `Orders`, but no test schedules this one. */
const Pay = () => Effect.void
const inMemory = Effect.provide(Orders.layerMemory)
const listItems = RaftNode.use((node) => node.scheduled())
const sendMailTo = (...recipients: ReadonlyArray<string>) =>
  Orders.use((orders) => orders.Send({ to: recipients }))

describe("running and cancelling a job", () => {
  it.effect("a job runs once if it succeeds, with its payload, and leaves the schedule", () =>
    Effect.gen(function* () {
      const sent: Array<string> = []
      yield* Layer.build(Orders.layerJobs({ Pay, Mail: ({ to }) => Effect.sync(() => sent.push(to)) }))
      yield* sendMailTo("ann", "bob")
      yield* TestClock.adjust("1 hour")
      assert.deepEqual(sent, ["ann", "bob"])
      assert.strictEqual((yield* readSchedule).count, 0)
    }).pipe(inMemory)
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

  it.effect("a job that is cancelled while it runs adds no entry to the log afterwards", () =>
    Effect.gen(function* () {
      const node = yield* RaftNode
      yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => Effect.sleep("1 second") }))
      yield* sendMailTo("ann")
      yield* TestClock.adjust("500 millis")
      yield* Orders.use((orders) => orders.Cancel({ key: "ann" }))
      const { lastIndex } = yield* node.status
      yield* TestClock.adjust("1 second")
      assert.strictEqual((yield* node.status).lastIndex, lastIndex)
    }).pipe(inMemory)
  )
})

describe("a job that fails", () => {
  /** For each wait between two attempts, its share of the full backoff, which is 1, 2, 4, … seconds. */
  const backoffFractionsOf = (attempts: ReadonlyArray<{ readonly second: number }>) => {
    const fractions: Array<number> = []
    for (let retry = 1; retry < attempts.length; retry++) {
      const waitedSeconds = attempts[retry]!.second - attempts[retry - 1]!.second
      const fullBackoffSeconds = 2 ** (retry - 1)
      fractions.push(waitedSeconds / fullBackoffSeconds)
    }
    return fractions
  }

  it.effect.each([
    { how: "fails", fail: () => Effect.fail(new Error("no route")) },
    { how: "dies", fail: () => Effect.die(new Error("no route")) },
    { how: "throws", fail: () => assert.fail("no route") }
  ])(
    "a job that $how is repeated under one id, with a jittered exponential backoff, and shows its error",
    ({ fail, how }) =>
      Effect.gen(function* () {
        const attempts: Array<{ id: string; attempt: number; second: number }> = []
        const clock = yield* Effect.clockWith(Effect.succeed)
        let isBroken = true
        const Mail = (_: unknown, job: { id: string; attempt: number }) => {
          attempts.push({ ...job, second: clock.currentTimeMillisUnsafe() / 1000 })
          return isBroken ? fail() : Effect.void
        }
        yield* Layer.build(Orders.layerJobs({ Pay, Mail }))
        yield* sendMailTo("ann")
        yield* TestClock.adjust("300 seconds")

        // Eight full backoffs take 255 seconds, so nine attempts fit into that time. Jitter shortens each
        // backoff by up to a quarter, which leaves 0.875 ± 0.125 of it. The tolerance is a little wider, for
        // rounding.
        const backoffFractions = backoffFractionsOf(attempts)
        for (const fraction of backoffFractions) assert.closeTo(fraction, 0.875, 0.13)
        assert.isBelow(Math.min(...backoffFractions), 0.99, "at least one backoff has jitter")
        assert.deepEqual(
          attempts.map(({ attempt }) => attempt),
          [1, 2, 3, 4, 5, 6, 7, 8, 9]
        )

        // An operator sees one item, with the last error and with the id that all attempts have had.
        const [item] = yield* listItems
        assert.deepInclude(item, { name: "Mail", kind: "Job", attempts: 9, lastError: "no route" })
        assert.deepEqual(new Set(attempts.map(({ id }) => id)), new Set([item!.id]))

        // The next attempt succeeds, and leaves nothing behind in the status.
        isBroken = false
        yield* TestClock.adjust("5 minutes")
        assert.deepInclude(yield* readSchedule, {
          count: 0,
          bytes: 0,
          failed: 0,
          failingJobs: 0,
          oldestOverdue: null
        })
      }).pipe(
        inMemory,
        // A defect in a handler fails the test unless it is expected. An ordinary failure does not.
        how === "fails" ? Effect.asVoid : RaftTest.expectFailure("no route")
      )
  )

  it.effect("a job whose backoff ends while its timed-out attempt is still cleaning up runs again", () =>
    Effect.gen(function* () {
      let attempts = 0
      // The first attempt times out. Its finalizer then takes 2 seconds, which is longer than the backoff.
      const Mail = () => {
        attempts += 1
        return attempts === 1 ? Effect.ensuring(Effect.never, Effect.sleep("2 seconds")) : Effect.void
      }
      yield* Layer.build(Orders.layerJobs({ Pay, Mail }))
      yield* sendMailTo("ann")
      yield* TestClock.adjust("1 hour")
      assert.strictEqual(attempts, 2)
      assert.strictEqual((yield* readSchedule).count, 0)
    }).pipe(inMemory)
  )

  class Bounced extends Schema.TaggedError<Bounced>()("Bounced", { code: Schema.Int }) {}

  it.effect.each([
    {
      description: "a tagged error without a message",
      failure: Effect.fail(new Bounced({ code: 550 })),
      lastError: 'Bounced {"code":550}'
    },
    { description: "a plain object", failure: Effect.fail({ code: 550 }), lastError: '{"code":550}' },
    {
      description: "a rejected promise",
      failure: Effect.tryPromise(() => Promise.reject(new Error("no route"))),
      lastError: "no route"
    }
  ])("the last error of a job describes $description", ({ failure, lastError }) =>
    Effect.gen(function* () {
      yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => failure }))
      yield* sendMailTo("ann")
      yield* TestClock.adjust("500 millis")
      const [item] = yield* listItems
      assert.deepInclude(item, { lastError })
    }).pipe(inMemory)
  )

  it.effect("jobs that keep failing do not hold up later ones, and an operator can cancel them", () =>
    Effect.gen(function* () {
      const calls: Array<string> = []
      const Mail = ({ to }: { to: string }) => {
        calls.push(to)
        return to === "bad" ? Effect.fail("bounced") : Effect.void
      }
      yield* Layer.build(Orders.layerJobs({ Pay, Mail }, { concurrency: 1 }))
      yield* sendMailTo("bad", "good")
      yield* TestClock.adjust("500 millis")
      // The job "bad" is now waiting for its first backoff.
      const node = yield* RaftNode
      const { mostFailed } = yield* readSchedule
      assert.isTrue(yield* node.cancelScheduled(mostFailed!.id))
      yield* TestClock.adjust("1 hour")
      assert.deepEqual(calls, ["bad", "good"])
    }).pipe(inMemory)
  )
})

describe("layerJobs", () => {
  it.effect("without layerJobs a job waits and shows as overdue, and runs once the layer is there", () =>
    Effect.gen(function* () {
      yield* sendMailTo("ann")
      yield* TestClock.adjust("1 minute")
      assert.deepInclude(yield* readSchedule, { count: 1, overdueMillis: 60_000 })
      yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => Effect.void }))
      yield* TestClock.adjust("1 millis")
      assert.strictEqual((yield* readSchedule).count, 0)
    }).pipe(inMemory)
  )

  it.effect.each([true, false])(
    "the leader warns once if layerJobs is forgotten, but not if it comes 5 seconds late (forgotten: %s)",
    (isForgotten) => {
      const logs = LogCapture.make()
      return Effect.gen(function* () {
        yield* Effect.gen(function* () {
          yield* sendMailTo("ann", "bob")
          yield* TestClock.adjust("5 seconds")
          if (!isForgotten) yield* Layer.build(Orders.layerJobs({ Pay, Mail: () => Effect.never }))
          yield* TestClock.adjust("1 hour")
        }).pipe(inMemory, Effect.provide(logs.layer))
        const warnings = logs.lines.filter((line) => line.includes("Provide the machine's layerJobs"))
        assert.lengthOf(warnings, isForgotten ? 1 : 0)
      })
    }
  )

  /** Builds a layer that must fail, and returns the message of its error. */
  const errorOf = (layer: unknown) =>
    Effect.map(Effect.flip(Layer.build(layer as Layer.Layer<never, Error>)), ({ message }) => message)

  const succeed = () => Effect.void

  it.effect(
    "layerJobs fails for a missing or misspelt handler, for a concurrency of 0, and if it is built twice",
    () =>
      Effect.gen(function* () {
        // @ts-expect-error Mail has no handler
        const incomplete = Orders.layerJobs({ Pay })
        assert.include(yield* errorOf(incomplete), "the job Mail has no handler")
        // @ts-expect-error there is no such job
        const misspelt = Orders.layerJobs({ Pay, Mail: succeed, Male: succeed })
        assert.include(yield* errorOf(misspelt), "there is no job Male")
        const handlers = { Pay, Mail: succeed }
        assert.include(yield* errorOf(Orders.layerJobs(handlers, { concurrency: 0 })), "concurrency")

        // After those failures, a valid layer can still be built, but only one.
        yield* Layer.build(Orders.layerJobs(handlers))
        assert.include(yield* errorOf(Orders.layerJobs(handlers)), "is already running the jobs")
      }).pipe(inMemory)
  )
})
