/**
 * Tests the warnings about work that blocks a node's event loop. `SlowSteps` reports a single _step_, which
 * is one synchronous piece of work such as a handler. `CallerLoad` finds out whose calls keep an overloaded
 * process busy.
 *
 * A slow step goes to the log, and is also reported as a _problem_, which the dashboard shows. There is no
 * node here: the clock and the list of problems are fakes.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Caller from "../../../src/Caller.ts"
import * as Authorization from "../../../src/internal/machines/definition/Authorization.ts"
import * as CallerLoad from "../../../src/internal/machines/model/CallerLoad.ts"
import { lastHandler } from "../../../src/internal/machines/model/Handler.ts"
import * as Replica from "../../../src/internal/machines/replica/Replica.ts"
import * as SlowSteps from "../../../src/internal/machines/replica/SlowSteps.ts"
import * as Problems from "../../../src/internal/util/Problems.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {},
  queries: { Get: { success: Schema.Int, read: (state) => state } }
}) {}
const { machine } = Counter.internals

/** A step is slow from a fifth of this on, which is 100 ms. */
const electionTimeoutMillis = 500

interface Options {
  /** How long each step takes. By default, every step is slow. */
  readonly stepMillis?: () => number
  /** How long a step of `millis` would have taken if the process had never had to wait for a CPU. */
  readonly withoutCpuWait?: (millis: number) => number
}

/** `time(name, step)` runs and times a step. `warnings` and `problems` grow as steps are reported. */
const makeStepTimer = ({ stepMillis = () => 200, withoutCpuWait = (millis) => millis }: Options = {}) => {
  const logs = LogCapture.make()
  const problems: Array<Problems.Problem> = []
  /** Makes an Effect report to `logs` and `problems`. */
  const withReports = (effect: Effect.Effect<void>) =>
    effect.pipe(
      Effect.provideService(Logger.CurrentLoggers, new Set([logs.logger])),
      Effect.provideService(Problems.Current, {
        add: (problem) => problems.push(problem),
        current: () => [],
        withoutCpuWait
      })
    )
  // The clock is read before and after a step, and each reading advances it.
  let nowMillis = 0
  const readClock = () => {
    nowMillis += stepMillis()
    return nowMillis
  }
  const { time } = SlowSteps.make(electionTimeoutMillis, readClock, (effect) =>
    Effect.runSync(withReports(effect))
  )
  /** Runs the handler of `Get` for a caller, as one step. */
  const runQuery = (meta: { readonly caller: Caller.Caller }) =>
    time("a read", () => machine.runQuery(0, { _tag: "Get" }, meta))
  /** The annotation `caller` of each warning so far. */
  const loggedCallers = () => logs.entries.map(({ annotations }) => annotations["caller"])
  return { loggedCallers, problems, withReports, runQuery, time, warnings: logs.lines }
}

describe("SlowSteps", () => {
  it("the warning about a slow step advises less work only if the step is the application's", () => {
    const { time, warnings } = makeStepTimer()

    // The library chooses the size of a digest step.
    const backend = Replica.makeBackend(SlowSteps.timed(machine, time))
    backend.digest()
    assert.match(warnings[0]!, /^test.Counter: a digest step blocked .* more CPU time, .* very large Record/)

    // This step records that it has spent most of its 200 ms waiting for the disk.
    time("a cold read", () => {
      lastHandler.diskMillis += 150
    })
    assert.match(warnings[1]!, /^a cold read blocked .*: it was reading rows from the disk/)

    time("a read", () => {})
    assert.match(warnings[2]!, /^a read blocked .*: do less work in it, or raise electionTimeout$/)
  })

  it("a handler that is slow twice is logged once with its caller, and reported twice as a problem without the caller", () => {
    const { loggedCallers, problems, runQuery, time } = makeStepTimer()
    runQuery({ caller: Caller.web("alice") })
    runQuery({ caller: Caller.web("alice") })
    // A later step must not inherit the handler's name or caller.
    time("a step without a handler", () => {})
    assert.deepStrictEqual(loggedCallers(), ["web:alice", undefined])
    assert.deepStrictEqual(
      problems.map(({ topic }) => topic),
      ["test/Counter: Get", "test/Counter: Get", "a step without a handler"]
    )
    assert.notInclude(JSON.stringify(problems), "alice")
  })

  it("a slow step must recur to count as a problem, unless it has lasted for an election timeout", () => {
    const problemAfter = (millis: number) => {
      const { problems, time } = makeStepTimer({ stepMillis: () => millis })
      time("a read", () => {})
      return problems[0]!
    }
    assert.isTrue(problemAfter(electionTimeoutMillis - 1).mustRecur)
    assert.isFalse(problemAfter(electionTimeoutMillis).mustRecur)
  })

  it("the warning about a live query that subscribers share does not read the caller", () => {
    const { loggedCallers, runQuery } = makeStepTimer()
    // In a shared run, `caller` is a getter. Reading it makes the query run separately for each caller.
    runQuery({
      get caller(): never {
        return assert.fail("reading it would end the sharing")
      }
    })
    assert.deepStrictEqual(loggedCallers(), [undefined])
  })

  it("a step is blamed only if it would have been slow with enough CPU time", () => {
    // Each step takes 200 ms. Of that, `ownMillis` are its own work, and the rest is waiting for a CPU.
    for (const { ownMillis, reports } of [
      { ownMillis: 99, reports: 0 },
      { ownMillis: 100, reports: 1 }
    ]) {
      const { problems, time, warnings } = makeStepTimer({ withoutCpuWait: () => ownMillis })
      time("a read", () => {})
      assert.lengthOf(warnings, reports)
      assert.lengthOf(problems, reports)
    }
  })
})

describe("CallerLoad", () => {
  it.effect("the busiest caller is the one whose calls take longest, and is measured only on demand", () =>
    Effect.gen(function* () {
      let millis = 50
      const { runQuery, withReports, warnings } = makeStepTimer({ stepMillis: () => millis })
      // This call comes before the measurement, and must not count.
      runQuery({ caller: Caller.web("earlier") })

      // During the measured second, one caller makes ten calls of 1 ms, and another one call of 30 ms.
      const measuring = yield* Effect.forkChild(withReports(CallerLoad.logBusiest), {
        startImmediately: true
      })
      millis = 1
      for (let call = 0; call < 10; call++) runQuery({ caller: Caller.web("many") })
      millis = 30
      runQuery({ caller: Caller.web("expensive") })
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(measuring)
      assert.deepStrictEqual(warnings, [
        "Calls took 40 ms of the last second. Of that, 75 % came from web:expensive, and 25 % came from web:many"
      ])
      assert.isFalse(CallerLoad.isMeasuring())
    })
  )

  // Receiving a command is charged with 0.1 ms, and less than 25 ms in all is not considered a load.
  it.effect.each([
    { count: 500, expectedWarning: /^Calls took 50 ms .* 100 % came from web:alice$/ },
    {
      count: 10,
      expectedWarning: /^Calls took 1 ms of the last second, so the load has ended or is elsewhere/
    }
  ])(
    "a node that receives $count commands without running them blames their caller only if that is a real load",
    ({ count, expectedWarning }) =>
      Effect.gen(function* () {
        const { withReports, warnings } = makeStepTimer()
        const measuring = yield* Effect.forkChild(withReports(CallerLoad.logBusiest), {
          startImmediately: true
        })
        const applied = Replica.make(machine).view()
        // A node makes this check for each command that it receives.
        for (let call = 0; call < count; call++)
          Authorization.checkProposal(machine, applied, Caller.web("alice"), () => ({ _tag: "Get" }))
        yield* TestClock.adjust("1 second")
        yield* Fiber.join(measuring)
        assert.match(warnings.join(), expectedWarning)
      })
  )
})
