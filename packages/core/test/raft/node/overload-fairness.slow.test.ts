/**
 * Tests which calls an overloaded cluster must still serve: those of callers who are willing to wait, and
 * urgent work such as renewals and timers (docs/concepts/overload.md).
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
 * The leader keeps only about 150 ms of unapplied work in its log. Other commands wait in a queue, where they
 * can still be dropped. A _renewal_ is a command that renews a lease, and need not wait behind ordinary
 * commands. The request timeout has its default of 3 s.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { describe, expect, it } from "vitest"
import * as Session from "../../../src/internal/machines/sessions/Session.ts"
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
  type Route,
  sessionRoutes,
  teachCost,
  withSession,
  work
} from "../../support/OverloadCalls.ts"

describe("patient callers are not refused", () => {
  /** Runs nothing but patient callers on a new cluster, and counts how their calls have ended. */
  const countEndsOnNewCluster = (
    route: Route,
    makeCall: (methods: CostlyMachine["Service"]) => Call,
    { callers, rounds }: { readonly callers: number; readonly rounds: number }
  ) =>
    countByEnd(
      run((world) =>
        Effect.flatMap(route(world), (methods) => callPatiently(makeCall(methods), { callers, rounds }))
      )
    )

  // Each of 256 callers waits for about 2.6 s, which is just below the request timeout.
  it.each(allRoutes)("if 256 of them call through %s", (_, route) => {
    expect(countEndsOnNewCluster(route, work, { callers: 256, rounds: 4 })).toEqual({ Answered: 256 * 4 })
  })

  it.each(sessionRoutes)("if 256 of them call through %s, and each reply has 1 KiB", (_, route) => {
    const ends = countEndsOnNewCluster(route, (methods) => work(methods, { millis: 10, replyBytes: 1024 }), {
      callers: 256,
      rounds: 4
    })
    expect(ends).toEqual({ Answered: 256 * 4 })
  })

  it.each(sessionRoutes)(
    "if 600 of them call through %s, and so wait beyond the request timeout",
    (_, route) => {
      expect(countEndsOnNewCluster(route, work, { callers: 600, rounds: 3 })).toEqual({ Answered: 600 * 3 })
    }
  )

  it("if one of them, at a follower, waits behind others for longer than the request timeout", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower, leader }: World) {
      // These 150 commands are 7.5 s of work.
      yield* Effect.forkChild(callPatiently(work(cluster.methods(leader), { millis: 50 }), { callers: 150 }))
      return yield* Effect.delay(callOnce(work(cluster.methods(follower))), "100 millis")
    })
    const { end, tookMillis } = run(scenario)
    expect(end).toBe("Answered")
    expect(tookMillis).toBeGreaterThan(7000)
  })

  it.each(allRoutes)("if 50 of them begin in the middle of a load spike through %s", (_, route) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* route(world), { millis: 20 })
      yield* Effect.forkChild(startAtRate(call, { perSecond: 150, seconds: 8, timeoutMillis: 1000 }))
      return countByEnd(yield* Effect.delay(callPatiently(call, { callers: 50, rounds: 2 }), "2 seconds"))
    })
    expect(run(scenario)).toEqual({ Answered: 50 * 2 })
  })

  it("at a follower, in a load spike whose other callers give up only after the request timeout", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower }: World) {
      const call = work(cluster.methods(follower), { millis: 20 })
      yield* Effect.forkChild(startAtRate(call, { perSecond: 150, seconds: 16, timeoutMillis: 4000 }))
      // These ten callers have no timeout.
      const { results } = yield* Effect.delay(startAtRate(call, { perSecond: 2, seconds: 5 }), "3 seconds")
      return countByEnd(yield* results)
    })
    expect(run(scenario)).toEqual({ Answered: 10 })
  })

  it("if 10,000 of them send a cheap command at once", () => {
    const cheap = (methods: CostlyMachine["Service"]) => work(methods, { millis: 0.1 })
    const ends = countEndsOnNewCluster(withSession["the leader"], cheap, { callers: 10_000, rounds: 1 })
    expect(ends).toEqual({ Answered: 10_000 })
  })

  it("if 1,000 of them send a cheap command at once, 3 s after a load spike has ended", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const methods = yield* cluster.connect(leader)
      // The spike is 10 s of work, and its callers give up after 5 s.
      yield* Effect.replicateEffect(callOnce(work(methods, { millis: 20 }), { timeoutMillis: 5000 }), 500, {
        concurrency: "unbounded"
      })
      yield* Effect.sleep("3 seconds")
      return countByEnd(yield* callPatiently(work(methods, { millis: 0.1 }), { callers: 1000 }))
    })
    expect(run(scenario)).toEqual({ Answered: 1000 })
  })

  it("if a few other callers give up together near the front of the queue", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const call = work(cluster.methods(leader))
      const patient = yield* Effect.forkChild(callPatiently(call, { callers: 256, rounds: 4 }))
      yield* Effect.sleep("3 seconds")
      // A call has to wait for about 2.6 s, so these 30 callers give up shortly before their turn.
      yield* Effect.replicateEffect(callOnce(call, { timeoutMillis: 2000 }), 30, { concurrency: "unbounded" })
      return countByEnd(yield* Fiber.join(patient))
    })
    expect(run(scenario)).toEqual({ Answered: 256 * 4 })
  })

  it("if many other callers give up long before their turn", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const call = work(cluster.methods(leader))
      const patient = yield* Effect.forkChild(callPatiently(call, { callers: 256, rounds: 3 }))
      yield* Effect.sleep("1 second")
      yield* startAtRate(call, { perSecond: 200, seconds: 5, timeoutMillis: 200 })
      return countByEnd(yield* Fiber.join(patient))
    })
    expect(run(scenario)).toEqual({ Answered: 256 * 3 })
  })
})

describe("work that must go on under overload", () => {
  /**
   * Keeps two seconds of work in the leader's queue, after five calls from which the leader learns what a
   * command costs. Returns the fiber of the 200 callers, who make 600 calls in all.
   */
  const fillQueue = Effect.fnUntraced(function* ({ cluster, leader }: World) {
    const call = work(cluster.methods(leader))
    yield* teachCost(call)
    const callers = yield* Effect.forkScoped(callPatiently(call, { callers: 200, rounds: 3 }))
    yield* Effect.sleep("100 millis")
    return callers
  })

  it("a renewal, a session's keep-alive and a change of members overtake the queued commands", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const { cluster, follower, leader } = world
      const session = yield* Session.open(cluster.hosted(follower).channel)
      yield* fillQueue(world)
      const keepAlive = { _tag: "KeepAlive", session: session.id, acknowledgedBelow: 1 } as const
      const calls: ReadonlyArray<Call> = [
        renewal(cluster.methods(follower), { millis: 0 }),
        () => Session.send(cluster.hosted(follower).channel, keepAlive),
        () =>
          cluster.node(leader).changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
      ]
      // Behind the queued commands, each of them would wait for 2 s.
      for (const call of calls) {
        const { end, tookMillis } = yield* callOnce(call)
        expect(end).toBe("Answered")
        expect(tookMillis).toBeLessThan(1000)
      }
    })
    run(scenario)
  })

  it("an overload of renewals leaves half of the time to other commands, and does not hold up a session's keep-alive", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const methods = cluster.methods(leader)
      const { channel } = cluster.hosted(leader)
      const { id: session } = yield* Session.open(channel)
      yield* Effect.forkScoped(callPatiently(renewal(methods, { millis: 20 }), { callers: 200, rounds: 20 }))

      // 500 commands of 2 ms take twice their own time if they get half of it. The factor 2.5 adds a margin.
      const others = yield* Effect.delay(
        callPatiently(work(methods, { millis: 2 }), { callers: 500 }),
        "1 second"
      )
      expect(Math.max(...others.map(({ tookMillis }) => tookMillis))).toBeLessThan(2.5 * 500 * 2)

      // A keep-alive is another kind of renewal, so it has a queue of its own.
      const keepAlive = () => Session.send(channel, { _tag: "KeepAlive", session, acknowledgedBelow: 1 })
      expect((yield* callOnce(keepAlive, { timeoutMillis: 300 })).end).toBe("Answered")
    })
    run(scenario)
  })

  it.each(allRoutes)(
    "a renewal through %s is answered within 300 ms, even if it is sent right behind 2 s of other commands",
    (_, route) => {
      const scenario = Effect.fnUntraced(function* (world: World) {
        const methods = yield* route(world)
        yield* teachCost(work(methods))
        yield* Effect.forkScoped(callPatiently(work(methods), { callers: 200 }))
        const renewed = yield* Effect.forkScoped(
          callOnce(renewal(methods, { millis: 0 }), { timeoutMillis: 300 })
        )
        return (yield* Fiber.join(renewed)).end
      })
      expect(run(scenario)).toBe("Answered")
    }
  )

  it("an overload of renewals does not keep a command of the same session from being sent", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const methods = yield* world.cluster.connect(world.leader)
      // The renewals go on for 8 s. The command is sent after 2 s, and its caller waits for 3 s.
      yield* Effect.forkScoped(callPatiently(renewal(methods, { millis: 2 }), { callers: 400, rounds: 10 }))
      return (yield* Effect.delay(callOnce(work(methods), { timeoutMillis: 3000 }), "2 seconds")).end
    })
    expect(run(scenario)).toBe("Answered")
  })

  it("large commands get their share of the time in a load spike of small ones, if the network is fast", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const methods = world.cluster.methods(world.leader)
      yield* Effect.forkScoped(
        startAtRate(work(methods), { perSecond: 300, seconds: 6, timeoutMillis: 2000 })
      )
      const store = (id: number) => methods.Store({ id, millis: 1, replyBytes: 0, text: "x".repeat(900_000) })
      // Four commands, one after the other, must end within 1.5 s. The leader estimates about 45 ms for each.
      // Their ids are negative, to differ from those of the spike.
      const fourStores = Effect.forEach([-1, -2, -3, -4], store)
      return yield* Effect.delay(Effect.timeoutOption(fourStores, "1500 millis"), "1 second")
    })
    expect(run(scenario)._tag).toBe("Some")
  })

  it("timers get half of the time in a load spike", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const methods = world.cluster.methods(world.leader)
      yield* Effect.forkScoped(
        startAtRate(work(methods), { perSecond: 300, seconds: 6, timeoutMillis: 2000 })
      )
      yield* Effect.delay(
        methods.Schedule({ id: -100, count: 50, millis: 10, replyBytes: 0, command: "Work" }),
        "500 millis"
      )
      // The 50 timers of 10 ms are due after 1 s. With half of the time, they then need twice their own.
      const marginMillis = 300
      const dueAfterMillis = 1000
      const timerWorkMillis = 50 * 10
      yield* Effect.sleep(dueAfterMillis + 2 * timerWorkMillis + marginMillis)
      // Only the timers have negative ids.
      return Array.from(world.applied).filter((id) => id < 0).length
    })
    expect(run(scenario)).toBe(50)
  })

  it("when the leader transfers its leadership, the next leader serves the commands that were queued", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const callers = yield* fillQueue(world)
      yield* world.cluster.node(world.leader).transferLeadership({ to: world.follower })
      const results = yield* Fiber.join(callers)
      // None of the 600 calls is refused. A few may end with an unknown outcome, but far fewer than the 200
      // that were waiting.
      expect(results.filter(({ hadNoEffect }) => hadNoEffect)).toEqual([])
      expect(countByEnd(results).Answered).toBeGreaterThan(580)
    })
    run(scenario)
  })
})
