/**
 * Tests the basics of the simulator, which runs real nodes on a simulated network, with simulated disks:
 *
 * - `RaftTest.simulate` accepts a deterministic state machine, and detects one that is not.
 * - `Simulation.run` executes a _plan_, which describes one run: its cluster, network, clients and faults.
 *   `DrawPlan.draw` derives a plan from a seed. A failed run names the check that has failed in `property`.
 * - `VirtualRuntime`, on which every simulation runs, executes an Effect synchronously on virtual time.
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

/** The clients append texts that are all different. Every state machine in this file has that command. */
const workload = {
  next: ({ client, count }: { readonly client: number; readonly count: number }) =>
    append(`${client}.${count}`)
}

/** A deterministic state machine, which counts its commands. */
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

let rarelyOneCalls = 0

/**
 * Returns 1 in every 101st call, and 0 otherwise. All nodes share the count, so the result differs between
 * them like a random number. `Math.random` wouldn't do: the simulator reports its mere use, before any nodes
 * have diverged.
 */
const rarelyOne = (): number => {
  rarelyOneCalls += 1
  return rarelyOneCalls % 101 === 0 ? 1 : 0
}

/** Its replies sometimes differ between nodes, while its state does not. */
class RandomReplies extends StateMachine.Service<RandomReplies>()("test/RandomReplies", {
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

/** The texts that any node has applied. This set is not part of a replicated state. */
const seenTexts = new Set<string>()

/**
 * Its replies depend on `seenTexts`. Once that has more than 20 texts, they include its size, which differs
 * between nodes that apply a command at different times.
 */
class SharedMemoryReplies extends StateMachine.Service<SharedMemoryReplies>()("test/SharedMemoryReplies", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (total, { text }) => {
        seenTexts.add(text)
        const position = [...seenTexts].indexOf(text)
        const offset = seenTexts.size > 20 ? seenTexts.size : 0
        return { state: total + 1, success: position + offset }
      }
    }
  }
}) {}

/** Its state sometimes differs between nodes, while its replies do not. */
class DriftingState extends StateMachine.Service<DriftingState>()("test/DriftingState", {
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

/** Asserts that a simulation has died with `SimulationFailed`, and returns that error. */
const failureOf = (exit: Exit.Exit<unknown>): RaftTest.SimulationFailed => {
  assert.isTrue(Exit.isFailure(exit))
  const defect = Exit.isFailure(exit) ? Cause.squash(exit.cause) : undefined
  assert.instanceOf(defect, RaftTest.SimulationFailed)
  return defect
}

describe("RaftTest.simulate", () => {
  it.effect("accepts a deterministic state machine", () =>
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

  /** Three nodes, and enough runs for the rare differences between them to show. */
  const untilDetected = { seed: 1, runs: 20, size: 3 }

  it.effect.each([
    {
      cause: "a random number",
      simulate: () =>
        RaftTest.simulate(RandomReplies, RaftTest.workload(RandomReplies, workload), untilDetected)
    },
    {
      cause: "a variable outside the state",
      simulate: () =>
        RaftTest.simulate(
          SharedMemoryReplies,
          RaftTest.workload(SharedMemoryReplies, workload),
          untilDetected
        )
    }
  ])("detects replies that depend on $cause", ({ simulate }) =>
    Effect.gen(function* () {
      const failed = failureOf(yield* Effect.exit(simulate()))
      // Either of two checks may notice it first. "Divergence" compares the replies of the nodes, and
      // "Sessions" compares the reply to a retried command with the original one.
      assert.include(["Divergence", "Sessions"], failed.report.failure?.property)
      assert.match(
        failed.message,
        /test\/\w+ diverged at index \d+: the reply is \d+ on n\d and \d+ on n\d|repeats the reply of index \d+/
      )
      assert.include(failed.message, `seed ${failed.report.seed}`)
    })
  )

  it.effect("detects states that differ between nodes, although the replies are equal", () =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(
        RaftTest.simulate(DriftingState, RaftTest.workload(DriftingState, workload), untilDetected)
      )
      const failed = failureOf(exit)
      assert.strictEqual(failed.report.failure?.property, "Divergence")
      assert.match(failed.message, /state is \d+ on n\d and \d+ on n\d/)
    })
  )
})

// `Journal` is a deterministic state machine whose state is the list of the appended texts.
describe("Simulation.run", () => {
  /** The plan of the seed "1", for a run of two seconds without faults. */
  const drawCalmPlan = () =>
    DrawPlan.draw("1", { faults: "none", durationMillis: 2_000, heartbeatIntervalMillis: 50 })

  it("without faults there is one leader, and no command has an unknown outcome", () => {
    const { counters, failure, history } = Simulation.run(Journal, workload, drawCalmPlan())
    assert.isUndefined(failure)
    assert.strictEqual(counters.leaders, 1)
    assert.strictEqual(counters.unknownOutcomes, 0)
    // At the default rate of 100 calls a second, two seconds make about 200 calls.
    assert.isAbove(history.length, 100)
  })

  it('if the check of the workload returns a message, the run fails with it and the property "History"', () => {
    const failingWorkload = { ...workload, check: () => "the user does not like it" }
    const report = Simulation.run(Journal, failingWorkload, DrawPlan.draw("1", { durationMillis: 1_000 }))
    assert.strictEqual(report.failure?.property, "History")
    assert.strictEqual(report.failure?.detail, "the user does not like it")
  })

  it("the check of the subscribers is given the items that they should have received, and can fail the run", () => {
    // `Feed` is like `Journal`, but has a stream `Items` of the appended texts.
    const report = Simulation.run(
      Feed.Feed,
      {
        ...workload,
        subscribers: ({ at, nodeIds }) =>
          Effect.gen(function* () {
            // One subscriber follows the first node for the whole run.
            const received: Array<string> = []
            yield* at(nodeIds[0]!)
              .Items(() => ({ from: 0 }))
              .pipe(
                Stream.runForEach((item) => Effect.sync(() => received.push(Feed.textOf(item)))),
                Effect.forkScoped
              )
            // The simulator calls this check at the end. `expected` has the streams that a subscriber without
            // any interruption would have seen.
            return (expected) =>
              Effect.gen(function* () {
                const items = yield* Effect.orDie(Stream.runCollect(expected.Items(() => ({ from: 0 }))))
                assert.isAbove(received.length, 10)
                assert.deepStrictEqual(received, items.map(Feed.textOf))
                // Returning a message fails the run. The test looks for it, to know that the assertions have
                // run.
                return "they do not like it"
              })
          })
      },
      drawCalmPlan()
    )
    assert.strictEqual(report.failure?.property, "Subscribers")
    assert.strictEqual(report.failure?.detail, "they do not like it")
  })

  it("the same plan gives the same trace and history, byte for byte", () => {
    const run = () => {
      const report = Simulation.run(Journal, workload, DrawPlan.draw("21"), { trace: true })
      return report.trace.join("\n") + JSON.stringify(report.history)
    }
    const first = run()
    // Two empty traces would be equal too.
    assert.isAbove(first.length, 10_000)
    assert.strictEqual(run(), first)
  })
})

describe("VirtualRuntime", () => {
  it("ends a program with Stuck if it waits for a promise", () => {
    const { exit } = VirtualRuntime.run(
      Effect.promise(() => new Promise(() => {})),
      { seed: "1" }
    )
    assert.instanceOf(Exit.isFailure(exit) ? Cause.squash(exit.cause) : undefined, VirtualRuntime.Stuck)
  })

  it("runs timers in the order in which they are due, and no time passes while a fiber runs", () => {
    const order: Array<string> = []
    const recordAfter = (seconds: number, name: string) =>
      Effect.andThen(
        Effect.sleep(seconds * 1_000),
        Effect.sync(() => order.push(name))
      )
    const program = Effect.all([recordAfter(3, "c"), recordAfter(1, "a"), recordAfter(2, "b")], {
      concurrency: "unbounded"
    })
    const { virtualMillis } = VirtualRuntime.run(program, { seed: "1" })
    assert.deepStrictEqual(order, ["a", "b", "c"])
    assert.strictEqual(virtualMillis, 3_000)
  })

  it("runUntil runs a started program up to the given time, or to its end if that comes first", () => {
    const ticks: Array<number> = []
    // The program records the time at 10, 20, 30, 40 and 50 ms, and then ends.
    const program = Effect.clockWith((clock) =>
      Effect.sleep("10 millis").pipe(
        Effect.andThen(Effect.sync(() => ticks.push(clock.currentTimeMillisUnsafe()))),
        Effect.repeat({ times: 4 })
      )
    )
    const execution = VirtualRuntime.start(program, { seed: "1" })

    // Stop between two timers.
    execution.runUntil(25)
    assert.deepStrictEqual(ticks, [10, 20])
    assert.strictEqual(execution.nowMillis, 25)
    assert.isUndefined(execution.exit)

    // A timer that is due exactly at the given time fires.
    execution.runUntil(30)
    assert.deepStrictEqual(ticks, [10, 20, 30])

    // The clock stops when the program ends.
    execution.runUntil(1_000)
    assert.isTrue(execution.exit !== undefined && Exit.isSuccess(execution.exit))
    assert.strictEqual(execution.nowMillis, 50)
  })

  it("a started program that waits for a Deferred continues after outside code has completed it", () => {
    const answer = Deferred.makeUnsafe<string>()
    const program = Effect.andThen(Deferred.await(answer), (text) =>
      Effect.clockWith((clock) => Effect.succeed(`${text} at ${clock.currentTimeMillisUnsafe()}`))
    )
    const execution = VirtualRuntime.start(program, { seed: "1" })
    execution.runUntil(70)
    // `step` returns false if there is nothing to do.
    assert.isFalse(execution.step())

    Deferred.doneUnsafe(answer, Effect.succeed("answered"))
    execution.runUntil(70)
    assert.deepStrictEqual(execution.exit, Exit.succeed("answered at 70"))
  })

  it("with interleave, the seed decides the order in which ready fibers run", () => {
    /** Returns the order in which eight fibers that are ready together run, such as "30157246". */
    const orderWith = (seed: string) => {
      const ran: Array<number> = []
      const program = Effect.forEach(
        [0, 1, 2, 3, 4, 5, 6, 7],
        (fiberNumber) =>
          Effect.andThen(
            Effect.yieldNow,
            Effect.sync(() => ran.push(fiberNumber))
          ),
        { concurrency: "unbounded" }
      )
      VirtualRuntime.run(program, { seed, interleave: true })
      return ran.join("")
    }
    assert.strictEqual(orderWith("1"), orderWith("1"))
    assert.notStrictEqual(orderWith("1"), orderWith("2"))
  })
})
