/** Slow live queries on one node. A query takes virtual time, during which nothing else runs. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Caller from "../../../src/Caller.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as Answers from "../../../src/internal/machines/live/Answers.ts"
import * as TimeBudget from "../../../src/internal/machines/live/TimeBudget.ts"
import type { OpenOptions, Transition } from "../../../src/internal/machines/model/QuerySet.ts"

/**
 * What a query costs, and what its `allow` rule does. Queries with the same `id` and costs share their runs.
 */
interface Query {
  readonly id: number
  readonly millis: number
  readonly ruleMillis?: number
}

type Via = "at" | "remote"

const start = Effect.fnUntraced(function* (via: Via, time: { nowMillis: number }) {
  const work = { spentMillis: 0, runs: 0, pauseMillis: 0 }
  const spend = (millis: number): void => {
    time.nowMillis += millis
    work.spentMillis += millis
  }
  const payload = { id: Schema.Int, millis: Schema.Finite, ruleMillis: Schema.optionalKey(Schema.Finite) }
  const makeQuery = () => ({
    payload,
    success: Schema.Int,
    allow: ({ isBanned }: { readonly isBanned: boolean }, { ruleMillis = 0 }: Query) => {
      spend(ruleMillis)
      return !isBanned
    },
    read: ({ count }: { readonly count: number }, { millis }: Query) => {
      work.runs++
      spend(millis > 0 ? millis : work.pauseMillis)
      if (millis === 0) work.pauseMillis = 0
      return count
    }
  })
  class Counter extends StateMachine.Service<Counter>()("test/Counter", {
    state: Schema.Struct({ count: Schema.Int, isBanned: Schema.Boolean }),
    initial: { count: 0, isBanned: false },
    commands: {
      Add: { apply: (state) => ({ state: { ...state, count: state.count + 1 } }) },
      Ban: { apply: (state) => ({ state: { ...state, isBanned: true } }) }
    },
    queries: { Get: makeQuery() }
  }) {}
  const { machine } = Counter.internals
  const cluster = yield* TestCluster.make(Counter, { size: 1, seed: "1" })
  const nodeId = yield* cluster.awaitLeader()
  const { Add, Ban } = cluster.at(nodeId)
  const { changes } = (via === "remote" ? cluster.remote(Counter, nodeId) : cluster.at(nodeId)).Get
  const login = { user: "ann" }

  /** Opens a query set. Each of its `states` has the results of all queries. */
  const openPage = Effect.fnUntraced(function* (...queries: ReadonlyArray<Query>) {
    const shown: Array<unknown> = []
    const states: Array<ReadonlyArray<unknown>> = []
    let change: Parameters<OpenOptions["onOpen"]>[0]
    const onOpen: OpenOptions["onOpen"] = (opened) => {
      change = opened
      for (const [id, query] of queries.entries())
        change({ _tag: "Add", id, query: machine.query.encode({ _tag: "Get", ...query }) })
    }
    const slowness: Array<boolean> = []
    const show = ({ isSlow, results }: Transition) => {
      slowness.push(isSlow)
      for (const [id, result] of results)
        shown[id] =
          result instanceof Uint8Array ? machine.decodeAnswer("Get", result).value : result.reason._tag
      states.push([...shown])
    }
    const transitions = Answers.followSet(Answers.sourceOf(changes as never)!.channel, { after: 0, onOpen })
    const fiber = yield* Effect.forkScoped(
      Effect.provideService(
        Stream.runForEach(transitions, (each) => Effect.sync(() => show(each))),
        Caller.Current,
        Caller.web(login.user)
      )
    )
    return { fiber, shown, slowness, states, remove: (id: number) => change({ _tag: "Remove", id }) }
  })

  /**
   * Repeats `step` with pauses of 10 ms. Returns the share of that time that queries and rules have taken.
   */
  const repeatFor = Effect.fnUntraced(function* (
    millis: number,
    step: Effect.Effect<unknown, unknown, Scope.Scope>
  ) {
    const [beganMillis, spentBeforeMillis] = [time.nowMillis, work.spentMillis]
    while (time.nowMillis < beganMillis + millis) yield* Effect.andThen(step, Effect.sleep(10))
    return (work.spentMillis - spentBeforeMillis) / (time.nowMillis - beganMillis)
  })
  const writeFor = (millis: number) => repeatFor(millis, Add())

  /** Ten pages whose searches are known to be slow, and have all just been outdated. */
  const openSearches = Effect.gen(function* () {
    const pages = yield* Effect.forEach([1, 2, 3, 4, 5, 6, 7, 8, 9, 10], (id) =>
      openPage({ id, millis: 100 })
    )
    yield* writeFor(5000)
    for (const { states } of pages) states.length = 0
    return pages
  })

  return { Add, Ban, changes, login, openPage, openSearches, repeatFor, work, writeFor }
})

type Started = Effect.Success<ReturnType<typeof start>>

type Body = (node: Started) => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>

const simulate = (via: Via, body: Body) => () => {
  const program = Effect.gen(function* () {
    // The execution exists only after its first step.
    yield* Effect.yieldNow
    const node = yield* start(via, execution)
    yield* Effect.gen(() => body(node))
  })
  const execution: VirtualRuntime.Execution<void, unknown> = VirtualRuntime.start(
    program.pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Error")),
    { seed: "1" }
  )
  while (execution.exit === undefined && execution.step());
  Effect.runSync(execution.exit!)
}

describe.each(["at", "remote"] as const)("through cluster.%s", (via) => {
  it(
    "one caller's slow queries do not make another caller's new query wait, and only their own states say that they are slow",
    simulate(via, function* (node) {
      const [search] = yield* node.openSearches
      for (let id = 20; id < 30; id++) yield* node.openPage({ id, millis: 100 })
      yield* Effect.sleep(500)
      node.login.user = "bob"
      const { shown, slowness } = yield* node.openPage({ id: 0, millis: 4 })
      yield* Effect.sleep(120)
      assert.lengthOf(shown, 1)
      assert.deepEqual([slowness, search!.slowness.at(-1)], [[false], true])
    })
  )

  it(
    "ten searches take turns in a quarter of the time, and a cheap page sees every write",
    simulate(via, function* (node) {
      const searches = yield* node.openSearches
      const cheap = yield* node.openPage({ id: 0, millis: 0 })
      yield* node.writeFor(1000)
      for (const { states } of [cheap, ...searches]) states.length = 0
      assert.closeTo(yield* node.writeFor(20_000), 0.25, 0.01)
      for (const { states } of searches) assert.closeTo(states.length, 5, 1)
      const counts = cheap.states.flat() as Array<number>
      assert.isAbove(counts.length, 1000)
      assert.equal(counts.at(-1)! - counts[0]! + 1, counts.length)
    })
  )

  it(
    "slow rules and single live queries have the same budget as pages",
    simulate(via, function* (node) {
      const page = yield* node.openPage({ id: 0, millis: 0, ruleMillis: 50 })
      const answers: Array<number> = []
      const record = (count: number) => Effect.sync(() => answers.push(count))
      yield* Effect.forkScoped(Stream.runForEach(node.changes({ id: 1, millis: 50 }), record))
      yield* node.writeFor(1000)
      assert.closeTo(yield* node.writeFor(10_000), 0.25, 0.01)
      for (const { length } of [page.states, answers]) assert.closeTo(length, 28, 3)
    })
  )

  it(
    "a search box that makes a new query at each keystroke stays within the budget",
    simulate(via, function* (node) {
      let [id, page] = [0, yield* node.openPage()]
      const type = Effect.gen(function* () {
        yield* Fiber.interrupt(page.fiber)
        page = yield* node.openPage({ id: ++id, millis: 100 })
      })
      assert.isBelow(yield* node.repeatFor(10_000, type), 0.27)
      yield* Effect.sleep(500)
      assert.deepEqual(page.states, [[0]])
    })
  )

  it(
    "a page with several slow queries and many cheap ones gets whole states under constant writes",
    simulate(via, function* (node) {
      yield* node.openSearches
      const page = yield* node.openPage(
        ...[30, 30, 30, 2, 2, 2, 2].map((millis, at) => ({ id: 100 + at, millis }))
      )
      yield* node.writeFor(20_000)
      assert.isAbove(page.states.length, 4)
      for (const state of page.states) assert.deepEqual(state, Array(7).fill(Number(state[0])))
    })
  )

  it(
    "a page that is too slow for one slot fails only while writes keep coming",
    simulate(via, function* (node) {
      const page = yield* node.openPage(...[60, 61, 62, 63, 64, 65].map((millis) => ({ id: 0, millis })))
      yield* Effect.sleep(3000)
      assert.deepEqual(page.shown, [0, 0, 0, 0, 0, 0])
      yield* node.writeFor(5000)
      // Which error they get depends on the real CPU time.
      assert.deepEqual(page.shown.map(Number.isInteger), [true, true, false, false, false, false])
    })
  )

  it(
    "pages that share a slow query all get a state from each of its runs",
    simulate(via, function* (node) {
      const pages = yield* Effect.replicateEffect(node.openPage({ id: 0, millis: 100 }), 20)
      yield* node.writeFor(4000)
      for (const { states } of pages) assert.isAtLeast(states.length, node.work.runs - 2)
    })
  )

  it(
    "a query that is only a little slow does not wait for all searches",
    simulate(via, function* (node) {
      const page = yield* node.openPage({ id: 0, millis: 10 })
      yield* node.openSearches
      page.states.length = 0
      yield* node.writeFor(20_000)
      assert.isAbove(page.states.length, 25)
    })
  )

  it(
    "one pause in a cheap query does not make its page wait",
    simulate(via, function* (node) {
      const page = yield* node.openPage({ id: 0, millis: 0 })
      yield* node.openSearches
      node.work.pauseMillis = 200
      page.states.length = 0
      yield* node.writeFor(2000)
      const counts = page.states.flat() as Array<number>
      // It skips only the states of the short rest that follows any slow read.
      assert.isAtMost(counts.at(-1)! - counts[0]! + 1 - counts.length, 5)
    })
  )

  it(
    "searches have only their budget when writes are rare",
    simulate(via, function* (node) {
      yield* Effect.forEach([1, 2, 3], (id) =>
        Effect.andThen(node.openPage({ id, millis: 100 }), Effect.sleep(60_000))
      )
      yield* Effect.andThen(node.Add(), Effect.sleep(60_000))
      node.work.runs = 0
      yield* Effect.andThen(node.Add(), Effect.sleep(350))
      assert.equal(node.work.runs, 1)
    })
  )

  it(
    "a ban reaches the pages that wait for a slot at once",
    simulate(via, function* (node) {
      const searches = yield* node.openSearches
      yield* node.Ban()
      yield* Effect.sleep(5)
      for (const { shown } of searches) assert.deepEqual(shown, ["AccessDenied"])
    })
  )

  it(
    "a page that closes its search no longer waits",
    simulate(via, function* (node) {
      const page = yield* node.openPage({ id: 0, millis: 0 }, { id: 0, millis: 100 })
      yield* node.openSearches
      page.remove(1)
      page.states.length = 0
      yield* node.writeFor(500)
      assert.isAbove(page.states.length, 20)
    })
  )
})

it.effect("after hundreds of slow runs outside of any slot, the next slot comes within four seconds", () =>
  Effect.gen(function* () {
    const clock = yield* Clock.Clock
    const nowMillis = () => clock.currentTimeMillisUnsafe()
    const budget = TimeBudget.make(nowMillis, Effect.runForkWith(yield* Effect.context()), (_, step) =>
      step()
    )
    const cost = new TimeBudget.Cost()
    for (let run = 0; run < 300; run++) {
      const beganMillis = nowMillis()
      yield* TestClock.adjust(20)
      budget.recordRun(cost, beganMillis)
    }
    const next = () => (budget.isInSlot() ? "answer" : new TimeBudget.NeedsSlot(cost))
    const paced = budget.pace({ next, close: constVoid }, constVoid)
    assert.isUndefined(paced.next())
    yield* TestClock.adjust("4 seconds")
    assert.equal(paced.next(), "answer")
  })
)
