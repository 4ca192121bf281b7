/** Overload of whole nodes. A command takes 10 ms, so the cluster can serve almost 100 a second. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import { describe, expect, it } from "vitest"
import * as Session from "../../../src/internal/machines/sessions/Session.ts"
import { arrive, type Call, Mill, run, takeTurns, tally, timed, type World } from "../../support/LoadSpike.ts"

type Door = (world: World) => Effect.Effect<Mill["Service"], unknown, Scope.Scope>

const withSession = {
  "the leader": ({ cluster, leader }) => cluster.connect(leader),
  "a follower": ({ cluster, follower }) => cluster.connect(follower),
  "a remote client": ({ remote }) =>
    Effect.flatMap(remote.client(), ({ channel }) =>
      Effect.map(Session.make(channel), Mill.internals.makeMethods)
    )
} satisfies Record<string, Door>

const withoutSession = {
  "the leader, without a session": ({ cluster, leader }) => Effect.succeed(cluster.methods(leader)),
  "a follower, without a session": ({ cluster, follower }) => Effect.succeed(cluster.methods(follower)),
  "a remote client, without a session": ({ remote }) => remote.client(),
  "a follower that forwards for a remote client": ({ leader, remote }) =>
    Effect.andThen(remote.close(leader), remote.client())
} satisfies Record<string, Door>

const doors = Object.entries<Door>({ ...withSession, ...withoutSession })

const work =
  (mill: Mill["Service"], millis = 10, replyBytes = 0): Call =>
  (id) =>
    mill.Work({ id, millis, replyBytes })

/** Eight seconds at three times the capacity, and then a trickle. */
const runSpike = Effect.fnUntraced(function* (world: World, call: Call, timeoutMillis: number = 2000) {
  const term = world.cluster.state(world.leader).currentTerm
  const during = yield* arrive(call, { perSecond: 300, seconds: 8, timeoutMillis })
  const recovery = yield* arrive(call, { perSecond: 10, seconds: 3, timeoutMillis })
  const after = yield* arrive(call, { perSecond: 10, seconds: 1, timeoutMillis })
  const results = [...(yield* during.results), ...(yield* recovery.results)]
  expect(results.filter(({ hadNoEffect, id }) => hadNoEffect && world.applied.has(id))).toEqual([])
  expect(world.cluster.state(world.leader).currentTerm).toBe(term)
  const answered = results.filter(({ end }) => end === "Answered").length
  const wasted = results.filter(({ end, id }) => end !== "Answered" && world.applied.has(id)).length
  const slowestAfterMillis = Math.max(...(yield* after.results).map(({ tookMillis }) => tookMillis))
  return { answered, wasted, slowestAfterMillis, after: tally(yield* after.results) }
})

describe("a spike of callers who give up after 2 s", () => {
  const expectGoodput = (seen: Effect.Success<ReturnType<typeof runSpike>>) => {
    expect(seen.answered).toBeGreaterThan(0.8 * 800)
    expect(seen.wasted).toBeLessThan(0.25 * 800)
    expect(seen.after).toEqual({ Answered: 10 })
    expect(seen.slowestAfterMillis).toBeLessThan(100)
  }

  it.each(doors)("through %s is served at the capacity, and is forgotten when it ends", (_, open) => {
    expectGoodput(run((world) => Effect.flatMap(open(world), (mill) => runSpike(world, work(mill)))))
  })

  it("is served at the capacity when large replies make the commands wait in their session", () => {
    expectGoodput(
      run((world) =>
        Effect.flatMap(world.cluster.connect(world.leader), (mill) => runSpike(world, work(mill, 10, 2048)))
      )
    )
  })

  it("is served at the capacity after a time of cheap commands", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = yield* world.cluster.connect(world.leader)
      yield* takeTurns(work(mill, 0), 200, 10)
      return yield* runSpike(world, work(mill))
    })
    expectGoodput(run(scenario))
  })

  it.each([doors[0]!, doors[2]!])("of queries through %s is served at the capacity", (_, open) => {
    const count =
      (mill: Mill["Service"]): Call =>
      (id) =>
        mill.Count({ id, millis: 10, replyBytes: 0 })
    expectGoodput(run((world) => Effect.flatMap(open(world), (mill) => runSpike(world, count(mill)))))
  })

  it("is counted, and causes a warning that names the cause at a bounded rate", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const { results } = yield* arrive(work(world.cluster.methods(world.leader)), {
        perSecond: 300,
        seconds: 8,
        timeoutMillis: 2000
      })
      const dropped = (yield* Effect.tap(results, Effect.sleep(1000))).filter(
        ({ id }) => !world.applied.has(id)
      ).length
      // A few callers leave just when their commands go from the queue to the mailbox.
      const counted = (yield* Metric.snapshot).filter(({ id }) => id === "raft_refused_calls_total")
      expect(counted).toMatchObject([{ attributes: { bound: "commandWaitMillis", node: world.leader } }])
      expect((counted[0]!.state as { readonly count: number }).count / dropped).toBeCloseTo(0.99, 1)
      expect(world.warnings.filter((text) => text.startsWith("Overloaded"))).toEqual([
        expect.stringMatching(
          /abandoned or refused after a wait of \d+ ms \(commandWaitMillis\).* Work, which takes about [\d.]+ ms/
        )
      ])
    })
    run(scenario)
  })
})

it("a load spike whose callers never give up is served at the capacity, and the rest is refused in bounded time", () => {
  const scenario = Effect.fnUntraced(function* (world: World) {
    const call = work(world.cluster.methods(world.leader), 50)
    const results = yield* (yield* arrive(call, { perSecond: 60, seconds: 20 })).results
    const { Answered = 0, Overloaded = 0, ...others } = tally(results)
    expect([others, Answered > 20 * 20, Overloaded > 0]).toEqual([{}, true, true])
    expect(Math.max(...results.map(({ tookMillis }) => tookMillis))).toBeLessThan(13_000)
  })
  run(scenario)
})

it.each([doors[0]!, doors[3]!])(
  "a flood through %s is refused at once, without an effect, and not for long",
  (_, open) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* open(world), 2)
      const results = yield* (yield* arrive(call, { perSecond: 6000, seconds: 1.2, timeoutMillis: 500 }))
        .results
      const refused = results.filter(({ end }) => end === "Overloaded")
      expect(refused.length).toBeGreaterThan(2000)
      expect(refused.filter(({ id, tookMillis }) => tookMillis > 50 || world.applied.has(id))).toEqual([])
      expect(world.warnings).toContainEqual(expect.stringContaining("refused during a flood"))
      return tally(yield* Effect.delay(takeTurns(call, 500, 1), 1000))
    })
    expect(run(scenario)).toEqual({ Answered: 500 })
  }
)

describe("the log's window", () => {
  const mostInLog = Effect.fnUntraced(function* ({ cluster, leader }: World, call: Call) {
    const burst = yield* Effect.forkChild(takeTurns(call, 100, 1))
    let most = 0
    while (burst.pollUnsafe() === undefined) {
      most = Math.max(most, cluster.state(leader).log.lastIndex - cluster.appliedIndex(leader))
      yield* Effect.sleep(1)
    }
    expect(tally(yield* Fiber.join(burst))).toEqual({ Answered: 100 })
    return most
  })

  it("holds many cheap commands, and few of an expensive kind that follows them", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      const cheap: Call = (id) => mill.Store({ id, millis: 0, replyBytes: 0, text: "" })
      yield* takeTurns(cheap, 200, 10)
      expect(yield* mostInLog(world, cheap)).toBe(100)
      expect(yield* mostInLog(world, work(mill, 50))).toBeLessThan(10)
    })
    run(scenario)
  })

  it("holds few timers of an expensive kind, also after cheap ones", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      yield* mill.Schedule({ id: -100, count: 20, millis: 0, replyBytes: 0, command: "Renew" })
      yield* Effect.delay(
        mill.Schedule({ id: -300, count: 100, millis: 50, replyBytes: 0, command: "Work" }),
        500
      )
      return (yield* Effect.delay(timed(work(mill, 0)), 1100)).tookMillis
    })
    expect(run(scenario)).toBeLessThan(1000)
  })

  it("holds few large commands, however cheap their handler is", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      const store = (text: string) => (id: number) => mill.Store({ id, millis: 0, replyBytes: 0, text })
      yield* takeTurns(store(""), 200, 10)
      expect(yield* mostInLog(world, store("x".repeat(200_000)))).toBeLessThan(20)
    })
    run(scenario)
  })
})

describe("patient callers are not refused", () => {
  const patiently = (open: Door, call: (mill: Mill["Service"]) => Call, callers: number, rounds: number) =>
    tally(run((world) => Effect.flatMap(open(world), (mill) => takeTurns(call(mill), callers, rounds))))

  it.each(doors)("256 through %s", (_, open) => {
    expect(patiently(open, work, 256, 4)).toEqual({ Answered: 1024 })
  })

  it.each(Object.entries<Door>(withSession))("256 through %s, with replies of 1 KiB", (_, open) => {
    expect(patiently(open, (mill) => work(mill, 10, 1024), 256, 4)).toEqual({ Answered: 1024 })
  })

  it.each(Object.entries<Door>(withSession))(
    "600 through %s, who wait beyond the request timeout",
    (_, open) => {
      expect(patiently(open, work, 600, 3)).toEqual({ Answered: 1800 })
    }
  )

  it("a single one at a follower, who waits behind others for longer than the request timeout", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower, leader }: World) {
      yield* Effect.forkChild(takeTurns(work(cluster.methods(leader), 50), 150, 1))
      return yield* Effect.delay(timed(work(cluster.methods(follower))), 100)
    })
    const { end, tookMillis } = run(scenario)
    expect([end, tookMillis > 7000]).toEqual(["Answered", true])
  })

  it.each(doors)("50 in the middle of a load spike through %s", (_, open) => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const call = work(yield* open(world), 20)
      yield* Effect.forkChild(arrive(call, { perSecond: 150, seconds: 8, timeoutMillis: 1000 }))
      return tally(yield* Effect.delay(takeTurns(call, 50, 2), 2000))
    })
    expect(run(scenario)).toEqual({ Answered: 100 })
  })

  it("at a follower, in a load spike whose callers wait for longer than the request timeout", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower }: World) {
      const call = work(cluster.methods(follower), 20)
      yield* Effect.forkChild(arrive(call, { perSecond: 150, seconds: 16, timeoutMillis: 4000 }))
      const { results } = yield* Effect.delay(arrive(call, { perSecond: 2, seconds: 5 }), 3000)
      return tally(yield* results)
    })
    expect(run(scenario)).toEqual({ Answered: 10 })
  })

  it("10,000 cheap commands at once", () => {
    expect(patiently(withSession["the leader"], (mill) => work(mill, 0.1), 10_000, 1)).toEqual({
      Answered: 10_000
    })
  })

  it("1,000 cheap commands at once, when the cluster has been idle for 3 s after a load spike", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const mill = yield* cluster.connect(leader)
      yield* Effect.replicateEffect(timed(work(mill, 20), 5000), 500, { concurrency: "unbounded" })
      yield* Effect.sleep(3000)
      return tally(yield* takeTurns(work(mill, 0.1), 1000, 1))
    })
    expect(run(scenario)).toEqual({ Answered: 1000 })
  })

  it("256 beside a few others who give up together near the front", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const call = work(cluster.methods(leader))
      const patient = yield* Effect.forkChild(takeTurns(call, 256, 4))
      yield* Effect.sleep(3000)
      yield* Effect.replicateEffect(timed(call, 2000), 30, { concurrency: "unbounded" })
      return tally(yield* Fiber.join(patient))
    })
    expect(run(scenario)).toEqual({ Answered: 1024 })
  })

  it("256 beside others who give up long before their turn", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const call = work(cluster.methods(leader))
      const patient = yield* Effect.forkChild(takeTurns(call, 256, 3))
      yield* Effect.sleep(1000)
      yield* arrive(call, { perSecond: 200, seconds: 5, timeoutMillis: 200 })
      return tally(yield* Fiber.join(patient))
    })
    expect(run(scenario)).toEqual({ Answered: 768 })
  })
})

it.each(doors)("a waiting command whose caller at %s gives up is never applied", (_, open) => {
  const scenario = Effect.fnUntraced(function* (world: World) {
    const call = work(yield* open(world))
    yield* takeTurns(call, 1, 5)
    const ahead = yield* Effect.forkChild(takeTurns(call, 100, 1))
    yield* Effect.sleep(10)
    const { end, id } = yield* timed(call, 200)
    expect(end).toBe("GaveUp")
    expect(tally(yield* Fiber.join(ahead))).toEqual({ Answered: 100 })
    yield* takeTurns(call, 1, 1)
    expect(world.applied.has(id)).toBe(false)
    expect(world.cluster.local(world.leader).running.waiting()).toMatchObject({ queued: 0, proposals: 0 })
  })
  run(scenario)
})

describe("what keeps the system alive", () => {
  /** A queue of two seconds. */
  const fillQueue = Effect.fnUntraced(function* ({ cluster, leader }: World) {
    const call = work(cluster.methods(leader))
    yield* takeTurns(call, 1, 5)
    const callers = yield* Effect.forkScoped(takeTurns(call, 200, 3))
    yield* Effect.sleep(100)
    return callers
  })

  it("a renewal, a session's keep-alive and a change of members pass the waiting commands", () => {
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
      for (const call of calls) {
        const { end, tookMillis } = yield* timed(call)
        expect([end, tookMillis < 1000]).toEqual(["Answered", true])
      }
    })
    run(scenario)
  })

  it("a flood of renewals leaves half of the time to other commands, and does not delay other kinds of renewals", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, leader }: World) {
      const mill = cluster.methods(leader)
      const { channel } = cluster.hosted(leader)
      const { id: session } = yield* Session.open(channel)
      yield* Effect.forkScoped(takeTurns((id) => mill.Renew({ id, millis: 20, replyBytes: 0 }), 200, 20))
      const others = yield* Effect.delay(takeTurns(work(mill, 2), 500, 1), 1000)
      expect(Math.max(...others.map(({ tookMillis }) => tookMillis))).toBeLessThan(2.5 * 500 * 2)
      const keepAlive = () => Session.send(channel, { _tag: "KeepAlive", session, acknowledgedBelow: 1 })
      expect((yield* timed(keepAlive, 300)).end).toBe("Answered")
    })
    run(scenario)
  })

  it.each(doors)(
    "a renewal through %s is answered soon, also if it is sent right behind other commands",
    (_, open) => {
      const scenario = Effect.fnUntraced(function* (world: World) {
        const mill = yield* open(world)
        yield* takeTurns(work(mill), 1, 5)
        yield* Effect.forkScoped(takeTurns(work(mill), 200, 1))
        const renewal = yield* Effect.forkScoped(
          timed((id) => mill.Renew({ id, millis: 0, replyBytes: 0 }), 300)
        )
        return (yield* Fiber.join(renewal)).end
      })
      expect(run(scenario)).toBe("Answered")
    }
  )

  it("a flood of renewals does not keep the other commands of its session from being sent", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = yield* world.cluster.connect(world.leader)
      yield* Effect.forkScoped(takeTurns((id) => mill.Renew({ id, millis: 2, replyBytes: 0 }), 400, 10))
      return (yield* Effect.delay(timed(work(mill), 3000), 2000)).end
    })
    expect(run(scenario)).toBe("Answered")
  })

  it("a large command waits for no more than its share in a load spike, if the links are fast", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      yield* Effect.forkScoped(arrive(work(mill), { perSecond: 300, seconds: 6, timeoutMillis: 2000 }))
      const store = (id: number) => mill.Store({ id, millis: 1, replyBytes: 0, text: "x".repeat(900_000) })
      const stores = Effect.forEach([-1, -2, -3, -4], store)
      return yield* Effect.delay(Effect.timeoutOption(stores, 1500), 1000)
    })
    expect(run(scenario)._tag).toBe("Some")
  })

  it("timers get half of the time in a load spike", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const mill = world.cluster.methods(world.leader)
      yield* Effect.forkScoped(arrive(work(mill), { perSecond: 300, seconds: 6, timeoutMillis: 2000 }))
      yield* Effect.delay(
        mill.Schedule({ id: -100, count: 50, millis: 10, replyBytes: 0, command: "Work" }),
        500
      )
      yield* Effect.sleep(1000 + 2 * 50 * 10 + 300)
      return Array.from(world.applied).filter((id) => id < 0).length
    })
    expect(run(scenario)).toBe(50)
  })

  it("the commands that wait at a leader which transfers leadership are served by the next one", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const callers = yield* fillQueue(world)
      yield* world.cluster.node(world.leader).transferLeadership({ to: world.follower })
      const results = yield* Fiber.join(callers)
      expect(results.filter(({ hadNoEffect }) => hadNoEffect)).toEqual([])
      expect(tally(results).Answered).toBeGreaterThan(580)
    })
    run(scenario)
  })
})

describe("the queue of a process", () => {
  it("keeps a burst away from the leader, and lets a renewal pass", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower, leader }: World) {
      const mill = yield* cluster.connect(follower)
      const burst = yield* Effect.forkChild(takeTurns(work(mill), 1000, 1))
      yield* Effect.sleep(3000)
      const { proposals, queued } = cluster.local(leader).running.waiting()
      expect(proposals + queued).toBeLessThan(110)
      const renewal = yield* timed((id) => mill.Renew({ id, millis: 0, replyBytes: 0 }))
      expect([renewal.end, renewal.tookMillis < 500]).toEqual(["Answered", true])
      expect(tally(yield* Fiber.join(burst))).toEqual({ Answered: 1000 })
    })
    run(scenario)
  })

  it("reports a missing leader as such, also to the commands that were never sent", () => {
    const scenario = Effect.fnUntraced(function* ({ cluster, follower }: World) {
      const call = work(yield* cluster.connect(follower))
      yield* timed(call)
      for (const nodeId of cluster.nodeIds) if (nodeId !== follower) yield* cluster.kill(nodeId)
      yield* Effect.sleep(2000)
      const results = yield* takeTurns(call, 500, 1)
      expect(tally(results)).toEqual({ NoLeader: 500 })
      // The first and the last attempt may each take a request timeout longer than the session allows.
      expect(Math.max(...results.map(({ tookMillis }) => tookMillis))).toBeLessThanOrEqual(36_000)
    })
    run(scenario)
  })
})
