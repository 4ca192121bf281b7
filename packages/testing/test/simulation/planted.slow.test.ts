/** Each mistake that a handler can make is reported by an ordinary test, with the command and what to do. */
import { randomUUID, randomUUIDv7 } from "node:crypto"
import { StateMachine } from "@effect-raft/core"
import { assert, describe, it } from "@effect/vitest"
import { Cause, Effect, Exit, HashMap, Result, Schema } from "effect"
import * as RaftTest from "../../src/RaftTest.ts"

const State = Schema.Struct({ items: Schema.mutable(Schema.Array(Schema.Finite)) })
type State = typeof State.Type
class Refused extends Schema.TaggedError<Refused>()("Refused", {}) {}
type Apply = (state: State, n: number) => { state: State } | { error: Refused }

const machineOf = (apply: Apply) => {
  class Items extends StateMachine.Service<Items>()("test/Items", {
    state: State,
    initial: { items: [] },
    commands: {
      Add: { payload: { n: Schema.Int }, error: Refused, apply: (state, { n }) => apply(state, n) }
    }
  }) {}
  return Items
}
type Items = ReturnType<typeof machineOf>

const add = (state: State, n: number) => ({ state: { items: [...state.items.slice(-5), n] } })
const deadline = Date.now() + 600_000
let calls = 0

const time = (name: string) => new RegExp(`handler of Add called ${name}\\(\\).*meta.timestampMillis`)
const randomness = (name: string) => new RegExp(`handler of Add called ${name}\\(\\).*into the payload`)
const mutation = /handler of Add changed its state in place/

const mistakes: ReadonlyArray<readonly [name: string, apply: Apply, report: RegExp]> = [
  ["Math.random", (state) => add(state, Math.random()), randomness("Math.random")],
  ["randomUUID of node:crypto", (state) => add(state, randomUUID().length), randomness("crypto.randomUUID")],
  ["randomUUIDv7", (state) => add(state, randomUUIDv7().length), randomness("crypto.randomUUIDv7")],
  [
    "getRandomValues",
    (state) => add(state, crypto.getRandomValues(new Uint8Array(1)).length),
    randomness("crypto.getRandomValues")
  ],
  ["Date.now in seconds", (state) => add(state, Math.floor(Date.now() / 1000)), time("Date.now")],
  [
    "Date.now in a condition",
    (state, n) => (Date.now() > deadline ? { error: new Refused() } : add(state, n)),
    time("Date.now")
  ],
  ["new Date()", (state) => add(state, new Date().getFullYear()), time("new Date")],
  ["performance.now", (state) => add(state, Math.sign(performance.now())), time("performance.now")],
  ["process.hrtime", (state) => add(state, process.hrtime().length), time("process.hrtime")],
  ["a mutation", (state, n) => (state.items.push(n), { state }), mutation],
  [
    "a mutation before an error",
    (state, n) => (n === 5 ? (state.items.push(-1), { error: new Refused() }) : add(state, n)),
    mutation
  ],
  [
    "a state that its Schema rejects",
    (state, n) => add(state, n === 7 ? NaN : n),
    /handler of Add returned a state that its Schema rejects[^]*items/
  ],
  ["an exception", (state, n) => (n === 7 ? assert.fail("oops") : add(state, n)), /oops/]
]

const addAll = (items: Items["Service"]) =>
  Effect.forEach([1, 2, 3, 4, 5, 6, 7, 8], (n) =>
    Effect.catchTag(items.Add({ n }), "Refused", () => Effect.void)
  )

const tests: Record<
  "layerMemory" | "make" | "simulate",
  (machine: Items) => Effect.Effect<unknown, unknown>
> = {
  layerMemory: (machine: Items) => Effect.provide(machine.use(addAll), machine.layerMemory),
  make: (machine: Items) =>
    Effect.scoped(Effect.flatMap(RaftTest.make(machine), ({ client }) => addAll(client(machine)))),
  simulate: (machine: Items) =>
    RaftTest.simulate(
      machine,
      RaftTest.workload(machine, { next: ({ count }) => ({ _tag: "Add", n: 1 + (count % 8) }) }),
      { runs: 1, faults: "none", duration: "2 seconds", size: 3, clients: 1, operationsPerSecond: 20 }
    )
}

const reportOf = <A, E>(test: Effect.Effect<A, E>) =>
  Effect.map(Effect.exit(test), (exit) => (Exit.isSuccess(exit) ? "passes" : Cause.pretty(exit.cause)))

describe.each(Object.entries(tests))("%s", (_, test) => {
  it.effect("passes a correct handler that makes a Date of a number", () =>
    Effect.gen(function* () {
      const globals = [Date, Date.now, Math.random]
      assert.strictEqual(
        yield* reportOf(test(machineOf((state, n) => add(state, new Date(n).getTime())))),
        "passes"
      )
      assert.deepStrictEqual([Date, Date.now, Math.random], globals)
    })
  )
  for (const [name, apply, report] of mistakes)
    it.effect(`reports ${name}`, () =>
      Effect.map(reportOf(test(machineOf(apply))), (text) => assert.match(text, report))
    )
})

it.effect("a correct machine with classes, errors, Results and Dates in its state passes", () => {
  class Key extends Schema.Class<Key>("Key")({ n: Schema.Int }) {
    next() {
      return this.n + 1
    }
  }
  class Rich extends StateMachine.Service<Rich>()("test/Rich", {
    state: Schema.HashMap(
      Key,
      Schema.Struct({
        plain: Schema.Struct({ n: Schema.Int }),
        result: Schema.Result(Schema.Date, Refused),
        exit: Schema.Exit(Schema.Int, Refused, Schema.Never)
      })
    ),
    initial: HashMap.empty(),
    commands: {
      Add: {
        payload: { n: Schema.Int },
        success: Schema.Boolean,
        apply: (state, { n }) => ({
          state: HashMap.set(state, new Key({ n }), {
            plain: new Key({ n }),
            result: n === 1 ? Result.succeed(new Date(n)) : Result.fail(new Refused()),
            exit: n === 1 ? Exit.succeed(n) : Exit.fail(new Refused())
          }),
          success: new Date(n).constructor === Date
        })
      }
    }
  }) {}
  return Effect.gen(function* () {
    const client = (yield* RaftTest.make(Rich)).client(Rich)
    for (const n of [1, 2]) assert.isTrue(yield* client.Add({ n }))
  })
})

it.effect("a field that a snapshot drops is reported", () => {
  const state = { name: "a", count: 1 } as { name: string }
  const report = /state\.count is 1 .* but undefined after a snapshot/
  class Lossy extends StateMachine.Service<Lossy>()("test/Lossy", {
    state: Schema.Struct({ name: Schema.String }),
    initial: { name: "" },
    commands: { Set: { apply: () => ({ state }) } }
  }) {}
  const test = Effect.flatMap(RaftTest.make(Lossy, { size: 1 }), ({ client }) => client(Lossy).Set())
  return Effect.map(reportOf(Effect.scoped(test)), (text) => assert.match(text, report))
})

it.effect("a migration that changes the previous state is reported", () => {
  class Next extends StateMachine.Service<Next>()("test/Items", {
    previous: machineOf(add),
    migrate: (state) => (state.items.push(0), state),
    commands: { Keep: { apply: (state) => ({ state }) } }
  }) {}
  const test = Effect.flatMap(RaftTest.make(Next, { size: 1 }), ({ client }) => client(Next).Keep())
  return Effect.map(reportOf(Effect.scoped(test)), (text) =>
    assert.match(text, /migration to version 1 changed its state in place/)
  )
})

describe("a divergence", () => {
  it.effect.each(["make", "simulate"] as const)("names the first command and the field: %s", (name) =>
    Effect.map(reportOf(tests[name](machineOf((state, n) => add(state, n < 3 ? n : calls++)))), (text) =>
      assert.match(text, /diverged after .*"n":3.* state\.items\[2\] is \d+ on n\d and \d+ on n\d/)
    )
  )

  class Seats extends StateMachine.Service<Seats>()("test/Seats", {
    state: Schema.HashMap(Schema.String, Schema.Struct({ number: Schema.Int })),
    initial: HashMap.empty(),
    commands: {
      Fill: {
        apply: () => ({
          state: HashMap.fromIterable(
            Array.from({ length: 4000 }, (_, number) => [`seat ${number}`, { number }] as const)
          )
        })
      },
      Hold: { apply: (seats) => ({ state: HashMap.set(seats, "a1", { number: calls++ }) }) }
    }
  }) {}

  it.effect(
    "by the last command is found at the end, also in a state that is too large to compare each time",
    () =>
      Effect.gen(function* () {
        const test = Effect.flatMap(RaftTest.make(Seats), ({ client }) =>
          Effect.andThen(client(Seats).Fill(), client(Seats).Hold())
        )
        assert.match(
          yield* reportOf(Effect.scoped(test)),
          /"Hold".* state\["a1"\]\.number is \d+ on n\d and \d+ on n\d/
        )
      })
  )
})

describe("an invariant", () => {
  const machine = machineOf(add)
  const invariant = ({ items }: State) => !items.includes(4)
  const report = /invariant of test\/Items does not hold after .*"n":4.*the state is .*\[1,2,3,4\]/

  it.effect("fails a test at the command that breaks it", () =>
    Effect.gen(function* () {
      const test = Effect.flatMap(
        RaftTest.make(machine, { invariants: [RaftTest.invariant(machine, invariant)] }),
        ({ client }) => addAll(client(machine))
      )
      assert.match(yield* reportOf(Effect.scoped(test)), report)
    })
  )

  it.effect("fails a simulation, also by throwing", () =>
    Effect.gen(function* () {
      const workload = {
        next: () => ({ _tag: "Add", n: 4 }) as const,
        invariant: (state: State) => assert.isTrue(invariant(state), "oversold")
      }
      assert.match(
        yield* reportOf(
          RaftTest.simulate(machine, RaftTest.workload(machine, workload), { runs: 1, faults: "none" })
        ),
        /does not hold.*oversold/
      )
    })
  )
})
