/**
 * Tests the _budget_ that limits all slow live queries of a node to a quarter of its time (`TimeBudget.ts`).
 *
 * A query or `allow` rule is _slow_ if its last run took longer than 5 ms, except that a single long run is
 * forgiven. It then runs only in a _slot_, which is one subscriber's turn. Each slow run is followed by a
 * _rest_ three times as long, in which no slot begins.
 *
 * A _page_ is a query set: the live queries of one web page, whose results all come from the same state. A
 * _search_ is a query that takes 100 ms, or a page with only that query.
 *
 * The tests run one real node on virtual time. A query moves the clock forward by the cost in its payload, so
 * nothing else runs during that time, as if it had blocked the event loop.
 */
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

/** The payload of the query `Get`. Queries with equal payloads share their runs. */
interface Query {
  /** Keeps queries with the same costs apart. */
  readonly id: number
  /** How long the query's handler takes. */
  readonly millis: number
  /** How long its `allow` rule takes. Default: 0. */
  readonly ruleMillis?: number
}

/** Whether the subscribers are in the node's process (`cluster.at`), or remote clients (`cluster.remote`). */
type Via = "at" | "remote"

const searchMillis = 100

/** A query that takes no time. */
const cheapQuery: Query = { id: 0, millis: 0 }

/** The share of a node's time that slow queries may take. */
const budgetShare = 0.25

/**
 * Defines a counter whose query `Get` moves the virtual clock `time` forward, and records that in `work`.
 * After the command `Ban`, the query's `allow` rule denies every caller.
 */
const defineCounter = (time: { nowMillis: number }) => {
  const work = {
    /** The time that all queries and rules have taken. */
    spentMillis: 0,
    /** How often a query's handler has run. */
    runs: 0,
    /** The next run of a query without a cost takes this long instead, as if the garbage collector ran. */
    nextPauseMillis: 0
  }
  const spend = (millis: number): void => {
    time.nowMillis += millis
    work.spentMillis += millis
  }
  const payload = { id: Schema.Int, millis: Schema.Finite, ruleMillis: Schema.optionalKey(Schema.Finite) }
  const Get = {
    payload,
    success: Schema.Int,
    allow: ({ isBanned }: { readonly isBanned: boolean }, { ruleMillis = 0 }: Query) => {
      spend(ruleMillis)
      return !isBanned
    },
    read: ({ count }: { readonly count: number }, { millis }: Query) => {
      work.runs++
      if (millis > 0) {
        spend(millis)
      } else {
        spend(work.nextPauseMillis)
        work.nextPauseMillis = 0
      }
      return count
    }
  }
  class Counter extends StateMachine.Service<Counter>()("test/Counter", {
    state: Schema.Struct({ count: Schema.Int, isBanned: Schema.Boolean }),
    initial: { count: 0, isBanned: false },
    commands: {
      Add: { apply: (state) => ({ state: { ...state, count: state.count + 1 } }) },
      Ban: { apply: (state) => ({ state: { ...state, isBanned: true } }) }
    },
    queries: { Get }
  }) {}
  return { Counter, work }
}

/** Starts the node. `time` is the virtual clock, which the queries move forward. */
const start = Effect.fnUntraced(function* (via: Via, time: { nowMillis: number }) {
  const { Counter, work } = defineCounter(time)
  const { machine } = Counter.internals
  const cluster = yield* TestCluster.make(Counter, { size: 1, seed: "1" })
  const nodeId = yield* cluster.awaitLeader()
  const { Add, Ban } = cluster.at(nodeId)
  const { changes } = (via === "remote" ? cluster.remote(Counter, nodeId) : cluster.at(nodeId)).Get

  /** Opens a page for a web user, and records what it receives. */
  const openPageAs = Effect.fnUntraced(function* (user: string, queries: ReadonlyArray<Query>) {
    /** The latest result of each query: the count, or the tag of its failure. */
    const shown: Array<unknown> = []
    /** A copy of `shown` after each update of the page. */
    const states: Array<ReadonlyArray<unknown>> = []
    /** For each update, whether the node has said that the page had to wait for a slot. */
    const slowFlags: Array<boolean> = []
    let sendChange: Parameters<OpenOptions["onOpen"]>[0]
    const onOpen: OpenOptions["onOpen"] = (send) => {
      sendChange = send
      for (const [id, query] of queries.entries())
        sendChange({ _tag: "Add", id, query: machine.query.encode({ _tag: "Get", ...query }) })
    }
    const show = ({ isSlow, results }: Transition) => {
      slowFlags.push(isSlow)
      for (const [id, result] of results)
        shown[id] =
          result instanceof Uint8Array ? machine.decodeAnswer("Get", result).value : result.reason._tag
      states.push([...shown])
    }
    // As a web server does, open the set on the channel behind the query's `changes`.
    const transitions = Answers.followSet(Answers.sourceOf(changes as never)!.channel, { after: 0, onOpen })
    const fiber = yield* Effect.forkScoped(
      Effect.provideService(
        Stream.runForEach(transitions, (each) => Effect.sync(() => show(each))),
        Caller.Current,
        Caller.web(user)
      )
    )
    /** Removes the query at this position of `queries`. */
    const removeQuery = (position: number) => sendChange({ _tag: "Remove", id: position })
    /** Empties `states`, to begin a measurement. */
    const forgetStates = (): void => {
      states.length = 0
    }
    return { fiber, forgetStates, shown, slowFlags, states, removeQuery }
  })
  const openPage = (...queries: ReadonlyArray<Query>) => openPageAs("ann", queries)

  /**
   * Repeats `step` for `millis`, with pauses of 10 ms. Returns the share of that time that queries and rules
   * have taken.
   */
  const repeatFor = Effect.fnUntraced(function* (
    millis: number,
    step: Effect.Effect<unknown, unknown, Scope.Scope>
  ) {
    const beganMillis = time.nowMillis
    const spentBeforeMillis = work.spentMillis
    while (time.nowMillis < beganMillis + millis) yield* Effect.andThen(step, Effect.sleep(10))
    return (work.spentMillis - spentBeforeMillis) / (time.nowMillis - beganMillis)
  })
  /** Keeps adding 1 to the count, which outdates every query each time. */
  const writeFor = (millis: number) => repeatFor(millis, Add())

  /**
   * Opens ten searches, and writes until the node knows that they are slow. They are left waiting for slots.
   */
  const openSearches = Effect.gen(function* () {
    const pages = yield* Effect.forEach([1, 2, 3, 4, 5, 6, 7, 8, 9, 10], (id) =>
      openPage({ id, millis: searchMillis })
    )
    yield* writeFor(5000)
    for (const page of pages) page.forgetStates()
    return pages
  })

  return { Add, Ban, changes, openPage, openPageAs, openSearches, repeatFor, work, writeFor }
})

type Started = Effect.Success<ReturnType<typeof start>>

type Body = (node: Started) => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>

/**
 * Makes a test function that starts the node and runs `body`. It uses `VirtualRuntime`, whose clock a query's
 * handler can move synchronously.
 */
const simulate = (via: Via, body: Body) => () => {
  const program = Effect.gen(function* () {
    // `execution` is assigned only when `VirtualRuntime.start` has returned, so wait for that.
    yield* Effect.yieldNow
    const node = yield* start(via, execution)
    yield* Effect.gen(() => body(node))
  })
  const execution: VirtualRuntime.Execution<void, unknown> = VirtualRuntime.start(
    program.pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Error")),
    { seed: "1" }
  )
  let canContinue = true
  while (execution.exit === undefined && canContinue) canContinue = execution.step()
  // This throws if an assertion in `body` has failed.
  Effect.runSync(execution.exit!)
}

/** How many counts between the first and the last of its states a page with one query has not shown. */
const countSkipped = (states: ReadonlyArray<ReadonlyArray<unknown>>): number => {
  const counts = states.flat() as Array<number>
  const countsInRange = counts.at(-1)! - counts[0]! + 1
  return countsInRange - counts.length
}

describe.each(["at", "remote"] as const)("through cluster.%s", (via) => {
  describe("the budget", () => {
    it(
      "ten searches take turns in a quarter of the time, and a cheap page sees every write",
      simulate(via, function* (node) {
        const searches = yield* node.openSearches
        const cheap = yield* node.openPage(cheapQuery)
        yield* node.writeFor(1000)
        for (const page of [cheap, ...searches]) page.forgetStates()

        const usedShare = yield* node.writeFor(20_000)
        assert.closeTo(usedShare, budgetShare, 0.01)
        // A quarter of 20 seconds is enough for 50 runs, which is 5 for each search.
        for (const { states } of searches) assert.closeTo(states.length, 5, 1)
        // There is a write about every 10 ms, except while a search runs.
        assert.isAbove(cheap.states.length, 1000)
        assert.equal(countSkipped(cheap.states), 0)
      })
    )

    it(
      "a slow allow rule and a slow live query outside of any page share the budget equally",
      simulate(via, function* (node) {
        const page = yield* node.openPage({ id: 0, millis: 0, ruleMillis: 50 })
        const answers: Array<number> = []
        const record = (count: number) => Effect.sync(() => answers.push(count))
        yield* Effect.forkScoped(Stream.runForEach(node.changes({ id: 1, millis: 50 }), record))
        yield* node.writeFor(1000)
        const usedShare = yield* node.writeFor(10_000)
        assert.closeTo(usedShare, budgetShare, 0.01)
        // A quarter of all 11 seconds is enough for 55 runs of 50 ms, or about 28 for each subscriber.
        for (const { length } of [page.states, answers]) assert.closeTo(length, 28, 3)
      })
    )

    it(
      "a search box that makes a new query at each keystroke stays within the budget",
      simulate(via, function* (node) {
        let id = 0
        let page = yield* node.openPage()
        const typeKey = Effect.gen(function* () {
          yield* Fiber.interrupt(page.fiber)
          id += 1
          page = yield* node.openPage({ id, millis: searchMillis })
        })
        const usedShare = yield* node.repeatFor(10_000, typeKey)
        assert.isBelow(usedShare, budgetShare + 0.02)

        // The last search gets its answer, the count 0.
        yield* Effect.sleep(500)
        assert.deepEqual(page.states, [[0]])
      })
    )

    it(
      "searches take turns even if writes are a minute apart",
      simulate(via, function* (node) {
        for (const id of [1, 2, 3]) {
          yield* node.openPage({ id, millis: searchMillis })
          yield* Effect.sleep("1 minute")
        }
        // This write causes the second long run of each search, after which it counts as slow.
        yield* node.Add()
        yield* Effect.sleep("1 minute")

        // A run and its rest take 400 ms, so only one search has run after 350 ms.
        node.work.runs = 0
        yield* node.Add()
        yield* Effect.sleep(350)
        assert.equal(node.work.runs, 1)
      })
    )
  })

  describe("a page with slow queries", () => {
    it(
      "a page with several slow queries and many cheap ones gets whole states under constant writes",
      simulate(via, function* (node) {
        yield* node.openSearches
        const costsMillis = [30, 30, 30, 2, 2, 2, 2]
        const page = yield* node.openPage(
          ...costsMillis.map((millis, position) => ({ id: 100 + position, millis }))
        )
        yield* node.writeFor(20_000)
        // The page takes about as long as a search, so it gets about 5 turns, as each of them does.
        assert.isAbove(page.states.length, 4)
        // In a whole state, all queries show the same count.
        for (const state of page.states)
          assert.deepEqual(state, Array(costsMillis.length).fill(Number(state[0])))
      })
    )

    it(
      "a page that is too slow for one slot is answered without writes, but loses queries under constant writes",
      simulate(via, function* (node) {
        const costsMillis = [60, 61, 62, 63, 64, 65]
        const page = yield* node.openPage(...costsMillis.map((millis) => ({ id: 0, millis })))
        yield* Effect.sleep(3000)
        assert.deepEqual(page.shown, [0, 0, 0, 0, 0, 0])

        yield* node.writeFor(5000)
        // A slot has time for only two of the queries. The others fail, with an error that depends on the
        // real CPU time.
        assert.deepEqual(page.shown.map(Number.isInteger), [true, true, false, false, false, false])
      })
    )

    it(
      "pages that share a slow query all get a state from each of its runs",
      simulate(via, function* (node) {
        const pages = yield* Effect.replicateEffect(node.openPage({ id: 0, millis: searchMillis }), 20)
        yield* node.writeFor(4000)
        // If each page needed a slot of its own, it would miss most runs, and not just two.
        for (const { states } of pages) assert.isAtLeast(states.length, node.work.runs - 2)
      })
    )
  })

  describe("what need not wait behind searches", () => {
    it(
      "another caller's new, cheap query does not wait behind searches, and only the searches are flagged as slow",
      simulate(via, function* (node) {
        // Ann has ten searches that are known to be slow, and opens ten more.
        const [search] = yield* node.openSearches
        for (let id = 20; id < 30; id++) yield* node.openPage({ id, millis: searchMillis })
        yield* Effect.sleep(500)

        // Bob's query has to wait for at most the one search that is running.
        const bobsPage = yield* node.openPageAs("bob", [{ id: 0, millis: 4 }])
        yield* Effect.sleep(searchMillis + 20)
        assert.lengthOf(bobsPage.shown, 1)
        assert.deepEqual(bobsPage.slowFlags, [false])
        assert.isTrue(search!.slowFlags.at(-1))
      })
    )

    it(
      "a query that is only a little slow does not wait for all searches",
      simulate(via, function* (node) {
        const page = yield* node.openPage({ id: 0, millis: 10 })
        yield* node.openSearches
        page.forgetStates()
        yield* node.writeFor(20_000)
        // If it simply took turns with the searches, it would get about 5 states, as each of them does.
        assert.isAbove(page.states.length, 25)
      })
    )

    it(
      "a cheap query that is paused once does not make its page wait for a slot",
      simulate(via, function* (node) {
        const page = yield* node.openPage(cheapQuery)
        yield* node.openSearches
        node.work.nextPauseMillis = 200
        page.forgetStates()
        yield* node.writeFor(2000)
        // The page skips only the few writes right after the pause, when the node briefly holds back all
        // reads.
        assert.isAtMost(countSkipped(page.states), 5)
      })
    )

    it(
      "pages that wait for a slot learn at once that their caller is now denied",
      simulate(via, function* (node) {
        const searches = yield* node.openSearches
        yield* node.Ban()
        yield* Effect.sleep(5)
        for (const { shown } of searches) assert.deepEqual(shown, ["AccessDenied"])
      })
    )

    it(
      "a page that removes its search no longer waits for slots",
      simulate(via, function* (node) {
        const page = yield* node.openPage(cheapQuery, { id: 0, millis: searchMillis })
        yield* node.openSearches
        const positionOfSearch = 1
        page.removeQuery(positionOfSearch)
        page.forgetStates()
        yield* node.writeFor(500)
        // In 500 ms there are at most two slots, but dozens of writes.
        assert.isAbove(page.states.length, 20)
      })
    )
  })
})

it.effect("after hundreds of slow runs outside of any slot, the next slot comes within four seconds", () =>
  Effect.gen(function* () {
    const clock = yield* Clock.Clock
    const nowMillis = () => clock.currentTimeMillisUnsafe()
    const runFork = Effect.runForkWith(yield* Effect.context())
    const budget = TimeBudget.make(nowMillis, runFork, (_name, step) => step())

    // Without a limit, the rests for these 6 seconds of work would add up to 18 seconds.
    const cost = new TimeBudget.Cost()
    for (let run = 0; run < 300; run++) {
      const beganMillis = nowMillis()
      yield* TestClock.adjust(20)
      budget.recordRun(cost, beganMillis)
    }

    // A subscription that has its answer only in a slot.
    const next = () => (budget.isInSlot() ? "answer" : new TimeBudget.NeedsSlot(cost))
    const paced = budget.pace({ next, close: constVoid }, constVoid)
    assert.isUndefined(paced.next())
    yield* TestClock.adjust("4 seconds")
    assert.equal(paced.next(), "answer")
  })
)
