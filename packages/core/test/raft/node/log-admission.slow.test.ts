/**
 * Tests how a cluster behaves when more calls arrive than it can serve (docs/concepts/overload.md).
 *
 * `run` starts three real nodes on virtual time. Their state machine, `CostlyMachine`, has handlers that take
 * as much of that time as the caller asks for. Most commands here take 10 ms, so the cluster's _capacity_ is
 * almost 100 commands a second. The load comes from three helpers of `support/LoadSpike.ts`:
 *
 * - `startAtRate` starts calls at a fixed rate. A rate above the capacity is a _load spike_.
 * - `runCallers(call, callers, rounds)` runs _patient_ callers, who have no timeout. Each makes `rounds` calls,
 *   one after the other.
 * - `timed(call, timeoutMillis)` makes a single call.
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
import type * as Scope from "effect/Scope"
import { describe, expect, it } from "vitest"
import * as Session from "../../../src/internal/machines/sessions/Session.ts"
import {
  startAtRate,
  type Call,
  CostlyMachine,
  run,
  runCallers,
  countByEnd,
  timed,
  type World
} from "../../support/LoadSpike.ts"

/** A way for callers to reach the cluster. It returns the methods that they call. */
type Route = (world: World) => Effect.Effect<CostlyMachine["Service"], unknown, Scope.Scope>

/** A session retries commands. It also has a queue of its own, in the caller's process. */
const withSession = {
  "the leader": ({ cluster, leader }) => cluster.connect(leader),
  "a follower": ({ cluster, follower }) => cluster.connect(follower),
  "a remote client": ({ remote }) =>
    Effect.flatMap(remote.client(), ({ channel }) =>
      Effect.map(Session.make(channel), CostlyMachine.internals.makeMethods)
    )
} satisfies Record<string, Route>

const withoutSession = {
  "the leader, without a session": ({ cluster, leader }) => Effect.succeed(cluster.methods(leader)),
  "a follower, without a session": ({ cluster, follower }) => Effect.succeed(cluster.methods(follower)),
  "a remote client, without a session": ({ remote }) => remote.client(),
  // The leader accepts no clients, so the client has to use a follower.
  "a follower that forwards for a remote client": ({ leader, remote }) =>
    Effect.andThen(remote.close(leader), remote.client())
} satisfies Record<string, Route>

const routesByName = { ...withSession, ...withoutSession }

// These lists hold pairs of a name and a route, for `it.each`.
const allRoutes = Object.entries<Route>(routesByName)
const sessionRoutes = Object.entries<Route>(withSession)
const routesNamed = (...names: ReadonlyArray<keyof typeof routesByName>) =>
  names.map((name): [string, Route] => [name, routesByName[name]])

/** An ordinary command, whose handler takes `millis`. */
const work =
  (mill: CostlyMachine["Service"], millis = 10, replyBytes = 0): Call =>
  (id) =>
    mill.Work({ id, millis, replyBytes })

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

  it.each(allRoutes)("is served at capacity through %s, and calls are quick again after it", (_, open) => {
    expectServedAndRecovered(
      run((world) => Effect.flatMap(open(world), (mill) => runSpike(world, work(mill))))
    )
  })

  it("is served at capacity when large replies make the commands wait in their session", () => {
    // A session may have only 64 KiB of replies pending, and each of these has 2 KiB.
    expectServedAndRecovered(
      run((world) =>
        Effect.flatMap(world.cluster.connect(world.leader), (mill) => runSpike(world, work(mill, 10, 2048)))
      )
    )
  })

  it("is served at capacity although commands of its kind have cost nothing until then", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = yield* world.cluster.connect(world.leader)
      yield* runCallers(work(mill, 0), 200, 10)
      return yield* runSpike(world, work(mill))
    })
    expectServedAndRecovered(run(scenario))
  })

  it.each(routesNamed("the leader", "a remote client"))(
    "is served at capacity if it consists of queries through %s",
    (_, open) => {
      const query =
        (mill: CostlyMachine["Service"]): Call =>
        (id) =>
          mill.Count({ id, millis: 10, replyBytes: 0 })
      expectServedAndRecovered(
        run((world) => Effect.flatMap(open(world), (mill) => runSpike(world, query(mill))))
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
      yield* Effect.sleep(1000)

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
    const call = work(world.cluster.methods(world.leader), 50)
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
  (_, open) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* open(world), 2)
      // This is twelve times the capacity.
      const flood = yield* startAtRate(call, { perSecond: 6000, seconds: 1.2, timeoutMillis: 500 })
      const results = yield* flood.results
      const refused = results.filter(({ end }) => end === "Overloaded")
      expect(refused.length).toBeGreaterThan(2000)
      expect(refused.filter(({ id, tookMillis }) => tookMillis > 50 || world.applied.has(id))).toEqual([])
      expect(world.warnings).toContainEqual(expect.stringContaining("refused during a flood"))

      const resultsAfterFlood = yield* Effect.delay(runCallers(call, 500, 1), 1000)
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
    const burst = yield* Effect.forkChild(runCallers(call, 100, 1))
    let peak = 0
    while (burst.pollUnsafe() === undefined) {
      const unapplied = cluster.state(leader).log.lastIndex - cluster.appliedIndex(leader)
      peak = Math.max(peak, unapplied)
      yield* Effect.sleep(1)
    }
    expect(countByEnd(yield* Fiber.join(burst))).toEqual({ Answered: 100 })
    return peak
  })

  it("holds many cheap commands, and few of an expensive kind that follows them", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      const cheap: Call = (id) => mill.Store({ id, millis: 0, replyBytes: 0, text: "" })
      // The leader learns from these calls that `Store` is cheap. That must not make `Work` look cheap too.
      yield* runCallers(cheap, 200, 10)
      expect(yield* peakUnappliedEntries(world, cheap)).toBe(100)
      // Three commands of 50 ms fill the window.
      expect(yield* peakUnappliedEntries(world, work(mill, 50))).toBeLessThan(10)
    })
    run(scenario)
  })

  it("holds few timers of an expensive kind, even after cheap ones, so a command does not wait for them all", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      // Timers are due 1 s after they are scheduled. Their ids are negative, to differ from those of calls.
      yield* mill.Schedule({ id: -100, count: 20, millis: 0, replyBytes: 0, command: "Renew" })
      yield* Effect.delay(
        mill.Schedule({ id: -300, count: 100, millis: 50, replyBytes: 0, command: "Work" }),
        500
      )
      // The expensive timers, which need 5 s together, have been due for 100 ms when this command is sent.
      return (yield* Effect.delay(timed(work(mill, 0)), 1100)).tookMillis
    })
    expect(run(scenario)).toBeLessThan(1000)
  })

  it("holds few large commands, however cheap their handler is", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      const store = (text: string) => (id: number) => mill.Store({ id, millis: 0, replyBytes: 0, text })
      yield* runCallers(store(""), 200, 10)
      // The leader estimates 1 ms for every 20 kB, so 15 of these commands fill the window.
      expect(yield* peakUnappliedEntries(world, store("x".repeat(200_000)))).toBeLessThan(20)
    })
    run(scenario)
  })
})

describe("patient callers are not refused", () => {
  /** Runs nothing but patient callers on a new cluster, and counts how their calls have ended. */
  const runPatientCallers = (
    open: Route,
    makeCall: (mill: CostlyMachine["Service"]) => Call,
    { callers, rounds }: { readonly callers: number; readonly rounds: number }
  ) =>
    countByEnd(
      run((world) => Effect.flatMap(open(world), (mill) => runCallers(makeCall(mill), callers, rounds)))
    )

  // Each of 256 callers waits for about 2.6 s, which is just below the request timeout.
  it.each(allRoutes)("if 256 of them call through %s", (_, open) => {
    expect(runPatientCallers(open, work, { callers: 256, rounds: 4 })).toEqual({ Answered: 256 * 4 })
  })

  it.each(sessionRoutes)("if 256 of them call through %s, and each reply has 1 KiB", (_, open) => {
    const ends = runPatientCallers(open, (mill) => work(mill, 10, 1024), { callers: 256, rounds: 4 })
    expect(ends).toEqual({ Answered: 256 * 4 })
  })

  it.each(sessionRoutes)(
    "if 600 of them call through %s, and so wait beyond the request timeout",
    (_, open) => {
      expect(runPatientCallers(open, work, { callers: 600, rounds: 3 })).toEqual({ Answered: 600 * 3 })
    }
  )

  it("if one of them, at a follower, waits behind others for longer than the request timeout", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower, leader }: World) {
      // These 150 commands are 7.5 s of work.
      yield* Effect.forkChild(runCallers(work(cluster.methods(leader), 50), 150, 1))
      return yield* Effect.delay(timed(work(cluster.methods(follower))), 100)
    })
    const { end, tookMillis } = run(scenario)
    expect(end).toBe("Answered")
    expect(tookMillis).toBeGreaterThan(7000)
  })

  it.each(allRoutes)("if 50 of them begin in the middle of a load spike through %s", (_, open) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* open(world), 20)
      yield* Effect.forkChild(startAtRate(call, { perSecond: 150, seconds: 8, timeoutMillis: 1000 }))
      return countByEnd(yield* Effect.delay(runCallers(call, 50, 2), 2000))
    })
    expect(run(scenario)).toEqual({ Answered: 50 * 2 })
  })

  it("at a follower, in a load spike whose other callers give up only after the request timeout", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower }: World) {
      const call = work(cluster.methods(follower), 20)
      yield* Effect.forkChild(startAtRate(call, { perSecond: 150, seconds: 16, timeoutMillis: 4000 }))
      // These ten callers have no timeout.
      const { results } = yield* Effect.delay(startAtRate(call, { perSecond: 2, seconds: 5 }), 3000)
      return countByEnd(yield* results)
    })
    expect(run(scenario)).toEqual({ Answered: 10 })
  })

  it("if 10,000 of them send a cheap command at once", () => {
    const cheap = (mill: CostlyMachine["Service"]) => work(mill, 0.1)
    const ends = runPatientCallers(withSession["the leader"], cheap, { callers: 10_000, rounds: 1 })
    expect(ends).toEqual({ Answered: 10_000 })
  })

  it("if 1,000 of them send a cheap command at once, 3 s after a load spike has ended", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const mill = yield* cluster.connect(leader)
      // The spike is 10 s of work, and its callers give up after 5 s.
      yield* Effect.replicateEffect(timed(work(mill, 20), 5000), 500, { concurrency: "unbounded" })
      yield* Effect.sleep(3000)
      return countByEnd(yield* runCallers(work(mill, 0.1), 1000, 1))
    })
    expect(run(scenario)).toEqual({ Answered: 1000 })
  })

  it("if a few other callers give up together near the front of the queue", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const call = work(cluster.methods(leader))
      const patient = yield* Effect.forkChild(runCallers(call, 256, 4))
      yield* Effect.sleep(3000)
      // A call has to wait for about 2.6 s, so these 30 callers give up shortly before their turn.
      yield* Effect.replicateEffect(timed(call, 2000), 30, { concurrency: "unbounded" })
      return countByEnd(yield* Fiber.join(patient))
    })
    expect(run(scenario)).toEqual({ Answered: 256 * 4 })
  })

  it("if many other callers give up long before their turn", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const call = work(cluster.methods(leader))
      const patient = yield* Effect.forkChild(runCallers(call, 256, 3))
      yield* Effect.sleep(1000)
      yield* startAtRate(call, { perSecond: 200, seconds: 5, timeoutMillis: 200 })
      return countByEnd(yield* Fiber.join(patient))
    })
    expect(run(scenario)).toEqual({ Answered: 256 * 3 })
  })
})

it.each(allRoutes)(
  "a command through %s is never applied if its caller gives up while it is queued",
  (_, open) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* open(world))
      // Let the leader learn what a command costs, and then queue one second of work.
      yield* runCallers(call, 1, 5)
      const ahead = yield* Effect.forkChild(runCallers(call, 100, 1))
      yield* Effect.sleep(10)

      // The command at the end of that queue is abandoned after 200 ms.
      const { end, id } = yield* timed(call, 200)
      expect(end).toBe("GaveUp")

      // Once a later command has been answered, the abandoned one would have had its turn.
      expect(countByEnd(yield* Fiber.join(ahead))).toEqual({ Answered: 100 })
      yield* runCallers(call, 1, 1)
      expect(world.applied.has(id)).toBe(false)
      expect(world.cluster.local(world.leader).running.waiting()).toMatchObject({ queued: 0, proposals: 0 })
    })
    run(scenario)
  }
)

describe("work that must go on under overload", () => {
  /**
   * Keeps two seconds of work in the leader's queue, after five calls from which the leader learns what a
   * command costs. Returns the fiber of the 200 callers, who make 600 calls in all.
   */
  const fillQueue = Effect.fnUntraced(function* ({ cluster, leader }: World) {
    const call = work(cluster.methods(leader))
    yield* runCallers(call, 1, 5)
    const callers = yield* Effect.forkScoped(runCallers(call, 200, 3))
    yield* Effect.sleep(100)
    return callers
  })

  it("a renewal, a session's keep-alive and a change of members overtake the queued commands", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const { cluster, follower, leader } = world
      const session = yield* Session.open(cluster.hosted(follower).channel)
      yield* fillQueue(world)
      const keepAlive = { _tag: "KeepAlive", session: session.id, acknowledgedBelow: 1 } as const
      const calls: ReadonlyArray<Call> = [
        (id) => cluster.methods(follower).Renew({ id, millis: 0, replyBytes: 0 }),
        () => Session.send(cluster.hosted(follower).channel, keepAlive),
        () =>
          cluster.node(leader).changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
      ]
      // Behind the queued commands, each of them would wait for 2 s.
      for (const call of calls) {
        const { end, tookMillis } = yield* timed(call)
        expect(end).toBe("Answered")
        expect(tookMillis).toBeLessThan(1000)
      }
    })
    run(scenario)
  })

  it("an overload of renewals leaves half of the time to other commands, and does not hold up a session's keep-alive", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const mill = cluster.methods(leader)
      const { channel } = cluster.hosted(leader)
      const { id: session } = yield* Session.open(channel)
      yield* Effect.forkScoped(runCallers((id) => mill.Renew({ id, millis: 20, replyBytes: 0 }), 200, 20))

      // 500 commands of 2 ms take twice their own time if they get half of it. The factor 2.5 adds a margin.
      const others = yield* Effect.delay(runCallers(work(mill, 2), 500, 1), 1000)
      expect(Math.max(...others.map(({ tookMillis }) => tookMillis))).toBeLessThan(2.5 * 500 * 2)

      // A keep-alive is another kind of renewal, so it has a queue of its own.
      const keepAlive = () => Session.send(channel, { _tag: "KeepAlive", session, acknowledgedBelow: 1 })
      expect((yield* timed(keepAlive, 300)).end).toBe("Answered")
    })
    run(scenario)
  })

  it.each(allRoutes)(
    "a renewal through %s is answered within 300 ms, even if it is sent right behind 2 s of other commands",
    (_, open) => {
      const scenario = Effect.fnUntraced(function* (world: World) {
        const mill = yield* open(world)
        yield* runCallers(work(mill), 1, 5)
        yield* Effect.forkScoped(runCallers(work(mill), 200, 1))
        const renewal = yield* Effect.forkScoped(
          timed((id) => mill.Renew({ id, millis: 0, replyBytes: 0 }), 300)
        )
        return (yield* Fiber.join(renewal)).end
      })
      expect(run(scenario)).toBe("Answered")
    }
  )

  it("an overload of renewals does not keep a command of the same session from being sent", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = yield* world.cluster.connect(world.leader)
      // The renewals go on for 8 s. The command is sent after 2 s, and its caller waits for 3 s.
      yield* Effect.forkScoped(runCallers((id) => mill.Renew({ id, millis: 2, replyBytes: 0 }), 400, 10))
      return (yield* Effect.delay(timed(work(mill), 3000), 2000)).end
    })
    expect(run(scenario)).toBe("Answered")
  })

  it("large commands get their share of the time in a load spike of small ones, if the network is fast", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      yield* Effect.forkScoped(startAtRate(work(mill), { perSecond: 300, seconds: 6, timeoutMillis: 2000 }))
      const store = (id: number) => mill.Store({ id, millis: 1, replyBytes: 0, text: "x".repeat(900_000) })
      // Four commands, one after the other, must end within 1.5 s. The leader estimates about 45 ms for each.
      // Their ids are negative, to differ from those of the spike.
      const fourStores = Effect.forEach([-1, -2, -3, -4], store)
      return yield* Effect.delay(Effect.timeoutOption(fourStores, 1500), 1000)
    })
    expect(run(scenario)._tag).toBe("Some")
  })

  it("timers get half of the time in a load spike", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      yield* Effect.forkScoped(startAtRate(work(mill), { perSecond: 300, seconds: 6, timeoutMillis: 2000 }))
      yield* Effect.delay(
        mill.Schedule({ id: -100, count: 50, millis: 10, replyBytes: 0, command: "Work" }),
        500
      )
      // The 50 timers of 10 ms are due after 1 s. With half of the time, they then need twice their own.
      const marginMillis = 300
      yield* Effect.sleep(1000 + 2 * 50 * 10 + marginMillis)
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

describe("the queue of a session, in the caller's process", () => {
  it("holds back most of a burst of commands, and lets a renewal overtake them", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower, leader }: World) {
      const mill = yield* cluster.connect(follower)
      const burst = yield* Effect.forkChild(runCallers(work(mill), 1000, 1))
      yield* Effect.sleep(3000)

      // A process has 64 commands on their way, plus as many as were answered in the last 300 ms, here 30.
      const { proposals, queued } = cluster.local(leader).running.waiting()
      expect(proposals + queued).toBeLessThan(110)

      const renewal = yield* timed((id) => mill.Renew({ id, millis: 0, replyBytes: 0 }))
      expect(renewal.end).toBe("Answered")
      expect(renewal.tookMillis).toBeLessThan(500)
      expect(countByEnd(yield* Fiber.join(burst))).toEqual({ Answered: 1000 })
    })
    run(scenario)
  })

  it("fails all commands with NoLeader if there is no leader, even those that it has never sent", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower }: World) {
      const call = work(yield* cluster.connect(follower))
      // Open the session while there is a leader, and then leave the follower alone.
      yield* timed(call)
      for (const nodeId of cluster.nodeIds) if (nodeId !== follower) yield* cluster.kill(nodeId)
      yield* Effect.sleep(2000)

      const results = yield* runCallers(call, 500, 1)
      expect(countByEnd(results)).toEqual({ NoLeader: 500 })
      // A session allows a call 30 s. The first and the last attempt may each add a request timeout.
      expect(Math.max(...results.map(({ tookMillis }) => tookMillis))).toBeLessThanOrEqual(36_000)
    })
    run(scenario)
  })
})
