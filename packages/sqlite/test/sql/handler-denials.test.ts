/**
 * Tests a _denial_ that comes from the handler of a command or query, and not from an `allow` rule: the
 * handler returns or throws `AccessDenied`. Each test runs on one real node, on virtual time, with four
 * definitions of the same state machine.
 *
 * That state machine is a gate, which is closed at first. `Toggle` opens or closes it. While it is open,
 * `Pass` counts a passage, and the query `Count` returns their number. While it is closed, both deny the
 * call.
 */
import * as Answers from "@effect-raft/core/internal/machines/live/Answers"
import { AccessDenied, RaftError, specificOf } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** `throws` chooses whether a handler throws its denial, or returns it. */
const payload = { throws: Schema.Boolean }
const success = Schema.Int
const deny = (throws: boolean) => {
  const error = new AccessDenied({ kind: "PermissionDenied", detail: "closed" })
  if (throws) throw error
  return { error }
}

const stateFields = { isOpen: Schema.Boolean, count: Schema.Int }

class InMemory extends StateMachine.Service<InMemory>()("test/Gate", {
  state: Schema.Struct(stateFields),
  initial: { isOpen: false, count: 0 },
  commands: {
    Toggle: { apply: (state) => ({ state: { ...state, isOpen: !state.isOpen } }) },
    Pass: {
      payload,
      apply: (state, { throws }, meta) => {
        if (state.isOpen) return { state: { ...state, count: state.count + 1 } }
        // The denial must discard this timer, which would open the gate.
        meta.schedule("Toggle", {})
        return deny(throws)
      }
    },
    SchedulePass: {
      apply: (state, _, meta) => {
        meta.schedule("Pass", { throws: false })
        return { state }
      }
    }
  },
  queries: {
    Count: { payload, success, read: ({ count, isOpen }, { throws }) => (isOpen ? count : deny(throws)) }
  }
}) {}

/** A later version with another state, which inherits all its handlers. */
class Inherited extends StateMachine.Service<Inherited>()("test/Gate", {
  previous: InMemory,
  state: Schema.Struct({ ...stateFields, name: Schema.String }),
  migrate: (state) => ({ ...state, name: "" })
}) {}

/** A later version whose `Pass` calls the previous handler, and does not look for an error in its result. */
class Wrapped extends StateMachine.Service<Wrapped>()("test/Gate", {
  previous: InMemory,
  commands: {
    Pass: {
      payload,
      apply: (state, input, meta, previous) => ({ state: { ...previous(state, input, meta).state } })
    }
  }
}) {}

const isOpen = (sql: SqlMachine.ReadSql) => sql.get`SELECT 1 FROM gate WHERE open` !== undefined

/**
 * Its `Pass` inserts a row before it checks the gate, so a denial must undo that row as well as the timer.
 */
class InSql extends SqlMachine.Service<InSql>()("test/Gate", {
  migrations: ["CREATE TABLE gate (open INTEGER); INSERT INTO gate VALUES (0); CREATE TABLE passes (id)"],
  commands: {
    Toggle: {
      apply: (sql) => {
        sql.run`UPDATE gate SET open = NOT open`
      }
    },
    Pass: {
      payload,
      apply: (sql, { throws }, meta) => {
        sql.run`INSERT INTO passes VALUES (1)`
        if (isOpen(sql)) return undefined
        meta.schedule("Toggle", {})
        return deny(throws)
      }
    },
    SchedulePass: { apply: (_, __, meta) => meta.schedule("Pass", { throws: false }) }
  },
  queries: {
    Count: {
      payload,
      success,
      read: (sql, { throws }) => (isOpen(sql) ? sql.all`SELECT id FROM passes`.length : deny(throws))
    }
  }
}) {}

/**
 * Follows `Count` as a web page does, which puts all its live queries into one _query set_. Returns a list
 * that grows with each result: "answer", or the tag of the error.
 */
const followCountAsPage = Effect.fnUntraced(function* (
  Gate: typeof InMemory,
  gate: Pick<typeof InMemory.Service, "Count">
) {
  const count = { _tag: "Count", throws: false }
  const query = Gate.internals.machine.query.encode(count)
  // `sourceOf` only looks the function up, so the type of its payload does not matter.
  const { channel } = Answers.sourceOf(gate.Count.changes as never)!
  const queryId = 1
  const shown: Array<string> = []
  yield* Answers.followSet(channel, {
    after: 0,
    onOpen: (change) => change({ _tag: "Add", id: queryId, query })
  }).pipe(
    Stream.map(({ results }) => results.get(queryId)!),
    Stream.runForEach((result) =>
      Effect.sync(() => shown.push(result instanceof Uint8Array ? "answer" : result.reason._tag))
    ),
    Effect.forkScoped({ startImmediately: true })
  )
  return shown
})

describe.each([
  ["in memory", InMemory],
  ["in an inherited handler", Inherited],
  ["in a previous handler that a later version calls", Wrapped],
  ["in SQL", InSql]
])("a denial %s", (_, machine) => {
  // All four have the same methods.
  const Gate = machine as unknown as typeof InMemory
  const start = Effect.tap(RaftTest.make(Gate, { size: 1 }), (cluster) => cluster.advance("1 second"))

  it.effect.each([
    { throws: false, via: "node" },
    { throws: true, via: "remote client" }
  ] as const)(
    "applies even to an operator, has no effect, and leaves the idempotency key unused: %o",
    ({ throws, via }) =>
      Effect.gen(function* () {
        const cluster = yield* start
        // Both kinds of caller are operators, whom no `allow` rule would stop.
        const gate = via === "node" ? cluster.at(Gate, "n1") : cluster.remote(Gate, "n1")
        const pass = gate.Pass({ throws }, { idempotencyKey: "0b9c3f0e-3c55-4d0b-9a57-0d6e6f1c2a11" })

        // The gate is closed, so the command, the query and the live query are all denied.
        for (const call of [
          pass,
          Effect.asVoid(gate.Count({ throws })),
          Stream.runDrain(gate.Count.changes({ throws }))
        ]) {
          const error = yield* cluster.drive(Effect.flip(call))
          expect(error).toBeInstanceOf(RaftError)
          expect(error.outcome).toBe("none")
          expect(specificOf(error.reason).message).toBe("Access denied: closed")
          // This gives a timer that was wrongly kept the time to fire.
          yield* cluster.advance(100)
        }

        // With the gate open, the same key works. Its second use is a retry, so there is only one passage.
        yield* cluster.drive(Effect.all([gate.Toggle(), pass, pass]))
        expect(yield* cluster.drive(gate.Count({ throws }))).toBe(1)
      })
  )

  it.effect("does not end a web page's live query, which gets answers again when the handler allows it", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      const gate = cluster.at(Gate, "n1")
      const shown = yield* followCountAsPage(Gate, gate)
      yield* cluster.advance(100)

      // Open the gate, close it, and open it again.
      for (let count = 0; count < 3; count++)
        yield* Effect.andThen(cluster.drive(gate.Toggle()), cluster.advance(100))
      expect(shown).toEqual(["AccessDenied", "answer", "AccessDenied", "answer"])
    })
  )

  it.effect("is left out of the stream `committed`", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      const { appliedIndex } = yield* cluster.node("n1").status
      for (const gate of [cluster.at(Gate, "n1"), cluster.remote(Gate, "n1")])
        for (const throws of [false, true]) yield* cluster.drive(Effect.flip(gate.Pass({ throws })))
      yield* cluster.drive(cluster.at(Gate, "n1").Toggle())
      const feed = cluster.machineNode(Gate, "n1").committed({ from: appliedIndex + 1 })
      expect(yield* Stream.runCollect(Stream.take(feed, 1))).toMatchObject([{ command: { _tag: "Toggle" } }])
    })
  )

  it.effect("leaves a timer in the schedule, marked as failed", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      // Without this declaration, a failed timer would fail the test.
      yield* cluster.expectFailure("the timer Pass failed")
      yield* cluster.drive(cluster.at(Gate, "n1").SchedulePass())
      yield* cluster.advance(100)
      const listed = yield* cluster.drive(cluster.node("n1").scheduled())
      expect(listed).toMatchObject([{ name: "Pass", state: "Failed" }])
    })
  )
})
