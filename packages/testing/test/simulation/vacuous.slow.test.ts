/** A simulation cannot pass without having tested something. */
import type { CommandOf } from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { assert, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as RaftTest from "../../src/RaftTest.ts"

class Full extends Schema.TaggedError<Full>()("Full", {}) {}

class Seats extends SqlMachine.Service<Seats>()("test/Seats", {
  migrations: ["CREATE TABLE seats (id INTEGER)"],
  jobs: { Mail: {} },
  commands: {
    Hold: {
      payload: { millis: Schema.Int },
      apply: (_, { millis }, meta) => meta.schedule("Release", {}, { after: millis })
    },
    Release: { apply: () => {} },
    Buy: { apply: (_sql, _, meta) => meta.schedule("Mail", {}) },
    Refuse: { error: Full, apply: () => ({ error: new Full() }) },
    Misspell: {
      apply: (sql) => {
        sql.run`INSERT INTO saets VALUES (1)`
      }
    }
  }
}) {}

const simulate = (command: CommandOf<typeof Seats>, more?: RaftTest.SimulateOptions<typeof Seats>) =>
  RaftTest.simulate(Seats, RaftTest.workload(Seats, { next: () => command }), {
    faults: "none",
    runs: 2,
    size: 1,
    duration: "1 second",
    ...more
  })

const describeFailure = (simulation: Effect.Effect<unknown>) =>
  Effect.catchDefect(Effect.as(simulation, "it passes"), (defect) => Effect.succeed(String(defect)))

it.effect("a command that its Schema refuses fails the run, and names the workload", () =>
  Effect.map(describeFailure(simulate({ _tag: "Hold", millis: 0.5 })), (message) =>
    assert.include(message, "the workload of test/Seats returned an invalid Hold")
  )
)

it.effect("a SQL handler that throws fails the run with its name and line, unless that is expected", () =>
  Effect.gen(function* () {
    const message = yield* describeFailure(simulate({ _tag: "Misspell" }))
    assert.match(message, /the handler threw on Misspell: no such table: saets.*vacuous\.slow\.test\.ts/s)
    yield* simulate({ _tag: "Misspell" }, { expectFailure: /saets/ })
  })
)

it.effect.each<readonly [CommandOf<typeof Seats>, ReadonlyArray<string>]>([
  [{ _tag: "Hold", millis: 100 }, []],
  [
    { _tag: "Hold", millis: 600_000 },
    ["The timer Release of test/Seats was scheduled, but no run reached it"]
  ],
  [{ _tag: "Buy" }, ["The job Mail of test/Seats was scheduled, but no run reached it"]],
  [{ _tag: "Refuse" }, ["No call of the workload of test/Seats succeeded in any run"]]
])("the summary and the console say what no run of %j has tested", ([command, expected]) =>
  Effect.gen(function* () {
    const warn = vi.spyOn(console, "warn").mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    const { warnings = [] } = yield* simulate(command)
    assert.deepEqual(
      warnings.map((warning) => warning.split(".")[0]),
      [...expected]
    )
    assert.lengthOf(warn.mock.calls, expected.length)
  })
)
