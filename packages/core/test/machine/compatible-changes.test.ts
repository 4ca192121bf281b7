/** Methods that only gain errors and optional fields, with old and new callers and nodes, before and after the switch. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "../../src/Caller.ts"
import * as StateMachine from "../../src/StateMachine.ts"
import * as Codecs from "../../src/internal/machines/definition/Codecs.ts"
import type { AnySchemas } from "../../src/internal/machines/definition/Machine.ts"
import * as Variants from "../../src/internal/machines/definition/Variants.ts"

class TooLow extends Schema.TaggedError<TooLow>()("TooLow", { atLeast: Schema.Int }) {}
class Banned extends Schema.TaggedError<Banned>()("Banned", {}) {}

const name = "test/Compatible"
const define = StateMachine.Service<never>()
const amount = Schema.Int
const note = Schema.optional(Schema.String)
const isAnn = (_state: number, _payload: object, { id }: Caller.Caller) => id === "ann"

const V0 = define(name, {
  state: Schema.Int,
  initial: 0,
  commands: {
    Bid: {
      payload: { amount },
      error: TooLow,
      allow: isAnn,
      apply: (best, bid) =>
        bid.amount > best ? { state: bid.amount } : { error: new TooLow({ atLeast: best + 1 }) }
    }
  },
  queries: { Best: { success: Schema.Int, allow: isAnn, read: (best) => best } }
})

const V1 = define(name, {
  previous: V0,
  commands: {
    Bid: {
      payload: { note, amount },
      error: Schema.Union([Banned, TooLow]),
      allow: () => true,
      apply: (best, bid, meta, previous) =>
        bid.amount === 13 || bid.note === "rude" ? { error: new Banned() } : previous(best, bid, meta)
    }
  },
  queries: {
    Best: {
      payload: { note },
      success: Schema.Int,
      error: Banned,
      allow: () => true,
      read: (best, query) => (query.note === "rude" ? { error: new Banned() } : best)
    }
  }
})

const as = (user: string) => Effect.provideService(Caller.Current, Caller.web(user))

/** The tag of a declared error, or of the reason of a `RaftError`. */
const errorOf = <A, E extends { readonly _tag: string }>(call: Effect.Effect<A, E>) =>
  Effect.map(Effect.flip(call), (error) => (error as { readonly reason?: E }).reason?._tag ?? error._tag)

describe.each([
  ["old", V0],
  ["new", V1]
])("before the switch, with the %s binary", (_, startWith) => {
  const start = RaftTest.make(V1, { size: 1, config: { maxMachineVersion: 0 }, startWith })

  it.effect("the old handler and the old allow serve old and new callers", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      const callers = [cluster.remote(V0, "n1"), cluster.remote(V1, "n1"), cluster.at(V1, "n1")]
      for (const [at, caller] of callers.entries()) {
        const best = 13 + at
        yield* as("ann")(caller.Bid({ amount: best, note: undefined }))
        assert.deepStrictEqual(
          yield* Effect.flip(caller.Bid({ amount: 1 })),
          new TooLow({ atLeast: best + 1 })
        )
        assert.strictEqual(yield* as("ann")(caller.Best()), best)
        const answers = Stream.runCollect(Stream.take(caller.Best.changes(), 1))
        assert.deepStrictEqual(yield* cluster.drive(as("ann")(answers)), [best])
        assert.strictEqual(yield* errorOf(as("bob")(caller.Bid({ amount: 99 }))), "AccessDenied")
        assert.strictEqual(yield* errorOf(as("bob")(caller.Best())), "AccessDenied")
      }
    })
  )

  it.effect("a call that sets a new field fails with VersionNotActive, and has no effect", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      const remote = cluster.remote(V1, "n1")
      const bid = remote.Bid({ amount: 5, note: "" })
      for (const call of [bid, as("ann")(bid), Effect.asVoid(as("ann")(remote.Best({ note: "" })))])
        assert.strictEqual(yield* errorOf(call), "VersionNotActive")
      assert.strictEqual(yield* remote.Best(), 0)
    })
  )
})

it.effect("after the switch, the new handlers serve old and new callers", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { size: 1 })
    const [old, next] = [cluster.remote(V0, "n1"), cluster.remote(V1, "n1")]
    // The first call of a new cluster waits for the switch.
    assert.strictEqual(yield* errorOf(next.Bid({ amount: 5, note: "rude" })), "Banned")
    assert.strictEqual(yield* errorOf(next.Bid({ amount: 13 })), "Banned")
    assert.strictEqual(yield* errorOf(as("bob")(next.Best({ note: "rude" }))), "Banned")
    yield* as("bob")(old.Bid({ amount: 5 }))
    assert.strictEqual(yield* as("bob")(old.Best()), 5)
    assert.deepStrictEqual(yield* Effect.flip(old.Bid({ amount: 1 })), new TooLow({ atLeast: 6 }))
    const unknown = yield* Effect.flip(old.Bid({ amount: 13 }))
    assert.deepNestedInclude(unknown, { "reason._tag": "InvalidReply", outcome: "none" })
    assert.include(unknown.message, "none of the errors that the method declares")
  })
)

it.effect("old and new callers decode an error that was kept before the switch", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { size: 1, startWith: V0 })
    const bid = (machine: typeof V0 | typeof V1) =>
      (cluster.remote(machine, "n1") as (typeof V1)["Service"])
        .Bid({ amount: 0 }, { idempotencyKey: "key" })
        .pipe(as("ann"), Effect.flip)
    yield* bid(V0)
    yield* cluster.deploy("n1", V1)
    yield* cluster.client(V1).Bid({ amount: 5, note: "" })
    for (const machine of [V0, V1]) assert.deepStrictEqual(yield* bid(machine), new TooLow({ atLeast: 1 }))
  })
)

it.each<readonly [string, Schema.Codec<unknown, unknown>, unknown]>([
  ["a tagged error", TooLow, new TooLow({ atLeast: 1 })],
  ["a string", Schema.String, "low"],
  ["literals", Schema.Literals(["low", "late"]), "late"],
  ["a Struct without a tag", Schema.Struct({ amount }), { amount: 1 }],
  ["any value", Schema.Unknown, { amount: 1 }]
])("%s has the same bytes alone and in a union", (_, error, value) => {
  const exit = { isError: true, value }
  const alone = Codecs.ofExit({ error }, Codecs.binary)
  const inUnion = Codecs.ofExit({ error: Schema.Union([Banned, error]) }, Codecs.binary)
  assert.deepStrictEqual(alone.encode(exit), inUnion.encode(exit))
  assert.deepStrictEqual(alone.decode(inUnion.encode(exit)), exit)
})

/** The version that a caller names, if the method has had these Schemas. */
const findVersion = (history: ReadonlyArray<AnySchemas>, payload: object) => {
  const variants = history.reduce(
    (before, schemas, version) => Variants.next("query", before, version, { Get: schemas }),
    Variants.next("query", undefined, 0, {})
  )
  const codec = Codecs.ofMethods(
    name,
    "query",
    { first: 0, last: history.length - 1 },
    variants,
    Codecs.binary
  )
  return codec.findFirstVersion({ _tag: "Get", ...payload })
}

it("a call names the first version that has all of its fields", () => {
  const history = [{}, { payload: { note } }, { payload: { note } }, { payload: { note, more: note } }]
  const calls = [{}, { note: "" }, { more: "" }, { note: "", more: undefined }]
  assert.deepStrictEqual(
    calls.map((call) => findVersion(history, call)),
    [0, 1, 3, 1]
  )
})

it.each<
  readonly [
    string,
    (item: Schema.Codec<unknown, unknown>) => Schema.Codec<unknown, unknown>,
    (item: object) => unknown
  ]
>([
  ["a Struct", (item) => item, (item) => item],
  ["an array", Schema.Array, (item) => [{ amount: 2 }, item, item]],
  ["a JSON string", Schema.fromJsonString, (item) => item]
])("a new field inside %s is noticed", (_, wrap, toValue) => {
  const history = [{ amount }, { amount, note }].map((fields) => ({
    payload: { value: wrap(Schema.Struct(fields as { amount: typeof amount })) }
  }))
  assert.strictEqual(findVersion(history, { value: toValue({ amount: 1 }) }), 0)
  assert.strictEqual(findVersion(history, { value: toValue({ amount: 1, note: "" }) }), 1)
})

const codec = { encode: () => new Uint8Array(), decode: () => ({}) }
const success = Schema.Struct({ amount })

it.each<readonly [string, AnySchemas, AnySchemas, version: number]>([
  ["an optional field of the success", { success }, { success: Schema.Struct({ amount, note }) }, 0],
  ["an optional class", {}, { payload: { error: Schema.optionalKey(TooLow) } }, 0],
  [
    "an error beside a nested union",
    { error: Schema.Literals(["a"]) },
    { error: Schema.Union([Schema.Literals(["a", "b"]), Banned]) },
    0
  ],
  ["a required field", {}, { payload: { amount } }, 1],
  ["a different success", { success }, { success: amount }, 1],
  ["a lost error", { error: Schema.Union([TooLow, Banned]) }, { error: TooLow }, 1],
  [
    "a changed error",
    { error: TooLow },
    { error: Schema.TaggedStruct("TooLow", { atLeast: Schema.String }) },
    1
  ],
  [
    "a field behind a codec",
    { codecs: { payload: codec } },
    { payload: { note }, codecs: { payload: codec } },
    1
  ],
  [
    "the first error beside a codec",
    { codecs: { success: codec } },
    { error: TooLow, codecs: { success: codec } },
    1
  ]
])("the version that a query needs after a change: %s", (_, before, after, version) =>
  assert.strictEqual(findVersion([before, after], {}), version)
)
