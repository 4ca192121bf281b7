/**
 * `RaftTest.simulate` accepts a deterministic machine and detects one that is not, with a message that names
 * the difference and its index. The same plan gives the same run.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Feed from "../../../../tests/support/fixtures/Feed.ts"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { append, Journal } from "../../../../tests/support/fixtures/Journal.ts"

const workload = {
  next: ({ client, count }: { readonly client: number; readonly count: number }) =>
    append(`${client}.${count}`)
}

class Counting extends StateMachine.Service<Counting>()("test/Counting", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (total) => ({ state: total + 1, success: total })
    }
  }
}) {}

let calls = 0

/** Differs between nodes like a random number, but is the same in each run of the test. */
const rarelyOne = () => (++calls % 101 === 0 ? 1 : 0)

/** Its replies depend on random numbers. */
class Dicing extends StateMachine.Service<Dicing>()("test/Dicing", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (total, { text }) => ({ state: total + 1, success: text.length + rarelyOne() })
    }
  }
}) {}

/** Its replies depend on the order of a set that is not part of the state. */
const seenHere = new Set<string>()
class Remembering extends StateMachine.Service<Remembering>()("test/Remembering", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (total, { text }) => {
        seenHere.add(text)
        const place = [...seenHere].indexOf(text) + (seenHere.size > 20 ? seenHere.size : 0)
        return { state: total + 1, success: place }
      }
    }
  }
}) {}

/** Its state depends on random numbers, and its replies do not. */
class Drifting extends StateMachine.Service<Drifting>()("test/Drifting", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (total) => ({ state: total + rarelyOne(), success: 0 })
    }
  }
}) {}

const failureOf = (exit: Exit.Exit<unknown>): RaftTest.SimulationFailed => {
  assert.isTrue(Exit.isFailure(exit))
  const defect = Exit.isFailure(exit) ? Cause.squash(exit.cause) : undefined
  assert.instanceOf(defect, RaftTest.SimulationFailed)
  return defect
}

describe("RaftTest.simulate", () => {
  it.effect("accepts a deterministic machine", () =>
    Effect.gen(function* () {
      const summary = yield* RaftTest.simulate(Counting, RaftTest.workload(Counting, workload), {
        seed: 100,
        runs: scaled(3),
        duration: "3 seconds",
        operationsPerSecond: 50
      })
      assert.strictEqual(summary.runs, scaled(3))
      assert.isAbove(summary.counters.committed, 0)
    })
  )

  for (const machine of [Dicing, Remembering as unknown as typeof Dicing]) {
    it.effect(`a machine that uses data that is not replicated is detected (${machine.key})`, () =>
      Effect.gen(function* () {
        const exit = yield* Effect.exit(
          RaftTest.simulate(machine, RaftTest.workload(machine, workload), { seed: 1, runs: 20, size: 3 })
        )
        const failed = failureOf(exit)
        // The sessions compare replies too, and may come first.
        assert.include(["Divergence", "Sessions"], failed.report.failure?.property)
        assert.match(
          failed.message,
          /test\/\w+ diverged at index \d+: the reply is \d+ on n\d and \d+ on n\d|repeats the reply of index \d+/
        )
        assert.include(failed.message, `seed ${failed.report.seed}`)
      })
    )
  }

  it.effect("a machine whose replies are equal but whose state is not is detected", () =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(
        RaftTest.simulate(Drifting, RaftTest.workload(Drifting, workload), { seed: 1, runs: 20, size: 3 })
      )
      const failed = failureOf(exit)
      assert.strictEqual(failed.report.failure?.property, "Divergence")
      assert.match(failed.message, /state is \d+ on n\d and \d+ on n\d/)
    })
  )

  it("without faults there is one leader, and no command has an unknown outcome", () => {
    const plan = DrawPlan.draw("1", { faults: "none", durationMillis: 2_000, heartbeatIntervalMillis: 50 })
    const { counters, failure, history } = Simulation.run(Journal, workload, plan)
    assert.isUndefined(failure)
    assert.deepStrictEqual([counters.leaders, counters.unknownOutcomes], [1, 0])
    assert.isAbove(history.length, 100)
  })

  it("reports a failure of the user's check as a failure of the history", () => {
    const wrong = { ...workload, check: () => "the user does not like it" }
    const report = Simulation.run(Journal, wrong, DrawPlan.draw("1", { durationMillis: 1_000 }))
    assert.strictEqual(report.failure?.property, "History")
    assert.strictEqual(report.failure?.detail, "the user does not like it")
  })

  it("subscribers learn what they should have received, and their check can fail the run", () => {
    const report = Simulation.run(
      Feed.Feed,
      {
        ...workload,
        subscribers: ({ at, nodeIds }) =>
          Effect.gen(function* () {
            const received: Array<string> = []
            yield* at(nodeIds[0]!)
              .Items(() => ({ from: 0 }))
              .pipe(
                Stream.runForEach((item) => Effect.sync(() => void received.push(Feed.textOf(item)))),
                Effect.forkScoped
              )
            return (expected) =>
              Effect.map(Effect.orDie(Stream.runCollect(expected.Items(() => ({ from: 0 })))), (items) => {
                assert.isAbove(received.length, 10)
                assert.deepStrictEqual(received, items.map(Feed.textOf))
                return "they do not like it"
              })
          })
      },
      DrawPlan.draw("1", { faults: "none", durationMillis: 2_000, heartbeatIntervalMillis: 50 })
    )
    assert.deepStrictEqual(
      [report.failure?.property, report.failure?.detail],
      ["Subscribers", "they do not like it"]
    )
  })

  it("the same plan gives the same trace and history, byte for byte", () => {
    const run = () => {
      const report = Simulation.run(Journal, workload, DrawPlan.draw("21"), { trace: true })
      return report.trace.join("\n") + JSON.stringify(report.history)
    }
    const first = run()
    assert.isAbove(first.length, 10_000)
    assert.strictEqual(run(), first)
  })
})

describe("VirtualRuntime", () => {
  it("ends a program that waits for something outside the simulation", () => {
    const { exit } = VirtualRuntime.run(
      Effect.promise(() => new Promise(() => {})),
      { seed: "1" }
    )
    assert.instanceOf(Exit.isFailure(exit) ? Cause.squash(exit.cause) : undefined, VirtualRuntime.Stuck)
  })

  it("runs timers in the order in which they are due, and no time passes while a fiber runs", () => {
    const order: Array<string> = []
    const program = Effect.all(
      [
        Effect.andThen(
          Effect.sleep("3 seconds"),
          Effect.sync(() => order.push("c"))
        ),
        Effect.andThen(
          Effect.sleep("1 second"),
          Effect.sync(() => order.push("a"))
        ),
        Effect.andThen(
          Effect.sleep("2 seconds"),
          Effect.sync(() => order.push("b"))
        )
      ],
      { concurrency: "unbounded" }
    )
    const { virtualMillis } = VirtualRuntime.run(program, { seed: "1" })
    assert.deepStrictEqual(order, ["a", "b", "c"])
    assert.strictEqual(virtualMillis, 3_000)
  })

  it("a started program runs only as far as it is told", () => {
    const ticks: Array<number> = []
    const program = Effect.clockWith((clock) =>
      Effect.sleep("10 millis").pipe(
        Effect.andThen(Effect.sync(() => ticks.push(clock.currentTimeMillisUnsafe()))),
        Effect.repeat({ times: 4 })
      )
    )
    const execution = VirtualRuntime.start(program, { seed: "1" })
    execution.runUntil(25)
    assert.deepStrictEqual([ticks, execution.nowMillis, execution.exit], [[10, 20], 25, undefined])
    execution.runUntil(30)
    assert.deepStrictEqual(ticks, [10, 20, 30])
    execution.runUntil(1_000)
    assert.isTrue(execution.exit !== undefined && Exit.isSuccess(execution.exit))
    assert.strictEqual(execution.nowMillis, 50)
  })

  it("a program that waits continues when other code answers it between two steps", () => {
    const answer = Deferred.makeUnsafe<string>()
    const program = Effect.andThen(Deferred.await(answer), (text) =>
      Effect.clockWith((clock) => Effect.succeed(`${text} at ${clock.currentTimeMillisUnsafe()}`))
    )
    const execution = VirtualRuntime.start(program, { seed: "1" })
    execution.runUntil(70)
    assert.isFalse(execution.step())
    Deferred.doneUnsafe(answer, Effect.succeed("answered"))
    execution.runUntil(70)
    assert.deepStrictEqual(execution.exit, Exit.succeed("answered at 70"))
  })

  it("draws the order of ready fibers from the seed", () => {
    const order = (seed: string) => {
      const ran: Array<number> = []
      const program = Effect.forEach(
        Array.from({ length: 8 }, (_, i) => i),
        (i) =>
          Effect.andThen(
            Effect.yieldNow,
            Effect.sync(() => ran.push(i))
          ),
        { concurrency: "unbounded" }
      )
      VirtualRuntime.run(program, { seed, interleave: true })
      return ran.join("")
    }
    assert.strictEqual(order("1"), order("1"))
    assert.notStrictEqual(order("1"), order("2"))
  })
})
