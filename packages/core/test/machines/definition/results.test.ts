/** What the functions of a definition return when nothing has checked their types. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Caller from "../../../src/Caller.ts"
import { type RaftError, specificOf } from "../../../src/RaftError.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"

type Methods = Record<"Add" | "Slip" | "Total" | "state", () => Effect.Effect<unknown, RaftError>> & {
  readonly Items: (payload: () => object) => Stream.Stream<unknown, RaftError>
}
interface State {
  total: number
}
type Machine = StateMachine.Class<"Slips", "test/Slips", State, never, Methods>

const define = (definition: object) =>
  StateMachine.Service()("test/Slips", definition as never) as unknown as Machine

const state = Schema.Struct({ total: Schema.Int })
const Total = { success: Schema.Int, read: ({ total }: State) => total }

const withSchema = (commands: object = {}, more: object = {}) =>
  define({
    state,
    initial: { total: 0 },
    commands: { Add: { apply: ({ total }: State) => ({ state: { total: total + 1 } }) }, ...commands },
    queries: { Total },
    ...more
  })

const structure: StateMachine.Structure<State> = {
  snapshot: ({ total }) => [Uint8Array.of(total)],
  restore: () => {
    const restored = { total: 0 }
    return { add: (chunk) => void (restored.total = chunk[0]!), finish: () => restored }
  }
}

const withStructure = (commands: object = {}, more: object = {}) =>
  define({ state: structure, initial: () => ({ total: 0 }), commands, queries: { Total }, ...more })

/** Vitest fails the run if nothing handles it. */
const rejected = () => Promise.reject(new Error("later"))

class Closed extends Schema.TaggedError<Closed>()("Closed", { state: Schema.String }) {}

const errorsOf = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.suspend(() => {
    const lines: Array<string> = []
    const logger = Logger.make(({ logLevel, message }) => logLevel === "Error" && lines.push(String(message)))
    return Effect.as(Effect.provide(effect, Logger.layer([logger])), lines)
  })

type Body = (methods: Methods) => Effect.Effect<unknown, unknown>

const places: Record<string, (machine: Machine, body: Body) => Effect.Effect<unknown, unknown>> = {
  "in memory": (machine, body) => Effect.provide(machine.use(body), machine.layerMemory),
  "in a test cluster": (machine, body) =>
    Effect.scoped(Effect.flatMap(RaftTest.make(machine, { size: 1 }), ({ client }) => body(client(machine)))),
  "on a node": (machine, body) =>
    Effect.provide(
      machine.use(body),
      Layer.provide(machine.layer({ nodeId: "n1", members: { n1: "memory:1" } }), [
        RaftTransport.layerMemory,
        RaftStorage.layerMemory
      ])
    ).pipe(Effect.raceFirst(Effect.forever(TestClock.adjust("100 millis"))))
}

describe.each(Object.keys(places))("%s", (where) => {
  const run = places[where]!

  it.effect.each<readonly [message: string, apply: (state: State) => unknown]>([
    ['is an async function. Remove "async"', async (same) => ({ state: await Promise.resolve(same) })],
    ["returned a Promise. Return { state }", rejected],
    ["returned an Effect. Return { state }", (same) => Effect.succeed({ state: same })],
    ["returned { total }. Return { state }", (same) => same],
    ["returned undefined. Return { state }", () => undefined],
    ["returned { success }. Return { state }", () => ({ success: 1 })],
    ["returned { state, total }. Return { state }", () => ({ state: {}, total: 1 })],
    ["returned a bare error (Closed). Return { state }", () => new Closed({ state: "closed" })],
    ["returned { state } with undefined", () => ({ state: undefined })],
    ["returned { state } with a number", ({ total }) => ({ state: total })],
    ["returned { state } with a Promise", () => ({ state: rejected() })],
    ["returned { state } with an Effect", (same) => ({ state: Effect.succeed(same) })],
    ["returned { success } with a Promise", () => ({ state: { total: 9 }, success: rejected() })],
    ["returned { error } with a string. Add its Schema", () => ({ error: "no" })]
  ])("a command changes nothing and is logged once if its handler $0", ([message, apply]) =>
    Effect.gen(function* () {
      const body: Body = Effect.fnUntraced(function* (methods) {
        yield* methods.Add()
        const error = yield* Effect.flip(methods.Slip())
        assert.deepStrictEqual([error.reason._tag, error.outcome], ["CommandFailed", "none"])
        assert.include(error.message, `the handler of Slip ${message}`)
        yield* methods.Add()
        assert.deepStrictEqual(yield* methods.state(), { total: 2 })
      })
      const lines = yield* errorsOf(run(withSchema({ Slip: { apply } }), body))
      assert.lengthOf(lines, 1)
      assert.include(lines[0], message)
    })
  )

  it.effect.each<
    readonly [message: string, outcome: string, total: number, apply: (state: State) => unknown]
  >([
    ["is an async function", "none", 0, async (same) => (same.total += await Promise.resolve(1))],
    ["returned undefined", "unknown", 1, (same) => void (same.total += 1)],
    ["returned { state } with a number", "unknown", 1, (same) => ({ state: (same.total += 1) })]
  ])("a Structure is kept, and the outcome is true, if its handler $0", ([message, outcome, total, apply]) =>
    errorsOf(
      run(
        withStructure({ Slip: { apply } }),
        Effect.fnUntraced(function* (methods) {
          const error = yield* Effect.flip(methods.Slip())
          assert.include(error.message, message)
          assert.deepStrictEqual([error.outcome, yield* methods.Total()], [outcome, total])
        })
      )
    )
  )

  it.effect.each<readonly [message: string, read: () => unknown]>([
    ["returned a Promise", rejected],
    ["returned an Effect", () => Effect.succeed(1)],
    ["returned a bare error (Closed). Return the answer, or { error }", () => new Closed({ state: "" })]
  ])("a query fails if it $0", ([message, read]) =>
    run(withSchema({}, { queries: { Total: { ...Total, read } } }), (methods) =>
      Effect.map(Effect.flip(methods.Total()), (error) => assert.include(error.message, message))
    )
  )
})

it.effect("a node stops if the handler of a Structure returns a Promise, which may still change it", () =>
  Effect.gen(function* () {
    const machine = withStructure({ Slip: { apply: rejected } })
    const exit = yield* Effect.exit(
      Effect.provide(
        machine.use(({ Slip }) => Slip()),
        machine.layerMemory
      )
    )
    assert.match(String(exit), /returned a Promise.*The node is stopping/)
  })
)

it.effect("a state and an answer may be undefined or an Exit, if their Schema says so", () => {
  const schema = Schema.UndefinedOr(Schema.Exit(Schema.Int, Schema.String, Schema.Defect()))
  const machine = define({
    state: schema,
    initial: undefined,
    commands: {
      Add: { apply: (exit: unknown) => ({ state: exit === undefined ? Exit.succeed(1) : undefined }) }
    },
    queries: { Total: { success: schema, read: (exit: unknown) => exit } }
  })
  return places["in memory"]!(
    machine,
    Effect.fnUntraced(function* ({ Add, Total }) {
      assert.deepStrictEqual(yield* Effect.andThen(Add(), Total()), Exit.succeed(1))
      assert.isUndefined(yield* Effect.andThen(Add(), Total()))
    })
  )
})

it.effect.each<readonly [message: string, allow: () => unknown]>([
  ["returned undefined. Return true, false or", () => undefined],
  ["returned a number", () => 1],
  ["returned null", () => null],
  ["returned a Promise", rejected],
  ["failed: a slip", () => assert.fail("a slip")]
])("access is denied, and the node continues, if allow $0", ([message, allow]) =>
  Effect.gen(function* () {
    const Add = { apply: (same: State) => ({ state: same }) }
    const machine = withStructure({ Add }, { allow: { operate: allow } })
    const client = (yield* RaftTest.make(machine, { size: 1 })).client(machine)
    for (const call of [client.Add(), client.Total()]) {
      const error = yield* Effect.flip(
        Effect.provideService(call, Caller.Current, { kind: "client", id: "ann" })
      )
      assert.strictEqual(specificOf(error.reason)._tag, "AccessDenied")
      assert.include(error.message, message)
    }
    yield* client.Add()
  })
)

it.effect.each<readonly [message: string, migrate: () => unknown]>([
  ["returned a Promise", rejected],
  ["returned undefined. Return the state", () => undefined]
])("the group keeps its version and state if migrate $0", ([message, migrate]) =>
  Effect.gen(function* () {
    const machine = define({ previous: withSchema(), migrate })
    const lines = yield* errorsOf(
      Effect.gen(function* () {
        const cluster = yield* TestCluster.make(machine, { size: 1, seed: "1" })
        yield* cluster.expectFailure(message)
        const methods = yield* cluster.connect(cluster.nodeIds[0]!)
        yield* cluster.advance("5 seconds")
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
  ["returned a Promise. Return the functions { next, close }", rejected],
  ["returned { next }. Return the functions { next, close }", () => ({ next: () => 1 })],
  ["returned a Promise. Return an item", () => ({ next: rejected, close: () => undefined })]
])("a stream fails if it $0", ([message, open]) =>
  places["in memory"]!(
    withStructure({}, { streams: { Items: { success: Schema.Int, open } } }),
    ({ Items }) =>
      Effect.map(Effect.flip(Stream.runHead(Items(() => ({})))), (error) =>
        assert.include(error.message, message)
      )
  )
)

it.each<readonly [message: string, parts: object]>([
  ["Return an iterable of Uint8Array", { snapshot: () => Uint8Array.of(1) }],
  ["returned a Promise", { snapshot: rejected }],
  ["contains a string", { snapshot: () => ["1"] }],
  ["Return the functions { add, finish }", { restore: () => ({ total: 0 }) }],
  ["returned undefined. Return the state", { restore: () => ({ add: () => {}, finish: () => {} }) }],
  ["returned a number. Return a function", { digest: () => 1 }],
  ["a function that ended with a string", { digest: () => () => "1" }]
])("a wrong function of a Structure throws: %s", (message, parts) => {
  const instance = standalone(withStructure({}, { state: { ...structure, ...parts } }).internals.machine)
  assert.throws(() => {
    restoreFrom(instance, instance.snapshot())
    instance.digest()()
  }, message)
})

it.effect("a command whose codec returns no bytes is rejected", () => {
  const codecs = { payload: { encode: () => "{}", decode: () => ({}) } }
  return places["in memory"]!(withSchema({ Slip: { codecs, apply: () => ({}) } }), ({ Slip }) =>
    Effect.map(Effect.flip(Slip()), ({ message }) => assert.include(message, "Return a Uint8Array"))
  )
})

it.each<readonly [message: string, make: () => unknown]>([
  ["initial is undefined, but must be a value", () => withSchema({}, { initial: undefined })],
  ["initial is a function, but must be a value", () => withSchema({}, { initial: () => ({ total: 0 }) })],
  ["initial must be a function", () => withStructure({}, { initial: { total: 0 } })],
  ["returned a Promise", () => standalone(withStructure({}, { initial: rejected }).internals.machine)],
  ["the state is not a Schema", () => withSchema({}, { state: state.fields })],
  ['"Slip": apply must be a function', () => withSchema({ Slip: Total })],
  ['unknown field "authorise"', () => withSchema({}, { authorise: () => undefined })],
  ["previous must be the class", () => withSchema({}, { previous: state })]
])("a wrong definition throws: %s", (message, make) => assert.throws(make, message))
