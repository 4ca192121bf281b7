/**
 * Tests a `Schema.Class` as the payload of a method: whatever a caller passes, the state machine's functions
 * must get an instance of the class. The last tests are about Schemas that pass the type check, but cannot
 * work.
 *
 * The state machines here keep their state in memory. `@effect-raft/web` tests class payloads for a SQL
 * machine.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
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

/**
 * A payload with a default, a check across its fields, and a getter. Only an instance has `cents`, so a
 * correct number of cents proves that a function got an instance.
 */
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

/** Allows every instance in these tests, and denies a plain object, whose `cents` is undefined. */
const allow = (_state: unknown, amount: Amount) => amount.cents < 1000

/** Its state is a total in cents. It uses `Amount` for a job, a cron, two commands and a query. */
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

/** Defines a state machine whose only command `Do` has the given `payload`, `success` or `error`. */
const withCommand = (schemas: object) =>
  define(name, {
    state: Schema.Int,
    initial: 0,
    commands: { Do: { ...schemas, apply: (state) => ({ state }) } }
  })

describe("a class as a payload", () => {
  it.effect("callers pass an instance or its fields, and handlers and rules get an instance", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Till, { size: 1 })
      const asWebUser = Effect.provideService(Caller.Current, Caller.web("ann"))

      // Each of the two clients adds 400 and 100 cents. The rules run only for the calls of the web user.
      for (const till of [cluster.client(Till), cluster.remote(Till, "n1")]) {
        yield* till.Add(new Amount({ euros: 2, times: 2 }))
        yield* asWebUser(till.Add({ euros: 1 }))
        assert.include((yield* Effect.flip(till.Add({ euros: 1, times: 2 }))).message, "too little")
      }

      // A query and a live query add their amounts to the total of 1000 cents.
      const till = cluster.client(Till)
      assert.strictEqual(yield* asWebUser(till.Plus({ euros: 1 })), 1100)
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
      // Only a state with hand-written snapshots can have streams. This one is empty.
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
    return Effect.gen(function* () {
      const prices = yield* Prices
      const cents = prices.Cents(() => ({ euros: 2 }))
      assert.deepStrictEqual(yield* Stream.runCollect(Stream.take(cents, 1)), [200])
    }).pipe(Effect.provide(Prices.layerMemory))
  })

  // A node compares the signatures of its Schemas with the stored ones, and refuses its data if they differ.
  it("a payload can change from a Struct to a class without a new version", () =>
    assert.deepStrictEqual(
      withCommand({ payload: Schema.Class<object>("Do")({ by: Schema.Int }) }).internals.machine.signatures(),
      withCommand({ payload: { by: Schema.Int } }).internals.machine.signatures()
    ))
})

describe("Schemas that pass the type check, but cannot work", () => {
  it.each<readonly [message: string, payload: unknown]>([
    ["payload must be a Schema.Struct, a Schema.Class, or", Schema.Int],
    ["payload must be a Schema.Struct, a Schema.Class, or", { by: Number }],
    ["named by a symbol", { [Symbol.for("by")]: Schema.Int }],
    ["use a Struct or Class without a tag", Schema.TaggedClass<object>()("Do", {})]
  ])("a payload that cannot work is refused by the definition: %s", (message, payload) =>
    assert.throws(() => withCommand({ payload }), message)
  )

  /** A union of Structs without a tag that tells them apart, which the binary format cannot encode. */
  const untagged = Schema.Union([Schema.Struct({ a: Schema.Int }), Schema.Struct({ b: Schema.Int })])

  it.effect.each<{ part: string; problem: string; schemas: object }>([
    {
      part: "payload",
      problem: "contains an untagged union",
      schemas: { payload: { value: Schema.Array(untagged) } }
    },
    {
      part: "success",
      problem: "has a field named by a symbol",
      schemas: { success: Schema.Struct({ [Symbol.for("by")]: Schema.Int }) }
    },
    {
      part: "success",
      problem: "is a class without an encoding",
      schemas: { success: Schema.instanceOf(WeakMap) }
    },
    {
      part: "error",
      problem: "is a suspended untagged union",
      schemas: { error: Schema.suspend(() => untagged) }
    }
  ])("a node does not start if the $part of a command $problem", ({ part, schemas }) =>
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
})
