/** One query set on a state that the test changes by hand, with a clock that only the queries advance. */
import { assert, it } from "@effect/vitest"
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

const maxStepMillis = 100
const banned = 13

const start = ({ cpuShare = 1, commitIndex = 0, slowMillis = Infinity } = {}) => {
  let nowMillis = 0
  let isInSlot = false
  const runsAt: Array<number> = []
  class Counter extends StateMachine.Service<Counter>()("test/Counter", {
    state: Schema.Int,
    initial: 0,
    commands: { Set: { apply: (state) => ({ state }) } },
    queries: {
      Get: {
        payload: { id: Schema.Int, costMillis: Schema.Int },
        success: Schema.Int,
        allow: (state) => state !== banned,
        read: (state, { costMillis }) => {
          if (costMillis < 0) throw new Error("a mistake")
          nowMillis += costMillis
          runsAt.push(state)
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
  const write = (state = (applied.state as number) + 1000) => applied.change(state, applied.index + 1)

  const open = (costs: ReadonlyArray<number>, after = 0) => {
    const set = openSet(after, Caller.web("ann"), constVoid)
    for (const [id, costMillis] of costs.entries())
      set.change({ _tag: "Add", id, query: machine.query.encode({ _tag: "Get", id, costMillis } as never) })
    const describe = ({ results }: Transition) =>
      costs.map((_, id) => {
        const result = results.get(id)
        if (result === undefined || result instanceof Uint8Array)
          return result && machine.decodeAnswer("Get", result).value
        return `${specificOf(result.reason)._tag}${result.hasEnded ? "" : ", stays"}`
      })
    /** Calls `next` until it has a transition, and `between` before each call. */
    const take = (between = constVoid) => {
      let longestMillis = 0
      for (let steps = 1; steps < 1_000; steps++) {
        between()
        const beganMillis = nowMillis
        const transition = set.next()
        longestMillis = Math.max(longestMillis, nowMillis - beganMillis)
        if (transition !== undefined)
          return { transition, results: describe(transition), steps, longestMillis }
      }
      return assert.fail("the set has starved")
    }
    return { set, take }
  }
  return { applied, inSlot, liveQueries, open, runsAt, write }
}

it("queries that take several time slices come from one state, although a write falls between two slices", () => {
  const { open, write } = start()
  const { set, take } = open([4, 4, 4, 4, 4, 4])
  assert.isUndefined(set.next())
  write(1)
  const { longestMillis, results } = take()
  assert.deepEqual(results, [1, 1, 1, 1, 1, 1])
  assert.equal(longestMillis, 8)
})

it("without writes, queries that are too slow for one step all get their answer", () => {
  const { longestMillis, results } = start().open([90, 90, 90, 90]).take()
  assert.deepEqual([results, longestMillis], [[0, 0, 0, 0], 90])
})

it("under continuous writes, a set that fits into one step gets a state", () => {
  const { applied, open, write } = start()
  const { take } = open([30, 30, 30, 30])
  for (let round = 0; round < 3; round++) {
    const { results, transition } = take(write)
    assert.deepEqual([results, transition.index], [Array(4).fill(applied.state), applied.index])
  }
})

it("under continuous writes, only the most expensive queries fail, and only in the set that is too slow", () => {
  const { applied, open, write } = start()
  const { longestMillis, results, transition } = open([60, 90, 10, 80, 70]).take(write)
  const [now, failed] = [applied.state, "QueryTooExpensive"]
  assert.deepEqual(results, [now, failed, now, failed, now])
  assert.isAtMost(longestMillis, maxStepMillis + 90)
  assert.include(
    JSON.stringify(transition.results.get(1)),
    '"bound":"liveQueriesTime","limit":100,"method":"Get"'
  )
  // The same query, with fewer others.
  assert.deepEqual(open([60, 90]).take(write).results, [applied.state, applied.state])
})

it("a set with hundreds of slow queries neither starves nor blocks for long", () => {
  const { open, write } = start()
  const { longestMillis, results } = open(Array(256).fill(20)).take(write)
  assert.lengthOf(
    results.filter((result) => typeof result === "number"),
    6
  )
  assert.isAtMost(longestMillis, maxStepMillis + 20)
})

it("a set that waits for a slot gets a whole state, although its slow query has meanwhile run for another set", () => {
  const { inSlot, open, write } = start({ slowMillis: 20 })
  const [waiting, other] = [open([0, 20]), open([0, 20])]
  inSlot(waiting.take)
  inSlot(other.take)
  write(1)
  assert.isUndefined(waiting.set.next())
  assert.deepEqual(inSlot(other.take).results, [1, 1])
  assert.deepEqual(inSlot(waiting.take).results, [1, 1])
})

it("a set takes 1,024 queries, and refuses further ones alone", () => {
  const { results } = start().open(Array(1025).fill(0)).take()
  assert.deepEqual(results.slice(-2), [0, "Overloaded"])
})

it("on a starved node, the set tries for longer, and then its query fails retryably", () => {
  const take = (cpuShare: number) => {
    const { open, write } = start({ cpuShare })
    return open([60, 70, 80]).take(write)
  }
  const [starved, busy] = [take(0.1), take(1)]
  assert.deepEqual([starved.results[2], busy.results[2]], ["Overloaded", "QueryTooExpensive"])
  assert.equal(starved.steps, busy.steps + 2)
})

it("an exception ends its query alone", () => {
  const { open, write } = start()
  const { take } = open([0, -1])
  assert.deepEqual(take().results, [0, "InvalidQuery"])
  write(1)
  assert.deepEqual(take().results, [1, undefined])
})

it.effect("a denial is a part of the state, and the query does not run while it lasts", () =>
  Effect.gen(function* () {
    const { liveQueries, open, runsAt, write } = start()
    yield* Effect.forkScoped(liveQueries.run(Effect.sync))
    const { set, take } = open([0])
    const writeAndRunAhead = (state: number) =>
      Effect.andThen(
        Effect.sync(() => write(state)),
        Effect.replicateEffect(Effect.yieldNow, 5)
      )
    take()
    yield* writeAndRunAhead(1)
    assert.deepEqual(runsAt, [0, 1])
    take()
    yield* writeAndRunAhead(banned)
    assert.deepEqual(take().results, ["AccessDenied, stays"])
    yield* writeAndRunAhead(banned)
    assert.isUndefined(set.next())
    yield* writeAndRunAhead(1)
    assert.deepEqual(take().results, [1])
    assert.deepEqual(runsAt, [0, 1, 1])
  })
)

it("a node that has not applied what the subscriber has seen refuses it, unless that index is from another history", () => {
  const { open, write } = start({ commitIndex: 2 })
  write(1)
  assert.throws(() => open([0], 2).take(), "it has applied index 1")
  assert.equal(open([0], 1).take().transition.index, 1)
  assert.equal(open([0], 3).take().transition.index, 1)
})
