/**
 * Tests how a node computes a _query set_: the live queries of one web page, whose results must all come from
 * the same state. The subscriber gets _transitions_, each with the results that have changed.
 *
 * Each call of the set's `next` is one synchronous _step_, which runs outdated queries. A step normally
 * begins no further query after a _time slice_ of 5 ms. If writes keep undoing its work, the set takes _long
 * steps_, and if even those are too short, its most expensive queries fail. A query that counts as slow runs
 * only in a _slot_, which is the set's turn to run such queries.
 *
 * The sets and their live queries are real, but there is no node. The test changes the state by hand, and
 * only the queries advance the clock, each by the cost that its payload names.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Schema from "effect/Schema"
import * as Caller from "../../../src/Caller.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { KeptAnswers } from "../../../src/internal/machines/live/KeptAnswers.ts"
import * as LiveQueries from "../../../src/internal/machines/live/LiveQueries.ts"
import * as QuerySets from "../../../src/internal/machines/live/QuerySets.ts"
import * as TimeBudget from "../../../src/internal/machines/live/TimeBudget.ts"
import { AppliedState } from "../../../src/internal/machines/model/AppliedState.ts"
import type { Transition } from "../../../src/internal/machines/model/QuerySet.ts"
import { specificOf } from "../../../src/RaftError.ts"

/**
 * The limit of a long step. It is checked between queries, so the most expensive one, which is last, does not
 * count.
 */
const maxStepMillis = 100
/** The library's limit on the number of queries in one set. */
const maxQueriesPerSet = 1024
/** In this state, the query's `allow` rule denies every caller. */
const deniedState = 13
/** A query with this cost throws. */
const throwingCost = -1

interface Options {
  /** The share of the elapsed time in which the node had the CPU. Below a quarter, the node is _starved_. */
  readonly cpuShare?: number
  readonly commitIndex?: number
  /** A query whose last run took at least this long needs a slot. By default none does. */
  readonly slowMillis?: number
}

interface SetOptions {
  /** The set has one query for each item, whose runs take that long. */
  readonly costsMillis: ReadonlyArray<number>
  /** The log index of the latest state that the subscriber has seen. */
  readonly seenIndex?: number
}

/** Sets up a state machine whose state is a number, at first 0, and whose query `Get` returns that number. */
const start = ({ cpuShare = 1, commitIndex = 0, slowMillis = Infinity }: Options = {}) => {
  let nowMillis = 0
  let isInSlot = false
  /** The state that each run of a query has read. */
  const statesRead: Array<number> = []
  class Counter extends StateMachine.Service<Counter>()("test/Counter", {
    state: Schema.Int,
    initial: 0,
    commands: { Set: { apply: (state) => ({ state }) } },
    queries: {
      Get: {
        // Queries with equal payloads share their runs, so `id` keeps those of one set apart.
        payload: { id: Schema.Int, costMillis: Schema.Int },
        success: Schema.Int,
        allow: (state) => state !== deniedState,
        read: (state, { costMillis }) => {
          if (costMillis === throwingCost) throw new Error("a mistake")
          nowMillis += costMillis
          statesRead.push(state)
          return state
        }
      }
    }
  }) {}
  const { machine } = Counter.internals
  const applied = new AppliedState<unknown>(0)
  const budget = TimeBudget.make(() => nowMillis, constVoid, constVoid)
  // A test decides which queries are slow, and when a set has a slot. The real rules for both are the subject
  // of `time-budget.slow.test.ts`.
  const recordRun: typeof budget.recordRun = (cost, beganMillis) => {
    budget.recordRun(cost, beganMillis)
    cost.isSlow = cost.lastMillis >= slowMillis
  }
  const inSlot = <A>(run: () => A): A => {
    isInSlot = true
    const result = run()
    isInSlot = false
    return result
  }
  const limits = { kept: new KeptAnswers(), budget: { ...budget, recordRun, isInSlot: () => isInSlot } }
  const liveQueries = LiveQueries.make(machine, applied, limits)
  const openSet = QuerySets.make({
    machine,
    view: () => applied,
    liveQueries: () => liveQueries,
    keys: { watch: () => constVoid },
    checkRemoved: () => undefined,
    afterBarrier: (answers) => answers,
    commitIndex: () => commitIndex,
    nowMillis: () => nowMillis,
    cpuMillis: () => cpuShare * nowMillis,
    maxStepMillis
  })
  /** Applies a log entry that sets the state, by default to a value that it has not had before. */
  const write = (state = (applied.state as number) + 1000) => applied.change(state, applied.index + 1)

  /** Opens a set for a web user. */
  const open = ({ costsMillis, seenIndex = 0 }: SetOptions) => {
    const set = openSet(seenIndex, Caller.web("ann"), constVoid)
    for (const [id, costMillis] of costsMillis.entries()) {
      const query = { _tag: "Get", id, costMillis }
      set.change({ _tag: "Add", id, query: machine.query.encode(query) })
    }

    /**
     * For each query: its answer, the tag of its failure, or `undefined` if the transition has no result for
     * it. ", stays" follows the tag if the query remains in the set.
     */
    const listResults = ({ results }: Transition) =>
      costsMillis.map((_, id) => {
        const result = results.get(id)
        if (result === undefined) return undefined
        if (result instanceof Uint8Array) return machine.decodeAnswer("Get", result).value
        const tag = specificOf(result.reason)._tag
        return result.hasEnded ? tag : `${tag}, stays`
      })

    /** Takes steps until one returns a transition. `longestMillis` is the duration of the longest step. */
    const stepUntilTransition = (beforeStep: () => void) => {
      let longestMillis = 0
      for (let steps = 1; steps < 1_000; steps++) {
        beforeStep()
        const beganMillis = nowMillis
        const transition = set.next()
        longestMillis = Math.max(longestMillis, nowMillis - beganMillis)
        if (transition !== undefined)
          return { transition, results: listResults(transition), steps, longestMillis }
      }
      return assert.fail("the set never returns a transition")
    }
    const take = () => stepUntilTransition(constVoid)
    /** Simulates continuous writes, with one before each step. */
    const takeUnderWrites = () => stepUntilTransition(write)
    return { set, take, takeUnderWrites }
  }
  return { applied, inSlot, liveQueries, open, statesRead, write }
}

describe("a set that needs several steps", () => {
  it("queries that take several time slices come from one state, although a write falls between two slices", () => {
    const { open, write } = start()
    const { set, take } = open({ costsMillis: [4, 4, 4, 4, 4, 4] })
    // The first step runs only some of the queries, on the state 0.
    assert.isUndefined(set.next())
    write(1)
    const { longestMillis, results } = take()
    assert.deepEqual(results, [1, 1, 1, 1, 1, 1])
    // The second query of a step begins within the time slice of 5 ms, and ends after it.
    assert.equal(longestMillis, 4 + 4)
  })

  it("without writes, queries that are too slow for one step all get their answer", () => {
    const { longestMillis, results } = start()
      .open({ costsMillis: [90, 90, 90, 90] })
      .take()
    assert.deepEqual(results, [0, 0, 0, 0])
    assert.equal(longestMillis, 90)
  })

  it("a set that waits for a slot gets a whole state, although its slow query has meanwhile run for another set", () => {
    const { inSlot, open, write } = start({ slowMillis: 20 })
    // The sets have equal queries, and so share their runs.
    const waiting = open({ costsMillis: [0, 20] })
    const other = open({ costsMillis: [0, 20] })
    inSlot(waiting.take)
    inSlot(other.take)

    // After a write, `waiting` needs a slot, but `other` gets one first.
    write(1)
    assert.isUndefined(waiting.set.next())
    assert.deepEqual(inSlot(other.take).results, [1, 1])
    assert.deepEqual(inSlot(waiting.take).results, [1, 1])
  })
})

describe("under continuous writes", () => {
  it("a set that fits into one long step gets the latest state", () => {
    const { applied, open } = start()
    // The last query begins after 90 ms, which is within `maxStepMillis`.
    const { takeUnderWrites } = open({ costsMillis: [30, 30, 30, 30] })
    for (let round = 0; round < 3; round++) {
      const { results, transition } = takeUnderWrites()
      assert.deepEqual(results, Array(4).fill(applied.state))
      assert.equal(transition.index, applied.index)
    }
  })

  it("only the most expensive queries fail, and only in the set that is too slow", () => {
    const { applied, open } = start()
    // A long step has time to begin the queries of 10, 60 and 70 ms, but no more.
    const { longestMillis, results, transition } = open({
      costsMillis: [60, 90, 10, 80, 70]
    }).takeUnderWrites()
    const latest = applied.state
    assert.deepEqual(results, [latest, "QueryTooExpensive", latest, "QueryTooExpensive", latest])
    assert.isAtMost(longestMillis, maxStepMillis + 90)
    const failureOf90Millis = transition.results.get(1)
    assert.include(JSON.stringify(failureOf90Millis), '"bound":"liveQueriesTime","limit":100,"method":"Get"')

    // The query of 90 ms is answered in a set with fewer others.
    assert.deepEqual(open({ costsMillis: [60, 90] }).takeUnderWrites().results, [
      applied.state,
      applied.state
    ])
  })

  it("a set of hundreds of expensive queries answers those that fit into one long step", () => {
    const { open } = start()
    const { longestMillis, results } = open({ costsMillis: Array(256).fill(20) }).takeUnderWrites()
    // Five queries use up `maxStepMillis`, and a sixth may still begin.
    const answers = results.filter((result) => typeof result === "number")
    assert.lengthOf(answers, 6)
    assert.isAtMost(longestMillis, maxStepMillis + 20)
  })

  it("a set that runs out of time for lack of CPU tries for longer, and then fails its query with a retryable error", () => {
    const takeWithCpuShare = (cpuShare: number) => {
      const { open } = start({ cpuShare })
      // The first two queries exceed `maxStepMillis`, so the third must fail.
      return open({ costsMillis: [60, 70, 80] }).takeUnderWrites()
    }
    const starved = takeWithCpuShare(0.1)
    const notStarved = takeWithCpuShare(1)
    assert.equal(starved.results[2], "Overloaded")
    assert.equal(notStarved.results[2], "QueryTooExpensive")
    // A starved set tries three long steps instead of one.
    assert.equal(starved.steps, notStarved.steps + 2)
  })
})

describe("refusals and failures", () => {
  it("a set answers 1,024 queries, and refuses only the one beyond that limit", () => {
    const { results } = start()
      .open({ costsMillis: Array(maxQueriesPerSet + 1).fill(0) })
      .take()
    assert.deepEqual(results, [...Array<number>(maxQueriesPerSet).fill(0), "Overloaded"])
  })

  it("a query that throws leaves the set, and the other query continues", () => {
    const { open, write } = start()
    const { take } = open({ costsMillis: [0, throwingCost] })
    assert.deepEqual(take().results, [0, "InvalidQuery"])
    write(1)
    assert.deepEqual(take().results, [1, undefined])
  })

  it.effect(
    "a denied query stays in the set without running, and is answered again when the state allows it",
    () =>
      Effect.gen(function* () {
        const { liveQueries, open, statesRead, write } = start()
        // As in a node, this fiber runs outdated queries in the background, before a set asks for them.
        yield* Effect.forkScoped(liveQueries.run(Effect.sync))
        const { set, take } = open({ costsMillis: [0] })
        const letBackgroundRun = Effect.replicateEffect(Effect.yieldNow, 5)

        // While the caller is allowed, a write makes the query run in the background.
        assert.deepEqual(take().results, [0])
        write(1)
        yield* letBackgroundRun
        assert.deepEqual(statesRead, [0, 1])
        assert.deepEqual(take().results, [1])

        // The denial is reported once.
        write(deniedState)
        yield* letBackgroundRun
        assert.deepEqual(take().results, ["AccessDenied, stays"])
        write(deniedState)
        yield* letBackgroundRun
        assert.isUndefined(set.next())

        // The caller is allowed again. No run has read the denied state.
        write(1)
        yield* letBackgroundRun
        assert.deepEqual(take().results, [1])
        assert.deepEqual(statesRead, [0, 1, 1])
      })
  )

  it("a node refuses a subscriber that has seen a newer state, unless that state's index is not even committed", () => {
    // The node has committed index 2, but applied only index 1.
    const { open, write } = start({ commitIndex: 2 })
    write(1)
    const takeAfterSeeing = (seenIndex: number) => open({ costsMillis: [0], seenIndex }).take()
    assert.throws(() => takeAfterSeeing(2), "it has applied index 1")
    assert.equal(takeAfterSeeing(1).transition.index, 1)
    // Index 3 must come from another log, such as the one before a backup was restored.
    assert.equal(takeAfterSeeing(3).transition.index, 1)
  })
})
