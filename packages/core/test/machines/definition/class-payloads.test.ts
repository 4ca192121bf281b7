/**
 * A `Schema.Class` as a payload, and Schemas that compile but cannot work. `@effect-raft/web` has a SQL
 * machine with a contract.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Cron from "effect/Cron"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "../../../src/Caller.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const name = "test/Classes"
const define = StateMachine.Service<never>()

class Amount extends Schema.Class<Amount>("Amount")(
  Schema.Struct({
    euros: Schema.Int,
    times: Schema.Int.pipe(Schema.withConstructorDefault(Effect.succeed(1)))
  }).check(Schema.makeFilter(({ euros, times }) => euros >= times || "too little"))
) {
  get cents() {
    return 100 * this.euros * this.times
  }
}

const allow = (_state: unknown, amount: Amount) => amount.cents < 1000

class Till extends StateMachine.Service<Till>()(name, {
  state: Schema.Int,
  initial: 0,
  jobs: { Mail: { payload: Amount } },
  crons: { fee: { cron: Cron.parseUnsafe("0 0 1 1 *"), run: "Add", payload: new Amount({ euros: 1 }) } },
  commands: {
    Add: { payload: Amount, allow, apply: (total, amount) => ({ state: total + amount.cents }) },
    Later: {
      payload: Amount,
      apply: (total, amount, meta) => {
        meta.schedule("Add", amount)
        meta.schedule("Mail", amount, { after: "1 second" })
        return { state: total }
      }
    }
  },
  queries: {
    Plus: { payload: Amount, success: Schema.Int, allow, read: (total, { cents }) => total + cents }
  }
}) {}

it.effect("callers pass an instance or its fields, and handlers and rules get an instance", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Till, { size: 1 })
    for (const till of [cluster.client(Till), cluster.remote(Till, "n1")]) {
      yield* till.Add(new Amount({ euros: 2, times: 2 }))
      yield* Effect.provideService(till.Add({ euros: 1 }), Caller.Current, Caller.web("ann"))
      assert.include((yield* Effect.flip(till.Add({ euros: 1, times: 2 }))).message, "too little")
    }
    const till = cluster.client(Till)
    assert.strictEqual(
      yield* Effect.provideService(till.Plus({ euros: 1 }), Caller.Current, Caller.web("ann")),
      1100
    )
    const answers = Stream.runCollect(Stream.take(till.Plus.changes(new Amount({ euros: 2 })), 1))
    assert.deepStrictEqual(yield* cluster.drive(answers), [1200])
  })
)

it.effect("a scheduled command and a job get an instance", () =>
  Effect.gen(function* () {
    const mailed = yield* Deferred.make<number>()
    const app = Till.layerJobs({ Mail: ({ cents }) => Deferred.succeed(mailed, cents) })
    const cluster = yield* RaftTest.make(Till, { size: 1, app })
    yield* cluster.client(Till).Later({ euros: 3 })
    assert.strictEqual(yield* cluster.drive(Deferred.await(mailed)), 300)
    assert.strictEqual(yield* cluster.client(Till).state(), 300)
  })
)

it.effect("a stream and a hand-written codec get an instance", () => {
  const Prices = define(name, {
    state: { snapshot: (_: object) => [], restore: () => ({ add: () => {}, finish: () => ({}) }) },
    initial: () => ({}),
    streams: {
      Cents: {
        payload: Amount,
        success: Schema.Int,
        codecs: {
          payload: {
            encode: ({ cents }) => Uint8Array.of(cents / 100),
            decode: ([euros]) => new Amount({ euros: euros! })
          }
        },
        open: (_, { cents }) => ({ next: () => cents, close: () => {} })
      }
    }
  })
  return Prices.use(({ Cents }) =>
    Stream.runCollect(
      Stream.take(
        Cents(() => ({ euros: 2 })),
        1
      )
    )
  ).pipe(
    Effect.map((items) => assert.deepStrictEqual(items, [200])),
    Effect.provide(Prices.layerMemory)
  )
})

const withCommand = (schemas: object) =>
  define(name, {
    state: Schema.Int,
    initial: 0,
    commands: { Do: { ...schemas, apply: (state) => ({ state }) } }
  })

it("a Struct can become a class without a new version", () =>
  assert.deepStrictEqual(
    withCommand({ payload: Schema.Class<object>("Do")({ by: Schema.Int }) }).internals.machine.signatures(),
    withCommand({ payload: { by: Schema.Int } }).internals.machine.signatures()
  ))

it.each<readonly [message: string, payload: unknown]>([
  ["payload must be a Schema.Struct, a Schema.Class, or", Schema.Int],
  ["payload must be a Schema.Struct, a Schema.Class, or", { by: Number }],
  ["named by a symbol", { [Symbol.for("by")]: Schema.Int }],
  ["use a Struct or Class without a tag", Schema.TaggedClass<object>()("Do", {})]
])("a payload that cannot work is refused by the definition: %s", (message, payload) =>
  assert.throws(() => withCommand({ payload }), message)
)

const untagged = Schema.Union([Schema.Struct({ a: Schema.Int }), Schema.Struct({ b: Schema.Int })])

it.effect.each<readonly [part: string, schemas: object]>([
  ["payload", { payload: { value: Schema.Array(untagged) } }],
  ["success", { success: Schema.Struct({ [Symbol.for("by")]: Schema.Int }) }],
  ["success", { success: Schema.instanceOf(WeakMap) }],
  ["error", { error: Schema.suspend(() => untagged) }]
])("a node does not start with a Schema that has no binary encoding: %#", ([part, schemas]) =>
  Effect.map(Effect.exit(Effect.scoped(Layer.build(withCommand(schemas).layerMemory))), (exit) =>
    assert.include(String(exit), `the ${part} of "Do" cannot be encoded`)
  )
)

it.effect("a node does not start with a state that it could not save", () => {
  const { layerMemory } = define(name, { state: untagged, initial: { a: 1 } })
  return Effect.map(Effect.exit(Effect.scoped(Layer.build(layerMemory))), (exit) =>
    assert.include(String(exit), "the state cannot be encoded")
  )
})
