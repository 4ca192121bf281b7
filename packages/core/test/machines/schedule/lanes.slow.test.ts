/** Jobs in lanes, on one in-memory node and on virtual time. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"

import { RaftNode } from "../../../src/RaftNode.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const delivery = { tenant: Schema.String, priority: Schema.Int }

class Hooks extends StateMachine.Service<Hooks>()("test/Hooks", {
  state: Schema.Struct({}),
  initial: {},
  jobs: {
    Deliver: { payload: delivery, maxAttempts: 3, timeout: "30 seconds" },
    Mail: { payload: delivery, maxAttempts: 1 }
  },
  commands: {
    Add: {
      payload: { ...delivery, count: Schema.Int, name: Schema.Literals(["Deliver", "Mail"]) },
      apply: (state, { count, name, ...job }, meta) => {
        for (let i = 0; i < count; i++) meta.schedule(name, job)
        return { state }
      }
    }
  }
}) {}

type Options = NonNullable<Parameters<typeof Hooks.layerJobs>[1]>
type Work = (tenant: string, attempt: number) => Effect.Effect<void, unknown>

const byTenant = (lane: StateMachine.Lane): Options => ({
  lanes: { Deliver: ({ priority, tenant }) => ({ key: tenant, priority, ...lane }) }
})
const onlyPriorities: Options = { lanes: { Deliver: ({ priority }) => ({ priority }) } }
const minuteMillis = 60_000
const tenSeconds: Work = () => Effect.sleep("10 seconds")

/** Unlike `layerMemory`, this node has metrics. Under `TestClock`, its jobs may start a heartbeat late. */
const withMetrics = Hooks.layer({ nodeId: "n1", members: { n1: "n1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]),
  Layer.orDie
)

/** Starts the node. `starts` gets an entry for each attempt. */
const start = Effect.fnUntraced(function* (
  options: Options,
  work: Work = tenSeconds,
  nodeLayer: typeof Hooks.layerMemory = Hooks.layerMemory
) {
  const starts: Array<{ readonly tenant: string; readonly priority: number; readonly millis: number }> = []
  const handler = (job: { tenant: string; priority: number }, { attempt }: { attempt: number }) =>
    Effect.flatMap(Clock.currentTimeMillis, (millis) => {
      starts.push({ ...job, millis })
      return work(job.tenant, attempt)
    })
  const registry = new Map()
  const context = yield* Layer.build(
    Hooks.layerJobs({ Deliver: handler, Mail: handler }, options).pipe(
      Layer.provideMerge(nodeLayer),
      Layer.provideMerge([Logger.layer([]), Layer.succeed(Metric.MetricRegistry, registry)])
    )
  )
  const { hooks, node } = yield* Effect.provide(Effect.all({ hooks: Hooks, node: RaftNode }), context)
  return {
    node,
    starts,
    add: (tenant: string, count: number, { name = "Deliver" as "Deliver" | "Mail", priority = 0 } = {}) =>
      hooks.Add({ tenant, count, name, priority }),
    timesOf: (tenant: string) => starts.filter((each) => each.tenant === tenant).map(({ millis }) => millis),
    schedule: Effect.map(node.status, ({ machines }) => machines[0]!.schedule),
    /** The sum of the gauges with this name and these labels. */
    gauge: (name: string, labels: Readonly<Record<string, string>> = {}) =>
      Effect.map(Effect.provide(Metric.snapshot, context), (metrics) =>
        metrics
          .filter(
            ({ attributes, id }) =>
              id === name && Object.entries(labels).every(([key, value]) => attributes?.[key] === value)
          )
          .reduce((sum, { state }) => sum + (state as { value: number }).value, 0)
      )
  }
})

describe("the order of jobs", () => {
  it.effect("a lane runs up to its limit, and its wait uses up no timeout and no attempt", () =>
    Effect.gen(function* () {
      const { add, schedule, timesOf } = yield* start(byTenant({ limit: 2 }))
      yield* add("busy", 9)
      yield* add("quiet", 1)
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(timesOf("quiet"), [0])
      assert.deepStrictEqual(
        timesOf("busy").map((millis) => millis / 10_000),
        [0, 0, 1, 1, 2, 2, 3, 3, 4]
      )
      assert.strictEqual((yield* schedule).count, 0)
    })
  )

  it.effect("a free slot goes to the lane that runs the fewest jobs", () =>
    Effect.gen(function* () {
      const work: Work = (tenant) => Effect.sleep(tenant === "slow" ? 20_000 : 1_000)
      const { add, timesOf } = yield* start({ ...byTenant({}), concurrency: 4 }, work)
      yield* add("fast", 100)
      yield* add("slow", 100)
      yield* TestClock.adjust("15 seconds")
      assert.lengthOf(timesOf("slow"), 2)
    })
  )

  it.effect("a priority counts within its lane only", () =>
    Effect.gen(function* () {
      const { add, starts } = yield* start({ ...byTenant({}), concurrency: 1 })
      yield* add("a", 2)
      yield* TestClock.adjust(1)
      yield* add("a", 2, { priority: 1 })
      yield* add("b", 1)
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(
        starts.map(({ priority, tenant }) => tenant + priority),
        ["a0", "a1", "b0", "a1", "a0"]
      )
    })
  )

  it.effect("a rate spaces the starts, even if the lane is empty in between", () =>
    Effect.gen(function* () {
      const { add, timesOf } = yield* start(byTenant({ perSecond: 2 }), () => Effect.void)
      yield* add("a", 1)
      yield* TestClock.adjust(100)
      yield* add("a", 2)
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(timesOf("a"), [0, 500, 1000])
    })
  )

  it.effect("each name can have its own concurrency", () =>
    Effect.gen(function* () {
      const { add, timesOf } = yield* start({ concurrency: { Deliver: 20 } })
      yield* add("a", 30)
      yield* add("b", 30, { name: "Mail" })
      yield* TestClock.adjust(1)
      assert.deepStrictEqual([timesOf("a").length, timesOf("b").length], [20, 16])
    })
  )
})

describe("wrong lanes", () => {
  it.effect.each<readonly [string, () => unknown, string]>([
    ["throws", () => JSON.parse("{") as unknown, "JSON"],
    ["returns a string", () => "a", "plain object"],
    ["is async", () => Promise.reject(new Error("late")), "synchronously"],
    ["misspells the limit", () => ({ concurrency: 2 }), "concurrency"],
    ["returns the limit NaN", () => ({ limit: NaN }), "a positive integer"]
  ])("a function that %s fails the attempt without running the handler", ([, toLane, text]) =>
    Effect.gen(function* () {
      const { add, node, starts } = yield* start({ lanes: { Deliver: toLane as () => {} } })
      yield* add("a", 1)
      yield* TestClock.adjust(1)
      const [item] = yield* node.scheduled()
      assert.deepStrictEqual([starts, item!.attempts], [[], 1])
      assert.include(item!.lastError, "the function lanes.Deliver has failed")
      assert.include(item!.lastError, text)
    }).pipe(Effect.scoped, RaftTest.expectFailure("lanes.Deliver"))
  )

  const wrongOptions: ReadonlyArray<readonly [Options, string]> = [
    // @ts-expect-error the name is misspelt
    [{ lanes: { Delivr: () => ({}) } }, "there is no job Delivr"],
    // @ts-expect-error the name is misspelt
    [{ concurrency: { Delivr: 2 } }, "there is no job Delivr"],
    [{ concurrency: { Deliver: 0 } }, "concurrency.Deliver"]
  ]
  it.effect.each(wrongOptions)("the options %j are refused", ([options, text]) =>
    Effect.map(Effect.flip(start(options)), (error) => assert.include(String(error), text))
  )
})

describe("RetryAfter", () => {
  /** The tenant "a" asks for a delay at its first request. */
  const startAsking = (after: unknown, options = byTenant({ limit: 1 })) => {
    let hasAsked = false
    return start(options, (tenant) => {
      if (hasAsked || tenant !== "a") return Effect.void
      hasAsked = true
      return Effect.fail(new StateMachine.RetryAfter({ message: "429", after: after as number }))
    })
  }

  it.effect("holds back the job and its lane, and no other lane", () =>
    Effect.gen(function* () {
      const { add, timesOf } = yield* startAsking("2 minutes")
      yield* add("a", 2)
      yield* TestClock.adjust(1000)
      yield* add("b", 1)
      yield* TestClock.adjust("3 minutes")
      assert.deepStrictEqual([timesOf("a"), timesOf("b")], [[0, 120_000, 120_000], [1000]])
    })
  )

  it.effect("does not hold back the lane without a key", () =>
    Effect.gen(function* () {
      const { add, timesOf } = yield* startAsking("1 hour", onlyPriorities)
      yield* add("a", 1)
      yield* TestClock.adjust(1000)
      yield* add("b", 1)
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual([timesOf("a"), timesOf("b")], [[0], [1000]])
    })
  )

  const askToWait = (after: number) => Effect.fail(new StateMachine.RetryAfter({ message: "429", after }))

  it.effect.each([
    { lanes: "no lanes", options: {} },
    { lanes: "a lane", options: byTenant({}) }
  ])("uses up an attempt only after ten minutes, with $lanes", ({ options }) =>
    Effect.gen(function* () {
      const attempts: Array<number> = []
      const { add, schedule, timesOf } = yield* start(options, (_, attempt) => {
        attempts.push(attempt)
        return askToWait(4 * minuteMillis)
      })
      yield* add("a", 1)
      yield* TestClock.adjust("40 minutes")
      // Each attempt's third wait would end after twelve minutes, so that one counts.
      assert.deepStrictEqual(attempts, [1, 1, 1, 2, 2, 2, 3, 3, 3])
      const minutes = timesOf("a").map((millis) => millis / minuteMillis)
      assert.deepStrictEqual(minutes, [0, 4, 8, 12, 16, 20, 24, 28, 32])
      assert.strictEqual((yield* schedule).failed, 1)
    })
  )

  it.effect("for a millisecond waits for the first backoff, which does not grow", () =>
    Effect.gen(function* () {
      const { add, timesOf } = yield* start({}, () => askToWait(1))
      yield* add("a", 1)
      yield* TestClock.adjust("30 seconds")
      // The default backoff is a second, less up to a quarter.
      assert.closeTo(timesOf("a").length, 36, 5)
    })
  )

  it.effect("for more than ten minutes counts at once, and moves the job's due time", () =>
    Effect.gen(function* () {
      const { add, node } = yield* startAsking("11 minutes")
      yield* add("a", 1)
      yield* TestClock.adjust(1)
      expect(yield* node.scheduled()).toMatchObject([{ attempts: 1, dueMillis: 11 * minuteMillis }])
    })
  )

  it.effect("fails a job that has only one attempt", () =>
    Effect.gen(function* () {
      const { add, node, timesOf } = yield* startAsking("5 seconds")
      yield* add("a", 1, { name: "Mail" })
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(timesOf("a"), [0])
      expect(yield* node.scheduled()).toMatchObject([{ state: "Failed", lastError: "429" }])
    })
  )

  it.effect("makes a job in a lane neither overdue nor failing", () =>
    Effect.gen(function* () {
      const { add, schedule } = yield* startAsking("5 minutes", onlyPriorities)
      yield* add("a", 1)
      yield* TestClock.adjust("4 minutes")
      expect(yield* schedule).toMatchObject({ count: 1, overdueMillis: 0, failingJobs: 0 })
    })
  )

  it.effect("no longer holds back a lane that an operator has resumed", () =>
    Effect.gen(function* () {
      const { add, node, timesOf } = yield* startAsking("1 day")
      yield* add("a", 2)
      yield* TestClock.adjust(1000)
      yield* node.resumeSchedule({ name: "Deliver", lane: "a" })
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(timesOf("a"), [0, 1000])
    })
  )

  it.effect.each([NaN, 0, -5, "soon", undefined])("with %s is a failure with the usual backoff", (after) =>
    Effect.gen(function* () {
      const { add, node, timesOf } = yield* startAsking(after, {})
      yield* add("a", 1)
      yield* TestClock.adjust(1)
      expect(yield* node.scheduled()).toMatchObject([{ attempts: 1 }])
      yield* TestClock.adjust("2 seconds")
      // The default backoff is a second, less up to a quarter.
      assert.closeTo(timesOf("a")[1]!, 875, 125)
    })
  )
})

describe("operators", () => {
  const laneA = { name: "Deliver", lane: "a" }

  it.effect("see each job's lane, and which jobs are throttled", () =>
    Effect.gen(function* () {
      const { add, gauge, node } = yield* start(byTenant({ limit: 1 }), tenSeconds, withMetrics)
      yield* add("a", 3)
      yield* add("b", 1)
      yield* TestClock.adjust(1000)
      const states = (yield* node.scheduled(laneA)).map(({ lane, state }) => `${lane} ${state}`)
      assert.deepStrictEqual(states, ["a Running", "a Throttled", "a Throttled"])
      assert.lengthOf(yield* node.scheduled({ state: "Throttled" }), 2)
      assert.strictEqual(yield* gauge("raft_lane_jobs", { state: "throttled" }), 2)
    })
  )

  it.effect("pause one lane, which is neither overdue nor a pause for the alerts", () =>
    Effect.gen(function* () {
      const { add, gauge, node, schedule, timesOf } = yield* start(byTenant({}), tenSeconds, withMetrics)
      yield* TestClock.adjust(1000)
      yield* node.pauseSchedule(laneA)
      yield* add("a", 1)
      yield* add("b", 1)
      yield* TestClock.adjust("1 minute")
      expect(yield* schedule).toMatchObject({ pausedLanes: [laneA], overdueMillis: 0 })
      expect(yield* node.scheduled()).toMatchObject([{ lane: "a", paused: true }])
      assert.strictEqual(yield* gauge("raft_schedule_paused"), 0)

      yield* node.resumeSchedule(laneA)
      yield* TestClock.adjust(1)
      assert.deepStrictEqual([timesOf("a"), timesOf("b").length], [[61_000], 1])
    })
  )

  it.effect("cancel one lane, with its running job", () =>
    Effect.gen(function* () {
      const { add, node, timesOf } = yield* start(byTenant({ limit: 1 }))
      // These take more than one page of the search.
      for (const tenant of ["b", "a"]) yield* add(tenant, 300)
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* node.cancelLane(laneA), 300)
      yield* TestClock.adjust("15 seconds")
      assert.deepStrictEqual([timesOf("a"), timesOf("b")], [[0], [0, 10_000]])
    })
  )

  it.effect("who cancel one lane at the same time are told of each job only once", () =>
    Effect.gen(function* () {
      const { add, node } = yield* start(byTenant({ limit: 1 }))
      yield* add("a", 10)
      const [first, second] = yield* Effect.all([node.cancelLane(laneA), node.cancelLane(laneA)], {
        concurrency: 2
      })
      assert.strictEqual(first + second, 10)
    })
  )

  it.effect.each([
    { selector: { lane: "a" }, text: "give its name too" },
    { selector: { name: "Mail", lane: "a" }, text: "Mail has no lanes" }
  ])("can't pause $selector", ({ selector, text }) =>
    Effect.gen(function* () {
      const { node } = yield* start(byTenant({}))
      assert.include((yield* Effect.flip(node.pauseSchedule(selector))).message, text)
    })
  )

  it.effect.each([
    { options: byTenant({ limit: 1 }), overdueMillis: 0 },
    { options: { ...byTenant({ limit: 4 }), concurrency: 1 }, overdueMillis: 55_000 }
  ])(
    "see a backlog as overdue by $overdueMillis ms, depending on what it lacks",
    ({ options, overdueMillis }) =>
      Effect.gen(function* () {
        const { add, schedule } = yield* start(options)
        yield* add("a", 20)
        yield* TestClock.adjust("55 seconds")
        assert.strictEqual((yield* schedule).overdueMillis, overdueMillis)
      })
  )

  it.effect.each([
    { tenants: ["a", "b", "c"], jobMillis: 10_000, overdueMillis: 25_000 },
    // The lane's rest ends after 100 ms, while the only slot is in use.
    { tenants: ["a"], jobMillis: 29_000, overdueMillis: 24_900 }
  ])(
    "see the backlog of $tenants as overdue if it lacks a slot, although each start throttles a lane",
    ({ jobMillis, overdueMillis, tenants }) =>
      Effect.gen(function* () {
        const options = { ...byTenant({ perSecond: 10 }), concurrency: 1 }
        const { add, schedule } = yield* start(options, () => Effect.sleep(jobMillis))
        for (const tenant of tenants) yield* add(tenant, 20)
        yield* TestClock.adjust("25 seconds")
        assert.strictEqual((yield* schedule).overdueMillis, overdueMillis)
      })
  )

  it.effect.each([
    { failing: ["a"], alarming: 0 },
    { failing: ["a", "b"], alarming: 2 },
    { failing: [""], alarming: 1 }
  ])("get $alarming failed jobs in the alert's gauge if the lanes $failing fail", ({ alarming, failing }) =>
    Effect.gen(function* () {
      const { add, gauge } = yield* start(
        byTenant({}),
        (tenant) => (tenant === "healthy" ? Effect.void : Effect.fail("down")),
        withMetrics
      )
      for (const tenant of failing) yield* add(tenant, 1)
      // Two attempts have failed after a second, and the last one after three.
      yield* TestClock.adjust(1500)
      assert.strictEqual(yield* gauge("raft_job_max_failed_attempts"), alarming === 0 ? 0 : 2)
      yield* TestClock.adjust("5 seconds")
      yield* add("healthy", 1)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* gauge("raft_failed_items"), alarming)

      assert.strictEqual(yield* gauge("raft_lane_jobs", { state: "failed" }), failing.length)
    })
  )
})
