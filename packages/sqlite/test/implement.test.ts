import * as Contract from "@effect-raft/core/Contract"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, expectTypeOf, it } from "@effect/vitest"
import { Cron, Effect, Layer, Schema } from "effect"
import { TestClock } from "effect/testing"
import * as SqlMachine from "../src/SqlMachine.ts"

const payload = { title: Schema.String }
const cards = {
  commands: { Add: { payload, success: Schema.Int, error: Schema.Literal("Empty") } },
  queries: { Titles: { success: Schema.Array(Schema.String) } }
}
const mail = { commands: { Notify: {} }, jobs: { Send: { payload }, Ping: {} } }
const allow = () => true
const cron = Cron.parseUnsafe("* * * * *")

const Cards = SqlMachine.implement(cards, {
  Add: {
    allow: (_sql, { title }, caller) => title !== caller.id,
    apply: (sql, { title }) => {
      if (title === "") return { error: "Empty" }
      sql.run`INSERT INTO cards VALUES (${title})`
      return { success: title.length }
    }
  },
  Titles: {
    allow,
    read: (sql) => sql.all`SELECT title FROM cards ORDER BY title`.map((row) => String(row["title"]))
  }
})
const Mail = SqlMachine.implement(
  mail,
  {
    Notify: {
      allow,
      apply: (_sql, _payload, meta) => {
        meta.schedule("Send", { title: "job" })
        meta.schedule("Add", { title: meta.caller.kind })
      }
    },
    Send: { maxAttempts: 1, timeout: "5 seconds", onFailure: "Add" }
  },
  { schedules: [cards], crons: { often: { cron, run: "Notify" } } }
)
class Board extends SqlMachine.Service<Board>()("Board", {
  migrations: ["CREATE TABLE cards (title TEXT PRIMARY KEY) STRICT"],
  ...Contract.merge(Cards, Mail)
}) {}

const jobs = Board.layerJobs({ Send: ({ title }) => Effect.fail(title.length), Ping: () => Effect.void })

it.effect("the cron, timer and failed job of one feature reach the command of another", () =>
  Effect.gen(function* () {
    const board = yield* Board
    const added = board.Add({ title: "" })
    expectTypeOf<Effect.Success<typeof added>>().toEqualTypeOf<number>()
    expectTypeOf<Extract<Effect.Error<typeof added>, string>>().toEqualTypeOf<"Empty">()
    expectTypeOf<keyof typeof board>().toEqualTypeOf<"Add" | "Notify" | "Titles">()
    assert.equal(yield* Effect.flip(added), "Empty")
    for (let second = 0; second < 70; second++) yield* TestClock.adjust("1 second")
    assert.deepEqual(yield* board.Titles(), ["job", "timer"])
  }).pipe(Effect.provide(Layer.provideMerge(jobs, Board.layerMemory)))
)

const state = Schema.Struct({ titles: Schema.Array(Schema.String) })
const InMemory = StateMachine.implement(
  cards,
  {
    Add: { allow, apply: ({ titles }, { title }) => ({ state: { titles: [...titles, title] }, success: 1 }) },
    Titles: { allow, read: ({ titles }) => titles }
  },
  { state }
)
class List extends StateMachine.Service<List>()("List", {
  state,
  initial: { titles: [] },
  crons: { often: { cron, run: "Add", payload: { title: "cron" } } },
  ...Contract.merge(InMemory)
}) {}

it.effect("a machine in memory runs a feature, and keeps the crons of its class", () =>
  Effect.gen(function* () {
    const list = yield* List
    yield* list.Add({ title: "a" })
    for (let second = 0; second < 70; second++) yield* TestClock.adjust("1 second")
    assert.deepEqual(yield* list.Titles(), ["a", "cron"])
  }).pipe(Effect.provide(List.layerMemory))
)

const { implement } = SqlMachine
const Notify = { allow, apply: () => {} }

it("a missing or unknown handler, a missing allow and a repeated cron are refused", () => {
  // @ts-expect-error no handler
  assert.throws(() => implement(mail, {}), '"Notify" needs the function apply')
  // @ts-expect-error no allow
  assert.throws(() => implement(mail, { Notify: { apply: () => {} } }), "needs the function allow")
  // @ts-expect-error not in the contract
  assert.throws(() => implement(mail, { Notify, Sent: {} }), 'the contract has no "Sent"')
  const Again = implement({}, {}, { schedules: [mail], crons: { often: { cron, run: "Ping" } } })
  assert.throws(() => Contract.merge(Mail, Again), "the cron often is defined twice")
})

it("the crons of features and of the class are joined in either order, unless a name repeats", () => {
  const features = { migrations: ["CREATE TABLE cards (title TEXT) STRICT"], ...Contract.merge(Cards, Mail) }
  const ping = { cron, run: "Ping" } as const
  class First extends SqlMachine.Service<First>()("First", { crons: { ping }, ...features }) {}
  class Last extends SqlMachine.Service<Last>()("Last", { ...features, crons: { ping } }) {}
  for (const { internals } of [First, Last])
    assert.deepEqual(
      internals.machine.crons.map(({ label }) => label),
      ["often", "ping"]
    )
  assert.throws(
    () => SqlMachine.Service()("Twice", { ...features, crons: { often: ping } }),
    "the cron often is defined in a feature and in the class"
  )
})

// Mistakes that the compiler finds.
expectTypeOf(() => {
  const Titles = { allow, read: () => [] }
  const options = { schedules: [cards] }
  // @ts-expect-error a wrong success
  implement(cards, { Titles, Add: { allow, apply: () => ({ success: "1" }) } })
  // @ts-expect-error an undeclared error
  implement(cards, { Titles, Add: { allow, apply: () => ({ error: "Full" }) } })
  // @ts-expect-error allow returns nothing
  implement(mail, { Notify: { ...Notify, allow: () => undefined } })
  // @ts-expect-error an asynchronous handler
  implement(mail, { Notify: { allow, apply: async () => {} } })
  // @ts-expect-error the other feature is not named
  implement(mail, { Notify: { allow, apply: (_, __, meta) => meta.schedule("Add", { title: "" }) } })
  // @ts-expect-error a wrong payload
  implement(mail, { Notify: { allow, apply: (_, __, meta) => meta.schedule("Add", { title: 1 }) } }, options)
  // @ts-expect-error the job has no title for its failure command
  implement(mail, { Notify, Ping: { onFailure: "Add" } }, options)
  // @ts-expect-error the cron lacks the payload
  implement(mail, { Notify }, { crons: { often: { cron, run: "Send" } } })
  // @ts-expect-error a wrong state
  StateMachine.implement(mail, { Notify: { allow, apply: () => ({ state: 1 }) } }, { state })
  const inMemory = StateMachine.implement
  // @ts-expect-error a misspelled field of the state
  inMemory(mail, { Notify: { allow, apply: (old) => ({ state: { ...old, titels: [] } }) } }, { state })
  // @ts-expect-error a misspelled option
  inMemory(mail, { Notify: { allow, apply: (old) => ({ state: old }), roel: "operator" } }, { state })
  // @ts-expect-error not in the contract
  inMemory(mail, { Notify: { allow, apply: (old) => ({ state: old }) }, Sent: {} }, { state })
  // No mistake: an error beside a state, a literal, and another feature's command.
  inMemory(
    cards,
    {
      Titles,
      Add: {
        allow,
        apply: (old, { title }, meta) => {
          meta.schedule("Send", { title })
          return title === "" ? { error: "Empty" } : { state: { ...old, titles: [] }, success: 1 }
        }
      }
    },
    { state, schedules: [mail] }
  )
  // @ts-expect-error a feature for another state
  return StateMachine.Service()("Other", { state: Schema.Int, initial: 0, ...InMemory })
}).toBeFunction()
