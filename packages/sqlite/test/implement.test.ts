/**
 * Tests `SqlMachine.implement` and `StateMachine.implement`, with which a state machine is put together from
 * features. A _contract_ has the Schemas of some commands, queries and jobs. A _feature_ is a contract with
 * its handlers and crons, as `implement` returns it. `Contract.merge` joins features, and the result is
 * spread into the definition of the machine's class.
 *
 * The machines run on `layerMemory` and on virtual time. The checks at the end are only for the compiler.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as Contract from "@effect-raft/core/Contract"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import { Cron, Effect, Layer, Schema } from "effect"
import { TestClock } from "effect/testing"
import * as SqlMachine from "../src/SqlMachine.ts"

const payload = { title: Schema.String }

/** The contract of a feature that stores the titles of cards. */
const cards = {
  commands: { Add: { payload, success: Schema.Int, error: Schema.Literal("Empty") } },
  queries: { Titles: { success: Schema.Array(Schema.String) } }
}

/** The contract of a second feature. Its job `Send` has the same payload as `Add`, and `Ping` has none. */
const mail = { commands: { Notify: {} }, jobs: { Send: { payload }, Ping: {} } }

/** An `allow` rule that lets everyone in. `implement` requires a rule for each command and query. */
const allow = () => true

/** Fires every minute. */
const cron = Cron.parseUnsafe("* * * * *")

/** Lets 70 seconds pass, in which `cron` fires once, and what it has scheduled has time to run. */
const passOneCronRun = Effect.gen(function* () {
  for (let second = 0; second < 70; second++) yield* TestClock.adjust("1 second")
})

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

/**
 * The cron runs `Notify`, which reaches `Add` of the other feature in two ways:
 *
 * - It schedules the job `Send`, whose failure runs `Add` with the job's title, "job".
 * - It schedules `Add` as a timer. The title is the kind of `Notify`'s caller, which is "timer" for a cron.
 *
 * The option `schedules` names the contracts of other features whose commands this one may schedule.
 */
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

/** `Send` always fails. */
const jobs = Board.layerJobs({ Send: ({ title }) => Effect.fail(title.length), Ping: () => Effect.void })

const boardWithJobs = Layer.provideMerge(jobs, Board.layerMemory)

it.effect(
  "a machine has the methods of all its features, with the results and errors of their contracts",
  () =>
    Effect.gen(function* () {
      const board = yield* Board
      const added = board.Add({ title: "" })
      expectTypeOf<Effect.Success<typeof added>>().toEqualTypeOf<number>()
      expectTypeOf<Extract<Effect.Error<typeof added>, string>>().toEqualTypeOf<"Empty">()
      expectTypeOf<keyof typeof board>().toEqualTypeOf<"Add" | "Notify" | "Titles">()
      assert.equal(yield* Effect.flip(added), "Empty")
    }).pipe(Caller.asServer, Effect.provide(boardWithJobs))
)

it.effect("a feature's cron runs, and its timer and its failed job call the command of another feature", () =>
  Effect.gen(function* () {
    const board = yield* Board
    yield* passOneCronRun
    assert.deepEqual(yield* board.Titles(), ["job", "timer"])
  }).pipe(Caller.asServer, Effect.provide(boardWithJobs))
)

const state = Schema.Struct({ titles: Schema.Array(Schema.String) })

/** The contract `cards` again, as a feature of an in-memory state machine. */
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

it.effect("an in-memory state machine runs a feature's handlers, and also the crons of its own class", () =>
  Effect.gen(function* () {
    const list = yield* List
    yield* list.Add({ title: "a" })
    yield* passOneCronRun
    assert.deepEqual(yield* list.Titles(), ["a", "cron"])
  }).pipe(Caller.asServer, Effect.provide(List.layerMemory))
)

const { implement } = SqlMachine

/** A valid handler for the only command of `mail`. */
const Notify = { allow, apply: () => {} }

describe("implement throws", () => {
  it("if a command has no handler", () => {
    // @ts-expect-error no handler
    assert.throws(() => implement(mail, {}), '"Notify" needs the function apply')
  })

  it("if a handler has no allow rule", () => {
    // @ts-expect-error no allow
    assert.throws(() => implement(mail, { Notify: { apply: () => {} } }), "needs the function allow")
  })

  it("if a feature of a SQL machine is given a state", () => {
    // @ts-expect-error only an in-memory machine has one
    assert.throws(() => implement(mail, { Notify }, { state }), "state")
  })

  it("if a handler is not in the contract", () => {
    // @ts-expect-error not in the contract
    assert.throws(() => implement(mail, { Notify, Sent: {} }), 'the contract has no "Sent"')
  })
})

describe("a rule that is a method of a class, and that a spread would lose, is refused", () => {
  class Handler {
    readonly apply = () => {}
    allow() {
      return false
    }
  }
  class Rules {
    readonly operate = () => false
    session() {
      return false
    }
  }

  it("in the handlers of a feature", () => {
    assert.throws(() => implement(mail, { Notify: new Handler() }), '"Notify" in the handlers inherits allow')
  })

  it("in a command of a definition", () => {
    const definition = { migrations: [], commands: { Notify: new Handler() } }
    assert.throws(() => SqlMachine.Service()("Mail", definition), "commands.Notify inherits allow")
  })

  it("in the rules of a machine", () => {
    const definition = { migrations: [], allow: new Rules(), commands: { Notify } }
    assert.throws(() => SqlMachine.Service()("Mail", definition), "allow inherits session")
  })
})

describe("the crons of a machine with features", () => {
  // Of these features, `Mail` has a cron, which is named "often".
  const features = { migrations: ["CREATE TABLE cards (title TEXT) STRICT"], ...Contract.merge(Cards, Mail) }
  const ping = { cron, run: "Ping" } as const

  it("are those of the features and of the class, whichever comes first in the definition", () => {
    class CronsFirst extends SqlMachine.Service<CronsFirst>()("First", { crons: { ping }, ...features }) {}
    class CronsLast extends SqlMachine.Service<CronsLast>()("Last", { ...features, crons: { ping } }) {}
    for (const { internals } of [CronsFirst, CronsLast])
      assert.deepEqual(
        internals.machine.crons.map(({ label }) => label),
        ["often", "ping"]
      )
  })

  it("must not have the same name in two features", () => {
    const WithSameCron = implement({}, {}, { schedules: [mail], crons: { often: ping } })
    assert.throws(() => Contract.merge(Mail, WithSameCron), "the cron often is defined twice")
  })

  it("must not have the same name in a feature and in the class", () => {
    assert.throws(
      () => SqlMachine.Service()("Twice", { ...features, crons: { often: ping } }),
      "the cron often is defined in a feature and in the class"
    )
  })
})

/** The untyped functions of a kind of machine, because the compiler refuses some of the mistakes below. */
const kinds = [
  {
    kind: "an in-memory machine",
    makeFeature: (contract: object, handlers: object, options?: object) =>
      StateMachine.implement(contract, handlers as never, { state, ...options }),
    define: (parts: object) =>
      StateMachine.Service<never>()("Club", { state, initial: { titles: [] }, ...parts } as never)
  },
  {
    kind: "a SQL machine",
    makeFeature: (contract: object, handlers: object, options?: object) =>
      implement(contract, handlers as never, options),
    define: (parts: object) => SqlMachine.Service<never>()("Club", { migrations: [], ...parts })
  }
]

describe.each(kinds)("a cron that is declared for $kind", ({ define, makeFeature }) => {
  const crons = { billing: { cron, run: "Bill" } }
  const billing = { commands: { Bill: {} } }
  const handlers = { Bill: Notify }
  const Billing = makeFeature(billing, handlers, { crons })
  /** Makes another feature, whose cron runs `Tidy`. */
  const makeTidying = (label: string) =>
    makeFeature({ commands: { Tidy: {} } }, { Tidy: Notify }, { crons: { [label]: { cron, run: "Tidy" } } })
  const Tidying = makeTidying("tidying")
  const Namesake = makeTidying("billing")
  const WithoutCron = makeFeature(billing, handlers)
  const OnlyCron = makeFeature({}, {}, { crons })
  const commands = { ...Billing.commands, ...Tidying.commands }
  const billingWithCrons = { ...billing, crons }

  const isMissing = "Club: a feature declares crons.billing, but the definition has lost it"
  const isCommandMissing = "Club: a feature declares commands.Bill, but the definition has lost it"
  const isMisplaced = "the contract has crons, which belong in the last argument"

  it.each<readonly [mistake: string, makeParts: () => object, message: string]>([
    ["only its feature's commands are listed", () => ({ commands: Billing.commands }), isMissing],
    ["only another feature is spread whole", () => ({ ...Tidying, commands }), isMissing],
    [
      "only another feature's cron of the same name is listed",
      () => ({ ...Namesake, commands: { ...Billing.commands, ...Namesake.commands } }),
      isMissing
    ],
    [
      "only its feature's jobs are listed",
      () => ({ ...WithoutCron, jobs: makeFeature({ jobs: { Mail: {} } }, {}, { crons }).jobs }),
      isMissing
    ],
    [
      "only the commands of a merge are listed",
      () => ({ commands: Contract.merge(WithoutCron, OnlyCron).commands }),
      isMissing
    ],
    ["it is in a contract", () => makeFeature(billingWithCrons, handlers), isMisplaced],
    [
      "it is in a merged contract",
      () => makeFeature(Contract.merge(billingWithCrons), handlers),
      isMisplaced
    ],
    ["it is alone in a contract", () => makeFeature({ crons }, {}), isMisplaced],
    [
      "it is in a contract and in the options",
      () => makeFeature(billingWithCrons, handlers, { crons }),
      isMisplaced
    ],
    ["a second feature is spread", () => ({ ...Billing, ...Tidying }), isCommandMissing],
    [
      "a second feature is spread, with the commands of both",
      () => ({ ...Billing, ...Tidying, commands }),
      isMissing
    ],
    ["two spreads are merged", () => Contract.merge({ ...Billing, ...Tidying, commands }), isMissing]
  ])("makes the definition throw if %s", (_, makeParts, message) => {
    assert.throws(() => define(makeParts()), message)
  })

  it.each<readonly [way: string, makeParts: () => object]>([
    ["its feature is spread", () => Billing],
    ["merges are nested", () => Contract.merge(Contract.merge(WithoutCron, OnlyCron), {})],
    ["it is merged with a job", () => Contract.merge(Billing, { jobs: { Mail: {} } })],
    [
      "the class repeats it",
      () => ({ commands: Billing.commands, crons: { billing: { cron, run: "Bill" } } })
    ],
    ["it is merged as a part of its own", () => Contract.merge(WithoutCron, { jobs: {}, crons })]
  ])("is a cron of the machine if %s", (_, makeParts) => {
    const labels = define(makeParts()).internals.machine.crons.map(({ label }) => label)
    assert.deepEqual(labels, ["billing"])
  })
})

describe.each(kinds)("the definition of $kind", ({ define, makeFeature }) => {
  const billing = { commands: { Bill: {} } }
  const handlers = { Bill: Notify }
  const Billing = makeFeature(billing, handlers)
  const Tidying = makeFeature({ commands: { Tidy: {} } }, { Tidy: Notify })
  const Counting = makeFeature(
    { commands: { Reset: {} }, queries: { Count: { success: Schema.Int } } },
    { Reset: Notify, Count: { allow, read: () => 0 } }
  )

  it.each<readonly [mistake: string, makeParts: () => object, message: string]>([
    [
      "a contract has the machine's allow",
      () => makeFeature({ ...billing, allow: { operate: () => false } }, handlers),
      "the contract has allow, which belongs in the state machine's definition"
    ],
    [
      "the handlers have the machine's allow",
      () => makeFeature(billing, { ...handlers, allow: { operate: () => false } }),
      "the handlers have allow, which belongs in the state machine's definition"
    ],
    [
      "the handlers have crons",
      () => makeFeature(billing, { ...handlers, crons: {} }),
      "the handlers have crons, which belong in the last argument"
    ],
    [
      "a contract is a module with other exports",
      // Any namespace from `import * as` serves here.
      () => makeFeature(Contract, {}),
      "Pass an object with only its commands, queries and jobs"
    ],
    [
      "a contract misspells jobs",
      () => makeFeature({ ...billing, jobz: {} }, handlers),
      "did you mean jobs?"
    ],
    [
      "a contract's jobs are a function",
      () => makeFeature({ jobs: () => ({}) }, {}),
      "jobs must be an object"
    ],
    [
      "a merged contract's jobs are a function",
      () => Contract.merge(Billing, { jobs: (() => ({})) as never }),
      "jobs must be an object"
    ],
    [
      "a handler would replace the rule in a contract",
      () => makeFeature({ commands: { Bill: { allow: () => false } } }, handlers),
      '"Bill" has allow both in the contract and in the handlers; keep it only in the handlers'
    ],
    [
      "a job's handler is given to implement",
      () => makeFeature({ jobs: { Mail: {} } }, { Mail: () => Effect.void }),
      '"Mail" in the handlers must be an object'
    ],
    ["a second feature is spread", () => ({ ...Billing, ...Tidying }), "declares commands.Bill"],
    [
      "a second feature has the same command",
      () => ({ ...Billing, ...makeFeature(billing, handlers) }),
      "declares commands.Bill"
    ],
    ["two spreads are merged", () => Contract.merge({ ...Billing, ...Tidying }), "declares commands.Bill"],
    [
      "commands follow a spread",
      () => ({ ...Billing, commands: { Tidy: Notify } }),
      "declares commands.Bill"
    ],
    [
      "only a feature's commands are listed",
      () => ({ commands: Counting.commands }),
      "declares queries.Count"
    ],
    [
      "a cron's payload has an undeclared field",
      () => ({ ...Billing, crons: { billing: { cron, run: "Bill", payload: { days: 1 } } } }),
      'the payload of the cron "billing" has an unknown field "days"'
    ]
  ])("throws if %s", (_, makeParts, message) => {
    assert.throws(() => define(makeParts()), message)
  })

  it.each<readonly [way: string, parts: object]>([
    [
      "combines two features by hand",
      { ...Billing, ...Tidying, commands: { ...Billing.commands, ...Tidying.commands } }
    ],
    ["replaces a feature's command in the class", { ...Billing, commands: { Bill: Notify, Tidy: Notify } }],
    [
      "implements only a part of a merged contract",
      Contract.merge(
        makeFeature({ commands: Contract.merge(billing, { queries: cards.queries }).commands }, handlers),
        Tidying
      )
    ]
  ])("is accepted if it %s", (_, parts) => {
    assert.containsAllKeys(define(parts).internals.machine.definition.commands, ["Bill", "Tidy"])
  })
})

// Invalid features that the compiler must reject. This function is type-checked, but never called.
expectTypeOf(() => {
  // Features of a SQL machine.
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
  // @ts-expect-error `Add` belongs to another feature, which `schedules` does not name
  implement(mail, { Notify: { allow, apply: (_, __, meta) => meta.schedule("Add", { title: "" }) } })
  // @ts-expect-error a wrong payload
  implement(mail, { Notify: { allow, apply: (_, __, meta) => meta.schedule("Add", { title: 1 }) } }, options)
  // @ts-expect-error the job `Ping` lacks the title that its failure command needs
  implement(mail, { Notify, Ping: { onFailure: "Add" } }, options)
  // @ts-expect-error the cron lacks the payload
  implement(mail, { Notify }, { crons: { often: { cron, run: "Send" } } })
  // @ts-expect-error the machine's rule is in the contract
  implement({ ...mail, allow: { operate: allow } }, { Notify })
  // @ts-expect-error a misspelled field of a method
  implement({ commands: { Notify: { payload: {}, sucess: Schema.Int } } }, { Notify })
  // @ts-expect-error a job has no result
  implement({ jobs: { Ping: { success: Schema.Int } } }, {})
  // @ts-expect-error the machine's rule is in a merged part
  Contract.merge(cards, { ...mail, allow: { operate: allow } })

  // Features of an in-memory state machine.
  // @ts-expect-error a wrong state
  StateMachine.implement(mail, { Notify: { allow, apply: () => ({ state: 1 }) } }, { state })
  const inMemory = StateMachine.implement
  // @ts-expect-error a misspelled field of the state
  inMemory(mail, { Notify: { allow, apply: (old) => ({ state: { ...old, titels: [] } }) } }, { state })
  // @ts-expect-error a misspelled option
  inMemory(mail, { Notify: { allow, apply: (old) => ({ state: old }), roel: "operator" } }, { state })
  // @ts-expect-error not in the contract
  inMemory(mail, { Notify: { allow, apply: (old) => ({ state: old }) }, Sent: {} }, { state })
  // @ts-expect-error a misspelled field of the contract
  inMemory({ commands: {}, jobz: {} }, {}, { state })
  // This one is valid. Its handler returns either a literal error or a new state, and schedules the job of
  // another feature.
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
