/**
 * Tests how a cluster behaves when more calls arrive than it can serve (docs/concepts/overload.md).
 *
 * `run` starts three real nodes on virtual time. Their state machine, `CostlyMachine`, has handlers that take
 * as much of that time as the caller asks for. Most commands here take 10 ms, so the cluster's _capacity_ is
 * almost 100 commands a second. `work(methods)` is such a command, and a _route_ is a way to reach the
 * cluster, such as through a follower. The load comes from three helpers:
 *
 * - `startAtRate` starts calls at a fixed rate. A rate above the capacity is a _load spike_.
 * - `callPatiently` runs _patient_ callers, who have no timeout. Each makes `rounds` calls, by default one.
 * - `callOnce` makes a single call.
 *
 * The `end` of a call is "Answered", "GaveUp" or the reason of its error, and `countByEnd` counts these ends.
 *
 * The leader keeps only about 150 ms of unapplied work in its log, which is the log's _window_. Other
 * commands wait in a queue, where they can still be dropped. A _renewal_ is a command that renews a lease,
 * and need not wait behind ordinary commands. The request timeout has its default of 3 s.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import { describe, expect, it } from "vitest"
import {
  type Call,
  type CostlyMachine,
  countByEnd,
  run,
  startAtRate,
  type World
} from "../../support/LoadSpike.ts"
import {
  allRoutes,
  callOnce,
  callPatiently,
  renewal,
  routesNamed,
  teachCost,
  work
} from "../../support/OverloadCalls.ts"

/**
 * Sends calls at three times the capacity for 8 s, and then at a tenth of it for 4 s. The cluster gets 3 of
 * those seconds to recover, and the last one shows whether it has. Each caller gives up after 2 s.
 *
 * It also checks that no call was applied although its error says otherwise, and that there was no election.
 */
const runSpike = Effect.fnUntraced(function* (world: World, call: Call) {
  const timeoutMillis = 2000
  const termBefore = world.cluster.state(world.leader).currentTerm
  const spike = yield* startAtRate(call, { perSecond: 300, seconds: 8, timeoutMillis })
  const recovery = yield* startAtRate(call, { perSecond: 10, seconds: 3, timeoutMillis })
  const afterRecovery = yield* startAtRate(call, { perSecond: 10, seconds: 1, timeoutMillis })

  const results = [...(yield* spike.results), ...(yield* recovery.results)]
  expect(results.filter(({ hadNoEffect, id }) => hadNoEffect && world.applied.has(id))).toEqual([])
  expect(world.cluster.state(world.leader).currentTerm).toBe(termBefore)

  const resultsAfter = yield* afterRecovery.results
  return {
    answered: results.filter(({ end }) => end === "Answered").length,
    /** The calls whose handlers ran, but whose callers got no answer. */
    wasted: results.filter(({ end, id }) => end !== "Answered" && world.applied.has(id)).length,
    endsAfterRecovery: countByEnd(resultsAfter),
    slowestAfterRecoveryMillis: Math.max(...resultsAfter.map(({ tookMillis }) => tookMillis))
  }
})

describe("a load spike whose callers give up after 2 s", () => {
  /** The number of calls of 10 ms that fit into the 8 s of the spike. */
  const capacity = 800

  const expectServedAndRecovered = (spike: Effect.Success<ReturnType<typeof runSpike>>) => {
    expect(spike.answered).toBeGreaterThan(0.8 * capacity)
    expect(spike.wasted).toBeLessThan(0.25 * capacity)
    expect(spike.endsAfterRecovery).toEqual({ Answered: 10 })
    expect(spike.slowestAfterRecoveryMillis).toBeLessThan(100)
  }

  it.each(allRoutes)("is served at capacity through %s, and calls are quick again after it", (_, route) => {
    expectServedAndRecovered(
      run((world) => Effect.flatMap(route(world), (methods) => runSpike(world, work(methods))))
    )
  })

  it("is served at capacity when large replies make the commands wait in their session", () => {
    // A session may have only 64 KiB of replies pending, and each of these has 2 KiB.
    expectServedAndRecovered(
      run((world) =>
        Effect.flatMap(world.cluster.connect(world.leader), (methods) =>
          runSpike(world, work(methods, { millis: 10, replyBytes: 2048 }))
        )
      )
    )
  })

  it("is served at capacity although commands of its kind have cost nothing until then", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const methods = yield* world.cluster.connect(world.leader)
      yield* callPatiently(work(methods, { millis: 0 }), { callers: 200, rounds: 10 })
      return yield* runSpike(world, work(methods))
    })
    expectServedAndRecovered(run(scenario))
  })

  it.each(routesNamed("the leader", "a remote client"))(
    "is served at capacity if it consists of queries through %s",
    (_, route) => {
      const query =
        (methods: CostlyMachine["Service"]): Call =>
        (id) =>
          methods.Count({ id, millis: 10, replyBytes: 0 })
      expectServedAndRecovered(
        run((world) => Effect.flatMap(route(world), (methods) => runSpike(world, query(methods))))
      )
    }
  )

  it("has its dropped calls counted, and causes a single warning, which names the command", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const { results } = yield* startAtRate(work(world.cluster.methods(world.leader)), {
        perSecond: 300,
        seconds: 8,
        timeoutMillis: 2000
      })
      const calls = yield* results
      // Let the cluster apply what is still in its log.
      yield* Effect.sleep("1 second")

      const droppedCount = calls.filter(({ id }) => !world.applied.has(id)).length
      const counters = (yield* Metric.snapshot).filter(({ id }) => id === "raft_refused_calls_total")
      expect(counters).toMatchObject([{ attributes: { bound: "commandWaitMillis", node: world.leader } }])
      const { count } = counters[0]!.state as { readonly count: number }
      // The counter misses a few callers, who leave just when their commands have been taken from the queue.
      expect(count / droppedCount).toBeCloseTo(0.99, 1)

      // A node repeats this warning only after 10 s.
      expect(world.warnings.filter((text) => text.startsWith("Overloaded"))).toEqual([
        expect.stringMatching(
          /abandoned or refused after a wait of \d+ ms \(commandWaitMillis\).* Work, which takes about [\d.]+ ms/
        )
      ])
    })
    run(scenario)
  })
})

it("a load spike whose callers never give up is served at capacity, and the excess is refused within 13 s", () => {
  const scenario = Effect.fnUntraced(function* (world: World) {
    // A command takes 50 ms, so 60 a second are three times the capacity.
    const capacityPerSecond = 20
    const seconds = 20
    const call = work(world.cluster.methods(world.leader), { millis: 50 })
    const spike = yield* startAtRate(call, { perSecond: 60, seconds })
    const results = yield* spike.results

    const { Answered = 0, Overloaded = 0, ...otherEnds } = countByEnd(results)
    expect(otherEnds).toEqual({})
    expect(Answered).toBeGreaterThan(capacityPerSecond * seconds)
    expect(Overloaded).toBeGreaterThan(0)
    // A command may wait in the leader's queue for four request timeouts, which are 12 s.
    expect(Math.max(...results.map(({ tookMillis }) => tookMillis))).toBeLessThan(13_000)
  })
  run(scenario)
})

// A queue is flooded when over 2,000 calls wait in it, and over 100 of their callers give up together.
it.each(routesNamed("the leader", "the leader, without a session"))(
  "in a flood through %s, calls are refused at once and not applied, and a second later none is refused",
  (_, route) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* route(world), { millis: 2 })
      // This is twelve times the capacity.
      const flood = yield* startAtRate(call, { perSecond: 6000, seconds: 1.2, timeoutMillis: 500 })
      const results = yield* flood.results
      const refused = results.filter(({ end }) => end === "Overloaded")
      expect(refused.length).toBeGreaterThan(2000)
      expect(refused.filter(({ id, tookMillis }) => tookMillis > 50 || world.applied.has(id))).toEqual([])
      expect(world.warnings).toContainEqual(expect.stringContaining("refused during a flood"))

      const resultsAfterFlood = yield* Effect.delay(callPatiently(call, { callers: 500 }), "1 second")
      return countByEnd(resultsAfterFlood)
    })
    expect(run(scenario)).toEqual({ Answered: 500 })
  }
)

describe("the log's window", () => {
  /**
   * Makes 100 calls at once, and returns the highest number of unapplied entries in the leader's log until
   * all are answered.
   */
  const peakUnappliedEntries = Effect.fnUntraced(function* ({ cluster, leader }: World, call: Call) {
    const burst = yield* Effect.forkChild(callPatiently(call, { callers: 100 }))
    let peak = 0
    while (burst.pollUnsafe() === undefined) {
      const unapplied = cluster.state(leader).log.lastIndex - cluster.appliedIndex(leader)
      peak = Math.max(peak, unapplied)
      yield* Effect.sleep("1 millis")
    }
    expect(countByEnd(yield* Fiber.join(burst))).toEqual({ Answered: 100 })
    return peak
  })

  it("holds many cheap commands, and few of an expensive kind that follows them", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const methods = world.cluster.methods(world.leader)
      const cheap: Call = (id) => methods.Store({ id, millis: 0, replyBytes: 0, text: "" })
      // The leader learns from these calls that `Store` is cheap. That must not make `Work` look cheap too.
      yield* callPatiently(cheap, { callers: 200, rounds: 10 })
      expect(yield* peakUnappliedEntries(world, cheap)).toBe(100)
      // Three commands of 50 ms fill the window.
      expect(yield* peakUnappliedEntries(world, work(methods, { millis: 50 }))).toBeLessThan(10)
    })
    run(scenario)
  })

  it("holds few timers of an expensive kind, even after cheap ones, so a command does not wait for them all", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const methods = world.cluster.methods(world.leader)
      // Timers are due 1 s after they are scheduled. Their ids are negative, to differ from those of calls.
      yield* methods.Schedule({ id: -100, count: 20, millis: 0, replyBytes: 0, command: "Renew" })
      yield* Effect.delay(
        methods.Schedule({ id: -300, count: 100, millis: 50, replyBytes: 0, command: "Work" }),
        "500 millis"
      )
      // The expensive timers, which need 5 s together, have been due for 100 ms when this command is sent.
      return (yield* Effect.delay(callOnce(work(methods, { millis: 0 })), "1100 millis")).tookMillis
    })
    expect(run(scenario)).toBeLessThan(1000)
  })

  it("holds few large commands, however cheap their handler is", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const methods = world.cluster.methods(world.leader)
      const store = (text: string) => (id: number) => methods.Store({ id, millis: 0, replyBytes: 0, text })
      yield* callPatiently(store(""), { callers: 200, rounds: 10 })
      // The leader estimates 1 ms for every 20 kB, so 15 of these commands fill the window.
      expect(yield* peakUnappliedEntries(world, store("x".repeat(200_000)))).toBeLessThan(20)
    })
    run(scenario)
  })
})

it.each(allRoutes)(
  "a command through %s is never applied if its caller gives up while it is queued",
  (_, route) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* route(world))
      // Let the leader learn what a command costs, and then queue one second of work.
      yield* teachCost(call)
      const ahead = yield* Effect.forkChild(callPatiently(call, { callers: 100 }))
      yield* Effect.sleep("10 millis")

      // The command at the end of that queue is abandoned after 200 ms.
      const { end, id } = yield* callOnce(call, { timeoutMillis: 200 })
      expect(end).toBe("GaveUp")

      // Once a later command has been answered, the abandoned one would have had its turn.
      expect(countByEnd(yield* Fiber.join(ahead))).toEqual({ Answered: 100 })
      yield* callPatiently(call, { callers: 1 })
      expect(world.applied.has(id)).toBe(false)
      expect(world.cluster.local(world.leader).running.waiting()).toMatchObject({ queued: 0, proposals: 0 })
    })
    run(scenario)
  }
)

describe("the queue of a session, in the caller's process", () => {
  it("holds back most of a burst of commands, and lets a renewal overtake them", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower, leader }: World) {
      const methods = yield* cluster.connect(follower)
      const burst = yield* Effect.forkChild(callPatiently(work(methods), { callers: 1000 }))
      yield* Effect.sleep("3 seconds")

      // A process has 64 commands on their way, plus as many as were answered in the last 300 ms, here 30.
      const { proposals, queued } = cluster.local(leader).running.waiting()
      expect(proposals + queued).toBeLessThan(110)

      const renewed = yield* callOnce(renewal(methods, { millis: 0 }))
      expect(renewed.end).toBe("Answered")
      expect(renewed.tookMillis).toBeLessThan(500)
      expect(countByEnd(yield* Fiber.join(burst))).toEqual({ Answered: 1000 })
    })
    run(scenario)
  })

  it("fails all commands with NoLeader if there is no leader, even those that it has never sent", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower }: World) {
      const call = work(yield* cluster.connect(follower))
      // Open the session while there is a leader, and then leave the follower alone.
      yield* callOnce(call)
      for (const nodeId of cluster.nodeIds) if (nodeId !== follower) yield* cluster.kill(nodeId)
      yield* Effect.sleep("2 seconds")

      const results = yield* callPatiently(call, { callers: 500 })
      expect(countByEnd(results)).toEqual({ NoLeader: 500 })
      // A session allows a call 30 s. The first and the last attempt may each add a request timeout.
      expect(Math.max(...results.map(({ tookMillis }) => tookMillis))).toBeLessThanOrEqual(36_000)
    })
    run(scenario)
  })
})
