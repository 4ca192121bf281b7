/** A handler or a query that refuses with `AccessDenied`: in memory and in SQL, in a node and remotely. */
import * as Answers from "@effect-raft/core/internal/machines/live/Answers"
import { AccessDenied, RaftError, specificOf } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as SqlMachine from "../../src/SqlMachine.ts"

const payload = { throws: Schema.Boolean }
const success = Schema.Int
const refuse = (throws: boolean) => {
  const error = new AccessDenied({ kind: "PermissionDenied", detail: "closed" })
  if (throws) throw error
  return { error }
}

const fields = { isOpen: Schema.Boolean, count: Schema.Int }

class InMemory extends StateMachine.Service<InMemory>()("test/Gate", {
  state: Schema.Struct(fields),
  initial: { isOpen: false, count: 0 },
  commands: {
    Toggle: { apply: (state) => ({ state: { ...state, isOpen: !state.isOpen } }) },
    Pass: {
      payload,
      apply: (state, { throws }, meta) => {
        if (state.isOpen) return { state: { ...state, count: state.count + 1 } }
        meta.schedule("Toggle", {})
        return refuse(throws)
      }
    },
    Later: {
      apply: (state, _, meta) => {
        meta.schedule("Pass", { throws: false })
        return { state }
      }
    }
  },
  queries: {
    Count: { payload, success, read: ({ count, isOpen }, { throws }) => (isOpen ? count : refuse(throws)) }
  }
}) {}

class Inherited extends StateMachine.Service<Inherited>()("test/Gate", {
  previous: InMemory,
  state: Schema.Struct({ ...fields, name: Schema.String }),
  migrate: (state) => ({ ...state, name: "" })
}) {}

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
        return refuse(throws)
      }
    },
    Later: { apply: (_, __, meta) => meta.schedule("Pass", { throws: false }) }
  },
  queries: {
    Count: {
      payload,
      success,
      read: (sql, { throws }) => (isOpen(sql) ? sql.all`SELECT id FROM passes`.length : refuse(throws))
    }
  }
}) {}

describe.each([
  ["in memory", InMemory],
  ["in an inherited handler", Inherited],
  ["in a previous handler", Wrapped],
  ["in SQL", InSql]
])("a denial %s", (_, machine) => {
  const Gate = machine as unknown as typeof InMemory
  const start = Effect.tap(RaftTest.make(Gate, { size: 1 }), (cluster) => cluster.advance("1 second"))

  it.effect.each([
    { throws: false, via: "at" },
    { throws: true, via: "remote" }
  ] as const)("refuses an operator, has no effect, and leaves the key unused: %o", ({ throws, via }) =>
    Effect.gen(function* () {
      const cluster = yield* start
      const gate = via === "at" ? cluster.at(Gate, "n1") : cluster.remote(Gate, "n1")
      const pass = gate.Pass({ throws }, { idempotencyKey: "0b9c3f0e-3c55-4d0b-9a57-0d6e6f1c2a11" })
      for (const call of [
        pass,
        Effect.asVoid(gate.Count({ throws })),
        Stream.runDrain(gate.Count.changes({ throws }))
      ]) {
        const error = yield* cluster.drive(Effect.flip(call))
        expect(error).toBeInstanceOf(RaftError)
        expect([error.outcome, specificOf(error.reason).message]).toEqual(["none", "Access denied: closed"])
        yield* cluster.advance(100)
      }
      yield* cluster.drive(Effect.all([gate.Toggle(), pass, pass]))
      expect(yield* cluster.drive(gate.Count({ throws }))).toBe(1)
    })
  )

  it.effect("is shown by a page only for as long as its cause lasts", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      const gate = cluster.at(Gate, "n1")
      const query = Gate.internals.machine.query.encode(Object.assign({ _tag: "Count" }, { throws: false }))
      const shown: Array<string> = []
      yield* Answers.followSet(Answers.sourceOf(gate.Count.changes as never)!.channel, {
        after: 0,
        onOpen: (change) => change({ _tag: "Add", id: 1, query })
      }).pipe(
        Stream.map(({ results }) => results.get(1)!),
        Stream.runForEach((result) =>
          Effect.sync(() => shown.push(result instanceof Uint8Array ? "answer" : result.reason._tag))
        ),
        Effect.forkScoped({ startImmediately: true })
      )
      yield* cluster.advance(100)
      for (let count = 0; count < 3; count++)
        yield* Effect.andThen(cluster.drive(gate.Toggle()), cluster.advance(100))
      expect(shown).toEqual(["AccessDenied", "answer", "AccessDenied", "answer"])
    })
  )

  it.effect("keeps a timer as failed", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      yield* cluster.expectFailure("the timer Pass failed")
      yield* cluster.drive(cluster.at(Gate, "n1").Later())
      yield* cluster.advance(100)
      const listed = yield* cluster.drive(cluster.node("n1").scheduled())
      expect(listed).toMatchObject([{ name: "Pass", state: "Failed" }])
    })
  )
})
