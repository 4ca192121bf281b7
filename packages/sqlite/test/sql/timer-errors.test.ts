/**
 * Tests the metrics of a timer that returns a declared error. Such a timer is not marked as failed, so
 * without them, a timer that repeats by scheduling itself would stop unnoticed. The two kinds of machine fire
 * their timers with different code, so both are tested. Each runs on one node, on virtual time.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** `Renew` schedules itself for a second later, and returns an error when no rounds are `left`. */
const renew = { payload: { left: Schema.Int }, error: Schema.Literal("Declined") }

class InMemory extends StateMachine.Service<InMemory>()("test/InMemory", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Renew: {
      ...renew,
      apply: (state, { left }, meta) => {
        meta.schedule("Renew", { left: left - 1 }, { after: "1 second" })
        return left === 0 ? { error: "Declined" } : { state }
      }
    }
  }
}) {}

class InSql extends SqlMachine.Service<InSql>()("test/InSql", {
  migrations: [],
  commands: {
    Renew: {
      ...renew,
      apply: (_sql, { left }, meta) => {
        meta.schedule("Renew", { left: left - 1 }, { after: "1 second" })
        return left === 0 ? { error: "Declined" } : undefined
      }
    }
  }
}) {}

/** The values of all series of a counter, each followed by its attribute `command` if it has one. */
const readCounter = (name: string) =>
  Effect.map(Metric.snapshot, (allSeries) =>
    allSeries.flatMap(({ attributes, id, state }) =>
      id === name && "count" in state ? `${state.count} ${attributes?.["command"] ?? ""}`.trim() : []
    )
  )

it.effect.each([
  { kind: "an in-memory machine", Machine: InMemory },
  // The two classes have the same methods.
  { kind: "a SQL machine", Machine: InSql as unknown as typeof InMemory }
])("a timer of $kind that returns a declared error is counted", ({ Machine }) =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Machine, { size: 1 })
    const machine = cluster.client(Machine)

    // An error that a caller gets does not count, and neither does a timer that succeeds.
    assert.strictEqual(yield* Effect.flip(machine.Renew({ left: 0 })), "Declined")
    yield* machine.Renew({ left: 2 })
    yield* cluster.advance("1500 millis")
    assert.deepEqual(yield* readCounter("raft_timer_errors_total"), ["0 Renew"])

    yield* cluster.advance("10 seconds")
    assert.deepEqual(yield* readCounter("raft_timer_errors_total"), ["1 Renew"])
    // The alert `CommandsFail` watches this counter.
    assert.deepEqual(yield* readCounter("raft_command_failures_total"), ["1"])
  }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
)
