/**
 * Tests the _budget_ that limits all slow live queries of a node to a quarter of its time (`TimeBudget.ts`).
 *
 * A query or `allow` rule is _slow_ if its last run took longer than 5 ms, except that a single long run is
 * forgiven. It then runs only in a _slot_, which is one subscriber's turn. In a slot, the subscriber may
 * begin queries for 100 ms, a fifth of the default election timeout. Each slow run is followed by a _rest_
 * three times as long, in which no slot begins.
 *
 * A _page_ is a query set: the live queries of one web page, whose results all come from the same state.
 * `openPage` opens one for the user Ann, and records each state that it shows. A _search_ is a query that
 * takes 100 ms, or a page with only that query.
 *
 * `simulate` runs a counter on one real node. Its query returns the count, and blocks the node for the
 * `millis` in its payload. `writeFor` keeps adding 1 to the count, with pauses of 10 ms, and returns the
 * share of that time that queries and rules have taken.
 *
 * All durations are virtual. The one real measurement is the thread's CPU time, from which the node chooses
 * the error for a page that has run out of time (see `outOfTimeErrors`).
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as TimeBudget from "../../../src/internal/machines/live/TimeBudget.ts"
import { openPage, type Page } from "../../support/CounterPage.ts"
import {
  type Query,
  repeatFor,
  simulate,
  stepIntervalMillis,
  type TimedCounter,
  writeFor
} from "../../support/TimedCounter.ts"

const searchMillis = 100

/** A query that takes no time. */
const cheapQuery: Query = { id: 0, millis: 0 }

/** The share of a node's time that slow queries may take. */
const budgetShare = 0.25

/**
 * The errors for a query that does not fit into its page's slot. The node blames the query
 * (`QueryTooExpensive`) if the thread had the CPU for a good part of the slot, and otherwise a busy host
 * (`Overloaded`). That compares real CPU time with virtual time here, so either may come. The same queries
 * fail in both cases.
 */
const outOfTimeErrors = ["QueryTooExpensive", "Overloaded"]

/**
 * Opens ten searches, and writes until the node knows that they are slow. They are left waiting for slots.
 */
const openTenSearches = Effect.fnUntraced(function* (counter: TimedCounter) {
  const pages = yield* Effect.forEach([1, 2, 3, 4, 5, 6, 7, 8, 9, 10], (id) =>
    openPage(counter, [{ id, millis: searchMillis }])
  )
  yield* writeFor(counter, 5000)
  for (const page of pages) page.forgetStates()
  return pages
})

/** How many counts between the first and the last of its states a page with one query has not shown. */
const countSkipped = ({ states }: Page): number => {
  const counts = states.flat().map(Number)
  const countsInRange = counts.at(-1)! - counts[0]! + 1
  return countsInRange - counts.length
}

describe.each(["at", "remote"] as const)("through cluster.%s", (via) => {
  describe("the budget", () => {
    it(
      "ten searches take turns in a quarter of the time, and a cheap page sees every write",
      simulate(via, function* (counter) {
        const searches = yield* openTenSearches(counter)
        const cheap = yield* openPage(counter, [cheapQuery])
        yield* writeFor(counter, 1000)
        for (const page of [cheap, ...searches]) page.forgetStates()

        const usedShare = yield* writeFor(counter, 20_000)
        assert.closeTo(usedShare, budgetShare, 0.01)
        // A quarter of 20 seconds is enough for 50 runs, which is 5 for each search.
        for (const { states } of searches) assert.closeTo(states.length, 5, 1)
        // The other 15 seconds have room for 1,500 writes, one every 10 ms. Two thirds of them must happen.
        assert.isAbove(cheap.states.length, 1000)
        assert.equal(countSkipped(cheap), 0)
      })
    )

    it(
      "a slow allow rule and a slow live query outside of any page share the budget equally",
      simulate(via, function* (counter) {
        const page = yield* openPage(counter, [{ id: 0, millis: 0, ruleMillis: 50 }])
        const answers: Array<number> = []
        const record = (count: number) => Effect.sync(() => answers.push(count))
        yield* Effect.forkScoped(Stream.runForEach(counter.changes({ id: 1, millis: 50 }), record))
        yield* writeFor(counter, 1000)
        const usedShare = yield* writeFor(counter, 10_000)
        assert.closeTo(usedShare, budgetShare, 0.01)
        // A quarter of all 11 seconds is enough for 55 runs of 50 ms, or about 28 for each subscriber.
        for (const { length } of [page.states, answers]) assert.closeTo(length, 28, 3)
      })
    )

    it(
      "a search box that makes a new query at each keystroke stays within the budget",
      simulate(via, function* (counter) {
        let id = 0
        let page = yield* openPage(counter, [])
        const typeKey = Effect.gen(function* () {
          yield* Fiber.interrupt(page.fiber)
          id += 1
          page = yield* openPage(counter, [{ id, millis: searchMillis }])
        })
        const usedShare = yield* repeatFor(counter, 10_000, typeKey)
        assert.isBelow(usedShare, budgetShare + 0.02)

        // The last search gets its answer, the count 0.
        yield* Effect.sleep(500)
        assert.deepEqual(page.states, [[0]])
      })
    )

    it(
      "searches take turns even if writes are a minute apart",
      simulate(via, function* (counter) {
        for (const id of [1, 2, 3]) {
          yield* openPage(counter, [{ id, millis: searchMillis }])
          yield* Effect.sleep("1 minute")
        }
        // This write causes the second long run of each search, after which it counts as slow.
        yield* counter.Add()
        yield* Effect.sleep("1 minute")

        // A run and its rest take 400 ms, so only one search has run after 350 ms.
        counter.work.runs = 0
        yield* counter.Add()
        yield* Effect.sleep(350)
        assert.equal(counter.work.runs, 1)
      })
    )
  })

  describe("a page with slow queries", () => {
    it(
      "a page with several slow queries and many cheap ones gets whole states under constant writes",
      simulate(via, function* (counter) {
        yield* openTenSearches(counter)
        const costsMillis = [30, 30, 30, 2, 2, 2, 2]
        // The ids differ from each other and from those of the searches, so no runs are shared.
        const queries = costsMillis.map((millis, at) => ({ id: 100 + at, millis }))
        const page = yield* openPage(counter, queries)
        yield* writeFor(counter, 20_000)
        // The page takes about as long as a search, so it gets about 5 turns, as each of them does.
        assert.isAbove(page.states.length, 4)
        // In a whole state, all queries show the same count.
        for (const state of page.states)
          assert.deepEqual(state, Array(costsMillis.length).fill(Number(state[0])))
      })
    )

    it(
      "a page that is too slow for one slot is answered without writes, but loses queries under constant writes",
      simulate(via, function* (counter) {
        const costsMillis = [60, 61, 62, 63, 64, 65]
        const page = yield* openPage(
          counter,
          costsMillis.map((millis) => ({ id: 0, millis }))
        )
        yield* Effect.sleep(3000)
        assert.deepEqual(page.shown, [0, 0, 0, 0, 0, 0])

        yield* writeFor(counter, 5000)
        // The cheapest queries run first. Two of them take 60 + 61 ms, so the slot's 100 ms are over before
        // the third can begin. Writes outdate those two before the next slot, so the node gives up on the
        // others.
        assert.deepEqual(page.shown.map(Number.isInteger), [true, true, false, false, false, false])
        for (const failure of page.shown.slice(2)) assert.oneOf(failure, outOfTimeErrors)
      })
    )

    it(
      "pages that share a slow query all get a state from each of its runs, except perhaps the first two",
      simulate(via, function* (counter) {
        const pages = yield* Effect.replicateEffect(openPage(counter, [{ id: 0, millis: searchMillis }]), 20)
        yield* writeFor(counter, 4000)
        // The first run is forgiven, and the second makes the query slow. Those two are outside of any slot,
        // so a write may outdate them before a page has taken the result. Each later run must serve all
        // pages.
        const runsOutsideSlots = 2
        const runsInSlots = counter.work.runs - runsOutsideSlots
        for (const { states } of pages) assert.isAtLeast(states.length, runsInSlots)
      })
    )
  })

  describe("what need not wait behind searches", () => {
    it(
      "another caller's new, cheap query does not wait behind searches, and only the searches are flagged as slow",
      simulate(via, function* (counter) {
        // Ann has ten searches that are known to be slow, and opens ten more.
        const [search] = yield* openTenSearches(counter)
        for (let id = 20; id < 30; id++) yield* openPage(counter, [{ id, millis: searchMillis }])
        yield* Effect.sleep(500)

        // Bob's query has to wait for at most the one search that is running.
        const bobsPage = yield* openPage(counter, [{ id: 0, millis: 4 }], { user: "bob" })
        yield* Effect.sleep(searchMillis + 20)
        assert.lengthOf(bobsPage.shown, 1)
        assert.deepEqual(bobsPage.slowFlags, [false])
        assert.isTrue(search!.slowFlags.at(-1))
      })
    )

    it(
      "a query that is only a little slow does not wait for all searches",
      simulate(via, function* (counter) {
        const page = yield* openPage(counter, [{ id: 0, millis: 10 }])
        yield* openTenSearches(counter)
        page.forgetStates()
        yield* writeFor(counter, 20_000)
        // The budget is a quarter of 20 seconds, or 5,000 ms. The page and the ten searches should get equal
        // parts of that time, and not equally many turns. The bound is halfway between the two.
        const statesWithEqualTime = 45 // 5,000 ms / 11 subscribers / 10 ms for each run
        const statesWithEqualTurns = 5 // 5,000 ms / 1,010 ms for one run of every subscriber
        assert.isAbove(page.states.length, (statesWithEqualTime + statesWithEqualTurns) / 2)
      })
    )

    it(
      "a cheap query that is paused once does not make its page wait for a slot",
      simulate(via, function* (counter) {
        const page = yield* openPage(counter, [cheapQuery])
        yield* openTenSearches(counter)
        counter.work.nextPauseMillis = 200
        page.forgetStates()
        yield* writeFor(counter, 2000)
        // After any long read, the node holds back further ones for up to half of its heartbeat interval of
        // 100 ms (`MachineReads.ts`). The page may skip only the writes in that time.
        const heldBackMillis = 50
        assert.isAtMost(countSkipped(page), heldBackMillis / stepIntervalMillis)
      })
    )

    it(
      "pages that wait for a slot learn at once that their caller is now denied",
      simulate(via, function* (counter) {
        const searches = yield* openTenSearches(counter)
        yield* counter.Ban()
        yield* Effect.sleep(5)
        for (const { shown } of searches) assert.deepEqual(shown, ["AccessDenied"])
      })
    )

    it(
      "a page that removes its search no longer waits for slots",
      simulate(via, function* (counter) {
        const page = yield* openPage(counter, [cheapQuery, { id: 0, millis: searchMillis }])
        yield* openTenSearches(counter)
        const positionOfSearch = 1
        page.removeQuery(positionOfSearch)
        page.forgetStates()
        yield* writeFor(counter, 500)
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

    // The budget counts a run as one second at most, and never makes a slot wait for longer than such a run
    // and its rest would take together: four seconds (`maxRestMillis` in `TimeBudget.ts`).
    const maxRunMillis = 1000
    const maxRestMillis = maxRunMillis / budgetShare

    // Without that limit, the rests for these 300 runs of 20 ms would add up to 18 seconds.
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
    yield* TestClock.adjust(maxRestMillis)
    assert.equal(paced.next(), "answer")
  })
)
