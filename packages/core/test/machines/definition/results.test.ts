/**
 * Node runs TypeScript without checking its types, so a function in the definition of a state machine may
 * return anything: a Promise, an Effect, a bare state or nothing. These tests check that the library then
 * says which function is wrong and how to fix it, and that the state and the node suffer as little as
 * possible.
 *
 * The definitions bypass the compiler with casts. Their state is either an immutable value with a Schema, or
 * a `Structure`, which handlers change in place. In the tables, `message` is a part of the expected error.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Caller from "../../../src/Caller.ts"
import { type RaftError, specificOf } from "../../../src/RaftError.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"

/** The methods that the machines here may have. `Slip` is the command with the faulty handler. */
type Methods = Record<"Add" | "Slip" | "Total" | "state", () => Effect.Effect<unknown, RaftError>> & {
  readonly Items: (payload: () => object) => Stream.Stream<unknown, RaftError>
}
interface State {
  total: number
}
type Machine = StateMachine.Class<"Slips", "test/Slips", State, never, Methods>

/** Defines a machine without checking the types of its definition. */
const define = (definition: object) =>
  StateMachine.Service()("test/Slips", definition as never) as unknown as Machine

const StateSchema = Schema.Struct({ total: Schema.Int })
const totalQuery = { success: Schema.Int, read: ({ total }: State) => total }

/** Parts of a definition. `commands` are added to those of the machine, and all others replace its own. */
interface Parts {
  readonly commands?: object
  readonly [part: string]: unknown
}

/** A counter with an immutable state and the command `Add`. */
const schemaCounter = ({ commands, ...overrides }: Parts = {}) =>
  define({
    state: StateSchema,
    initial: { total: 0 },
    commands: { Add: { apply: ({ total }: State) => ({ state: { total: total + 1 } }) }, ...commands },
    queries: { Total: totalQuery },
    ...overrides
  })

const structure: StateMachine.Structure<State> = {
  snapshot: ({ total }) => [Uint8Array.of(total)],
  restore: () => {
    const restored = { total: 0 }
    return {
      add: (chunk) => {
        restored.total = chunk[0]!
      },
      finish: () => restored
    }
  }
}

/** A counter whose state is a `Structure`, with no commands of its own. */
const structureCounter = ({ commands = {}, ...overrides }: Parts) =>
  define({
    state: structure,
    initial: () => ({ total: 0 }),
    commands,
    queries: { Total: totalQuery },
    ...overrides
  })

/** The library must also handle the rejection of a Promise that it refuses, or else Vitest fails the run. */
const rejectedPromise = () => Promise.reject(new Error("later"))

/** Its field is named `state`, so a bare instance could be mistaken for the result `{ state }`. */
class Closed extends Schema.TaggedError<Closed>()("Closed", { state: Schema.String }) {}

/** Runs `effect` without printing its logs, and returns the lines that it has logged as errors. */
const captureErrorLogs = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.suspend(() => {
    const logs = LogCapture.make()
    return Effect.map(Effect.provide(effect, logs.layer), () => logs.linesAt("Error"))
  })

type Body = (methods: Methods) => Effect.Effect<unknown, unknown>

/** Starts a machine, and runs the body of a test with its methods. */
type Run = (machine: Machine, body: Body) => Effect.Effect<unknown, unknown>

const runInMemory: Run = (machine, body) => Effect.provide(machine.use(body), machine.layerMemory)

const runInTestCluster: Run = (machine, body) =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(machine, { size: 1 })
    return yield* body(cluster.client(machine))
  }).pipe(Effect.scoped)

/** Unlike the other two, this node runs as in production, without additional checks of its handlers. */
const runOnNode: Run = (machine, body) => {
  const node = Layer.provide(machine.layer({ nodeId: "n1", members: { n1: "memory:1" } }), [
    RaftTransport.layerMemory,
    RaftStorage.layerMemory
  ])
  const keepTimeMoving = Effect.forever(TestClock.adjust("100 millis"))
  return Effect.provide(machine.use(body), node).pipe(Effect.raceFirst(keepTimeMoving))
}

describe.each([
  ["in memory", runInMemory],
  ["in a test cluster", runInTestCluster],
  ["on a node", runOnNode]
])("a handler's wrong result, %s", (_, run) => {
  it.effect.each<readonly [message: string, apply: (state: State) => unknown]>([
    ['is an async function. Remove "async"', async (current) => ({ state: await Promise.resolve(current) })],
    ["returned a Promise. Return { state }", rejectedPromise],
    ["returned an Effect. Return { state }", (current) => Effect.succeed({ state: current })],
    ["returned { total }. Return { state }", (current) => current],
    ["returned undefined. Return { state }", () => undefined],
    ["returned { success }. Return { state }", () => ({ success: 1 })],
    ["returned { state, total }. Return { state }", () => ({ state: {}, total: 1 })],
    ["returned a bare error (Closed). Return { state }", () => new Closed({ state: "closed" })],
    ["returned { state } with undefined", () => ({ state: undefined })],
    ["returned { state } with a number", ({ total }) => ({ state: total })],
    ["returned { state } with a Promise", () => ({ state: rejectedPromise() })],
    ["returned { state } with an Effect", (current) => ({ state: Effect.succeed(current) })],
    ["returned { success } with a Promise", () => ({ state: { total: 9 }, success: rejectedPromise() })],
    ["returned { error } with a string. Add its Schema", () => ({ error: "no" })]
  ])("a command fails, changes nothing and is logged once if its handler $0", ([message, apply]) =>
    Effect.gen(function* () {
      const body: Body = Effect.fnUntraced(function* (methods) {
        yield* methods.Add()
        const error = yield* Effect.flip(methods.Slip())
        assert.deepStrictEqual([error.reason._tag, error.outcome], ["CommandFailed", "none"])
        assert.include(error.message, `the handler of Slip ${message}`)
        yield* methods.Add()
        assert.deepStrictEqual(yield* methods.state(), { total: 2 })
      })
      const lines = yield* captureErrorLogs(run(schemaCounter({ commands: { Slip: { apply } } }), body))
      assert.lengthOf(lines, 1)
      assert.include(lines[0], message)
    })
  )

  // A change of a Structure cannot be undone, so the outcome may be "none" only if the handler has not run.
  // Each of these handlers adds 1 to the total, which begins at 0.
  it.effect.each<{ message: string; outcome: string; total: number; apply: (state: State) => unknown }>([
    {
      message: "is an async function",
      apply: async (current) => {
        current.total += await Promise.resolve(1)
        return current.total
      },
      outcome: "none",
      total: 0
    },
    {
      message: "returned undefined",
      apply: (current) => {
        current.total += 1
      },
      outcome: "unknown",
      total: 1
    },
    {
      message: "returned { state } with a number",
      apply: (current) => {
        current.total += 1
        return { state: current.total }
      },
      outcome: "unknown",
      total: 1
    }
  ])(
    "a Structure stays usable, and the outcome says whether it may have changed, if its handler $message",
    ({ apply, message, outcome, total }) => {
      const body: Body = Effect.fnUntraced(function* (methods) {
        const error = yield* Effect.flip(methods.Slip())
        assert.include(error.message, message)
        assert.strictEqual(error.outcome, outcome)
        assert.strictEqual(yield* methods.Total(), total)
      })
      return captureErrorLogs(run(structureCounter({ commands: { Slip: { apply } } }), body))
    }
  )

  it.effect.each<readonly [message: string, read: () => unknown]>([
    ["returned a Promise", rejectedPromise],
    ["returned an Effect", () => Effect.succeed(1)],
    ["returned a bare error (Closed). Return the answer, or { error }", () => new Closed({ state: "" })]
  ])("a query fails if it $0", ([message, read]) =>
    run(
      schemaCounter({ queries: { Total: { ...totalQuery, read } } }),
      Effect.fnUntraced(function* (methods) {
        const error = yield* Effect.flip(methods.Total())
        assert.include(error.message, message)
      })
    )
  )
})

describe("a result that looks like asynchronous work", () => {
  it.effect(
    "a node stops if the handler of a Structure returns a Promise, which could change the state later",
    () =>
      Effect.gen(function* () {
        const machine = structureCounter({ commands: { Slip: { apply: rejectedPromise } } })
        const exit = yield* Effect.exit(runInMemory(machine, ({ Slip }) => Slip()))
        assert.match(String(exit), /returned a Promise.*The node is stopping/)
      })
  )

  it.effect("a state and an answer may be undefined or an Exit, if their Schema says so", () => {
    // Both values look like the mistakes above, because an Exit is an Effect. `Add` toggles between them.
    const schema = Schema.UndefinedOr(Schema.Exit(Schema.Int, Schema.String, Schema.Defect()))
    const machine = define({
      state: schema,
      initial: undefined,
      commands: {
        Add: { apply: (exit: unknown) => ({ state: exit === undefined ? Exit.succeed(1) : undefined }) }
      },
      queries: { Total: { success: schema, read: (exit: unknown) => exit } }
    })
    return runInMemory(
      machine,
      Effect.fnUntraced(function* ({ Add, Total }) {
        assert.deepStrictEqual(yield* Effect.andThen(Add(), Total()), Exit.succeed(1))
        assert.isUndefined(yield* Effect.andThen(Add(), Total()))
      })
    )
  })
})

describe("a wrong result of a function other than a handler", () => {
  it.effect.each<readonly [message: string, allow: () => unknown]>([
    ["returned undefined. Return true, false or", () => undefined],
    ["returned a number", () => 1],
    ["returned null", () => null],
    ["returned a Promise", rejectedPromise],
    ["failed: a slip", () => assert.fail("a slip")]
  ])("access is denied, and the node continues, if allow $0", ([message, allow]) =>
    Effect.gen(function* () {
      const Add = { apply: (current: State) => ({ state: current }) }
      const machine = structureCounter({ commands: { Add }, allow: { operate: allow } })
      const client = (yield* RaftTest.make(machine, { size: 1 })).client(machine)
      for (const call of [client.Add(), client.Total()]) {
        const callAsAnn = Effect.provideService(call, Caller.Current, { kind: "client", id: "ann" })
        const error = yield* Effect.flip(callAsAnn)
        assert.strictEqual(specificOf(error.reason)._tag, "AccessDenied")
        assert.include(error.message, message)
      }
      // A call without a `Caller` counts as the node's own, so `allow` is not asked.
      yield* client.Add()
    })
  )

  it.effect.each<readonly [message: string, migrate: () => unknown]>([
    ["returned a Promise", rejectedPromise],
    ["returned undefined. Return the state", () => undefined]
  ])("the cluster keeps its version and state, and logs one error, if migrate $0", ([message, migrate]) =>
    Effect.gen(function* () {
      const machine = define({ previous: schemaCounter(), migrate })
      const lines = yield* captureErrorLogs(
        Effect.gen(function* () {
          const cluster = yield* TestCluster.make(machine, { size: 1, seed: "1" })
          yield* cluster.expectFailure(message)
          const methods = yield* cluster.connect(cluster.nodeIds[0]!)
          yield* cluster.advance("5 seconds")
          // Version 0 still answers queries. But `state()` returns the new version's state, so it needs
          // `migrate`.
          assert.strictEqual(yield* cluster.drive(methods.Total()), 0)
          assert.include((yield* cluster.drive(Effect.flip(methods.state()))).message, message)
        })
      )
      assert.lengthOf(lines, 1)
      assert.include(lines[0], `stays at version 0`)
      assert.include(lines[0], message)
    })
  )

  it.effect.each<readonly [message: string, open: () => unknown]>([
    ["returned a Promise. Return the functions { next, close }", rejectedPromise],
    ["returned { next }. Return the functions { next, close }", () => ({ next: () => 1 })],
    ["returned a Promise. Return an item", () => ({ next: rejectedPromise, close: () => undefined })]
  ])("a stream fails if it $0", ([message, open]) => {
    const machine = structureCounter({ streams: { Items: { success: Schema.Int, open } } })
    return runInMemory(
      machine,
      Effect.fnUntraced(function* ({ Items }) {
        const error = yield* Effect.flip(Stream.runHead(Items(() => ({}))))
        assert.include(error.message, message)
      })
    )
  })

  it.each<readonly [message: string, parts: object]>([
    ["Return an iterable of Uint8Array", { snapshot: () => Uint8Array.of(1) }],
    ["returned a Promise", { snapshot: rejectedPromise }],
    ["contains a string", { snapshot: () => ["1"] }],
    ["Return the functions { add, finish }", { restore: () => ({ total: 0 }) }],
    ["returned undefined. Return the state", { restore: () => ({ add: () => {}, finish: () => {} }) }],
    ["returned a number. Return a function", { digest: () => 1 }],
    ["a function that ended with a string", { digest: () => () => "1" }]
  ])("a wrong result of a Structure's snapshot, restore or digest throws: %s", (message, parts) => {
    // `standalone` gives the state of a machine without a node around it.
    const instance = standalone(structureCounter({ state: { ...structure, ...parts } }).internals.machine)
    assert.throws(() => {
      // Each row breaks one of these three operations, and its message shows which one has thrown.
      restoreFrom(instance, instance.snapshot())
      const digestStep = instance.digest()
      digestStep()
    }, message)
  })

  it.effect("a command whose codec returns no bytes is rejected", () => {
    const codecs = { payload: { encode: () => "{}", decode: () => ({}) } }
    return runInMemory(
      schemaCounter({ commands: { Slip: { codecs, apply: () => ({}) } } }),
      Effect.fnUntraced(function* ({ Slip }) {
        const error = yield* Effect.flip(Slip())
        assert.include(error.message, "Return a Uint8Array")
      })
    )
  })
})

it.each<readonly [message: string, make: () => unknown]>([
  ["initial is undefined, but must be a value", () => schemaCounter({ initial: undefined })],
  ["initial is a function, but must be a value", () => schemaCounter({ initial: () => ({ total: 0 }) })],
  ["initial must be a function", () => structureCounter({ initial: { total: 0 } })],
  ["returned a Promise", () => standalone(structureCounter({ initial: rejectedPromise }).internals.machine)],
  ["the state is not a Schema", () => schemaCounter({ state: StateSchema.fields })],
  ['"Slip": apply must be a function', () => schemaCounter({ commands: { Slip: totalQuery } })],
  ['unknown field "authorise"', () => schemaCounter({ authorise: () => undefined })],
  ["previous must be the class", () => schemaCounter({ previous: StateSchema })]
])("an invalid definition throws: %s", (message, make) => assert.throws(make, message))
