/**
 * Plants typical bugs in the handlers of in-memory state machines, and checks that an ordinary test of such a
 * state machine fails with a useful message: one that names the command and, where possible, the fix.
 *
 * A user can test a state machine in three ways: with its `layerMemory`, in a cluster from `RaftTest.make`,
 * or with `RaftTest.simulate`. Each test here runs such a user's test, and examines its _report_, the text
 * with which it fails.
 */
import { randomUUID, randomUUIDv7 } from "node:crypto"
import { StateMachine } from "@effect-raft/core"
import { assert, describe, it } from "@effect/vitest"
import { Cause, Effect, Exit, HashMap, Result, Schema } from "effect"
import * as RaftTest from "../../src/RaftTest.ts"

const State = Schema.Struct({ items: Schema.mutable(Schema.Array(Schema.Finite)) })
type State = typeof State.Type

class Refused extends Schema.TaggedError<Refused>()("Refused", {}) {}

/** A handler of the command `Add`, whose payload is the number `n`. */
type Apply = (state: State, n: number) => { state: State } | { error: Refused }

/** Defines a state machine that holds a list of numbers, and whose only command, `Add`, has this handler. */
const defineItems = (apply: Apply) => {
  class Items extends StateMachine.Service<Items>()("test/Items", {
    state: State,
    initial: { items: [] },
    commands: {
      Add: { payload: { n: Schema.Int }, error: Refused, apply: (state, { n }) => apply(state, n) }
    }
  }) {}
  return Items
}
type Items = ReturnType<typeof defineItems>

/** The correct handler. It keeps only the last six numbers, so the state stays small. */
const add = (state: State, n: number) => ({ state: { items: [...state.items.slice(-5), n] } })

/**
 * A time that no test reaches. A handler that compares the clock with it gives the same result everywhere.
 */
const farDeadline = Date.now() + 600_000

let lastUniqueNumber = -1

/**
 * Returns another number in each call, and so on each node. It uses neither a clock nor random numbers, so
 * only a comparison of the nodes can reveal a handler that calls it.
 */
const uniqueNumber = (): number => {
  lastUniqueNumber += 1
  return lastUniqueNumber
}

const clockReport = (called: string) =>
  new RegExp(`handler of Add called ${called}\\(\\).*meta.timestampMillis`)
const randomnessReport = (called: string) =>
  new RegExp(`handler of Add called ${called}\\(\\).*into the payload`)
const mutationReport = /handler of Add changed its state in place/

/** What each faulty handler does wrong, the handler, and the report that it must cause. */
const bugs: ReadonlyArray<{ readonly mistake: string; readonly apply: Apply; readonly report: RegExp }> = [
  {
    mistake: "calls Math.random",
    apply: (state) => add(state, Math.random()),
    report: randomnessReport("Math.random")
  },
  {
    mistake: "calls randomUUID of node:crypto",
    apply: (state) => add(state, randomUUID().length),
    report: randomnessReport("crypto.randomUUID")
  },
  {
    mistake: "calls randomUUIDv7",
    apply: (state) => add(state, randomUUIDv7().length),
    report: randomnessReport("crypto.randomUUIDv7")
  },
  {
    mistake: "calls getRandomValues",
    apply: (state) => add(state, crypto.getRandomValues(new Uint8Array(1)).length),
    report: randomnessReport("crypto.getRandomValues")
  },
  {
    mistake: "stores Date.now in whole seconds",
    apply: (state) => add(state, Math.floor(Date.now() / 1000)),
    report: clockReport("Date.now")
  },
  {
    mistake: "uses Date.now only in a condition",
    apply: (state, n) => (Date.now() > farDeadline ? { error: new Refused() } : add(state, n)),
    report: clockReport("Date.now")
  },
  {
    mistake: "calls new Date()",
    apply: (state) => add(state, new Date().getFullYear()),
    report: clockReport("new Date")
  },
  {
    mistake: "calls performance.now",
    apply: (state) => add(state, Math.sign(performance.now())),
    report: clockReport("performance.now")
  },
  {
    mistake: "calls process.hrtime",
    apply: (state) => add(state, process.hrtime().length),
    report: clockReport("process.hrtime")
  },
  {
    mistake: "mutates the state",
    apply: (state, n) => {
      state.items.push(n)
      return { state }
    },
    report: mutationReport
  },
  // The remaining bugs affect only one of the numbers from 1 to 8 that the tests add.
  {
    mistake: "mutates the state and then returns an error",
    apply: (state, n) => {
      if (n !== 5) return add(state, n)
      state.items.push(-1)
      return { error: new Refused() }
    },
    report: mutationReport
  },
  {
    mistake: "returns a state that its Schema rejects",
    apply: (state, n) => add(state, n === 7 ? NaN : n),
    report: /handler of Add returned a state that its Schema rejects[^]*items/
  },
  { mistake: "throws", apply: (state, n) => (n === 7 ? assert.fail("oops") : add(state, n)), report: /oops/ }
]

/** Adds the numbers from 1 to 8 in order, and ignores the error `Refused`. */
const addEightNumbers = (items: Items["Service"]) =>
  Effect.forEach([1, 2, 3, 4, 5, 6, 7, 8], (n) =>
    Effect.catchTag(items.Add({ n }), "Refused", () => Effect.void)
  )

/** A user's test in each of the three styles. All add the numbers from 1 to 8, and assert nothing. */
const userTests: Record<
  "layerMemory" | "make" | "simulate",
  (machine: Items) => Effect.Effect<unknown, unknown>
> = {
  layerMemory: (machine: Items) => Effect.provide(machine.use(addEightNumbers), machine.layerMemory),
  make: (machine: Items) =>
    Effect.scoped(Effect.flatMap(RaftTest.make(machine), ({ client }) => addEightNumbers(client(machine)))),
  simulate: (machine: Items) =>
    RaftTest.simulate(
      machine,
      RaftTest.workload(machine, { next: ({ count }) => ({ _tag: "Add", n: 1 + (count % 8) }) }),
      { runs: 1, faults: "none", duration: "2 seconds", size: 3, clients: 1, operationsPerSecond: 20 }
    )
}

/** Runs a user's test, and returns the text with which it fails, or "passes". */
const reportOf = <A, E>(test: Effect.Effect<A, E>) =>
  Effect.map(Effect.exit(test), (exit) => (Exit.isSuccess(exit) ? "passes" : Cause.pretty(exit.cause)))

describe.each(Object.entries(userTests))("a test with %s", (_, userTest) => {
  it.effect("accepts a handler that makes a Date from a number, and leaves the globals as they were", () =>
    Effect.gen(function* () {
      // The checks replace these globals to detect their use.
      const globals = [Date, Date.now, Math.random]
      const machine = defineItems((state, n) => add(state, new Date(n).getTime()))
      assert.strictEqual(yield* reportOf(userTest(machine)), "passes")
      assert.deepStrictEqual([Date, Date.now, Math.random], globals)
    })
  )

  for (const { mistake, apply, report } of bugs)
    it.effect(`reports a handler that ${mistake}`, () =>
      Effect.gen(function* () {
        assert.match(yield* reportOf(userTest(defineItems(apply))), report)
      })
    )
})

describe("the checks of a state", () => {
  it.effect(
    "a correct state machine with classes, errors, Results and Dates in its state is accepted",
    () => {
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
                // A snapshot turns this instance into a plain object, which must not count as a difference.
                plain: new Key({ n }),
                result: n === 1 ? Result.succeed(new Date(n)) : Result.fail(new Refused()),
                exit: n === 1 ? Exit.succeed(n) : Exit.fail(new Refused())
              }),
              // The check for `new Date()` must not change how a Date looks to the handler.
              success: new Date(n).constructor === Date
            })
          }
        }
      }) {}
      return Effect.gen(function* () {
        const client = (yield* RaftTest.make(Rich)).client(Rich)
        // 1 stores successes, and 2 stores failures.
        for (const n of [1, 2]) assert.isTrue(yield* client.Add({ n }))
      })
    }
  )

  it.effect("a field that the state's Schema lacks is reported, because a snapshot would drop it", () =>
    Effect.gen(function* () {
      const stateWithExtraField = { name: "a", count: 1 } as { name: string }
      class Lossy extends StateMachine.Service<Lossy>()("test/Lossy", {
        state: Schema.Struct({ name: Schema.String }),
        initial: { name: "" },
        commands: { Set: { apply: () => ({ state: stateWithExtraField }) } }
      }) {}
      const test = Effect.flatMap(RaftTest.make(Lossy, { size: 1 }), ({ client }) => client(Lossy).Set())
      assert.match(
        yield* reportOf(Effect.scoped(test)),
        /state\.count is 1 .* but undefined after a snapshot/
      )
    })
  )

  it.effect("a migration that mutates the previous state is reported", () =>
    Effect.gen(function* () {
      class Next extends StateMachine.Service<Next>()("test/Items", {
        previous: defineItems(add),
        migrate: (state) => {
          state.items.push(0)
          return state
        },
        commands: { Keep: { apply: (state) => ({ state }) } }
      }) {}
      const test = Effect.flatMap(RaftTest.make(Next, { size: 1 }), ({ client }) => client(Next).Keep())
      assert.match(yield* reportOf(Effect.scoped(test)), /migration to version 1 changed its state in place/)
    })
  )
})

describe("if the states of the nodes diverge", () => {
  it.effect.each(["make", "simulate"] as const)(
    "%s names the first command after which they differ, and the field",
    (style) =>
      Effect.gen(function* () {
        // The nodes store different numbers from the third command on.
        const machine = defineItems((state, n) => add(state, n < 3 ? n : uniqueNumber()))
        assert.match(
          yield* reportOf(userTests[style](machine)),
          /diverged after .*"n":3.* state\.items\[2\] is \d+ on n\d and \d+ on n\d/
        )
      })
  )

  /**
   * `Fill` makes the state far larger than the 16 KiB up to which it is compared after every command (see
   * HandlerChecks.ts). `Hold` then gives one seat a different number on each node.
   */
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
      Hold: { apply: (seats) => ({ state: HashMap.set(seats, "a1", { number: uniqueNumber() }) }) }
    }
  }) {}

  it.effect(
    "at the last command, the test fails even if the state is too large to compare after every command",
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
  const machine = defineItems(add)
  const hasNoFour = ({ items }: State) => !items.includes(4)

  it.effect("that returns false fails a test with make, which names the command and the state", () =>
    Effect.gen(function* () {
      const test = Effect.flatMap(
        RaftTest.make(machine, { invariants: [RaftTest.invariant(machine, hasNoFour)] }),
        ({ client }) => addEightNumbers(client(machine))
      )
      assert.match(
        yield* reportOf(Effect.scoped(test)),
        /invariant of test\/Items does not hold after .*"n":4.*the state is .*\[1,2,3,4\]/
      )
    })
  )

  /** Returns the report of a simulation with this invariant, whose clients keep adding 4. */
  const simulateAddingFours = (invariant: (state: State) => boolean | void) => {
    const workload = RaftTest.workload(machine, { next: () => ({ _tag: "Add", n: 4 }), invariant })
    return reportOf(RaftTest.simulate(machine, workload, { runs: 1, faults: "none" }))
  }

  it.effect("that returns false fails a simulation", () =>
    Effect.gen(function* () {
      assert.match(yield* simulateAddingFours(hasNoFour), /does not hold after .*"n":4/)
    })
  )

  it.effect("that throws fails a simulation with the error's message", () =>
    Effect.gen(function* () {
      const report = yield* simulateAddingFours((state) => assert.isTrue(hasNoFour(state), "oversold"))
      assert.match(report, /does not hold.*oversold/)
    })
  )
})
