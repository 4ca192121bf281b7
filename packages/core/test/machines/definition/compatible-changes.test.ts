/**
 * Methods that only gain errors and optional fields, with old and new callers and nodes, before and after the
 * switch.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "../../../src/Caller.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as Codecs from "../../../src/internal/machines/definition/Codecs.ts"
import * as ReplyCodec from "../../../src/internal/machines/definition/ReplyCodec.ts"
import type { AnySchemas } from "../../../src/internal/machines/definition/Machine.ts"
import * as Variants from "../../../src/internal/machines/definition/Variants.ts"
import { RaftError, specificOf } from "@effect-raft/core/RaftError"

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

/** The tag of a declared error, or of the specific reason of a `RaftError`. */
const errorOf = <A, E extends { readonly _tag: string }>(call: Effect.Effect<A, E>) =>
  Effect.map(
    Effect.flip(call),
    (error) => (error instanceof RaftError ? specificOf(error.reason) : error)._tag
  )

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
    assert.include(unknown.message, "the node's release declares an error that this client does not know")
    assert.notInclude(unknown.message, "field")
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
  const alone = ReplyCodec.make({ error }, Codecs.binary)
  const inUnion = ReplyCodec.make({ error: Schema.Union([Banned, error]) }, Codecs.binary)
  assert.deepStrictEqual(alone.encode(exit), inUnion.encode(exit))
  assert.deepStrictEqual(alone.decode(inUnion.encode(exit)), exit)
})

/** The version that a caller names, if the method has had these Schemas. */
const findVersion = (history: ReadonlyArray<AnySchemas>, payload: object) => {
  const variants = history.reduce(
    (before, schemas, version) => Variants.next("query", before, version, { Get: schemas }),
    Variants.next("query", undefined, 0, {})
  )
  const codec = Codecs.makeCallCodec(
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
  assert.strictEqual(findVersion(history, { value: toValue({ amount: 1, note: undefined }) }), 0)
  assert.strictEqual(findVersion(history, { value: toValue({ amount: 1, note: "" }) }), 1)
})

it("a new field that is null is set", () => {
  const history = [{}, { payload: { note: Schema.optional(Schema.NullOr(Schema.String)) } }]
  assert.strictEqual(findVersion(history, { note: null }), 1)
})

const withDefault = Schema.String.pipe(Schema.withDecodingDefaultKey(Effect.succeed("none")))
const inJson = (fields: Schema.Struct.Fields) => ({ bid: Schema.fromJsonString(Schema.Struct(fields)) })
const inArray = (fields: Schema.Struct.Fields) => ({ bids: Schema.Array(Schema.Struct(fields)) })

describe.each([
  ["old", 0],
  ["new", 1]
])("before the switch, the %s binary serves calls that set no new field", (_, binary) => {
  it.effect.each([
    {
      change: "a field with a decoding default",
      payloads: [{ amount }, { amount, note: withDefault }],
      unset: [{ amount: 1 }, { amount: 1, note: "none" }],
      set: { amount: 1, note: "" }
    },
    {
      change: "a JSON string with reordered fields",
      payloads: [inJson({ amount, lot: amount }), inJson({ lot: amount, amount, note })],
      unset: [{ bid: { amount: 1, lot: 2 } }, { bid: { amount: 1, lot: 2 } }],
      set: { bid: { amount: 1, lot: 2, note: "" } }
    },
    {
      change: "a nested field that is undefined",
      payloads: [inArray({ amount }), inArray({ amount, note })],
      unset: [{ bids: [{ amount: 1 }] }, { bids: [1, 2].map((by) => ({ amount: by, note: undefined })) }],
      set: { bids: [{ amount: 1, note: "" }] }
    }
  ])("$change", ({ payloads, set, unset }) =>
    Effect.gen(function* () {
      const commandsWith = (payload: unknown) => ({
        Bid: { payload: payload as {}, apply: (count: number) => ({ state: count + 1 }) }
      })
      const Old = define(name, { state: Schema.Int, initial: 0, commands: commandsWith(payloads[0]) })
      const New = define(name, { previous: Old, commands: commandsWith(payloads[1]) })
      const startWith = binary === 0 ? Old : New
      const cluster = yield* RaftTest.make(New, { size: 1, config: { maxMachineVersion: 0 }, startWith })
      yield* cluster.remote(Old, "n1").Bid(unset[0])
      yield* cluster.remote(New, "n1").Bid(unset[1])
      assert.strictEqual(yield* errorOf(cluster.remote(New, "n1").Bid(set)), "VersionNotActive")
      assert.strictEqual(yield* cluster.remote(Old, "n1").state(), 2)
    })
  )
})

it.each([29, 30, 31])(
  "rows with %i fields gain one: the change is compatible if old bytes can be read",
  (count) => {
    const names = Array.from({ length: count }, (_, at) => `field${at}`)
    const fields = Object.fromEntries(names.map((field) => [field, amount]))
    const row = Object.fromEntries(names.map((field) => [field, 1]))
    const [before, after] = [fields, { ...fields, note }].map((each) =>
      Schema.Struct({ bids: Schema.Array(Schema.Struct(each as Record<string, Schema.Codec<unknown>>)) })
    )
    const exit = { isError: false, value: { bids: [row, row] } }
    const bytes = ReplyCodec.make({ success: before! }, Codecs.binary).encode(exit)
    const read = Result.try(() => ReplyCodec.make({ success: after! }, Codecs.binary).decode(bytes))
    const isReadable = Result.isSuccess(read)
    assert.strictEqual(isReadable, count !== 30)
    assert.strictEqual(
      findVersion([{ payload: before! }, { payload: after! }], exit.value),
      isReadable ? 0 : 1
    )
    assert.strictEqual(findVersion([{ success: before! }, { success: after! }], {}), isReadable ? 0 : 1)
    assert.strictEqual(Variants.hasCompatibleSuccess({ success: before! }, { success: after! }), isReadable)
  }
)

const Defect = Schema.Defect()
type Errors = ReadonlyArray<Schema.Codec<unknown, unknown>>

it.each<readonly [string, version: number, before: Errors, after: Errors]>([
  ["a Defect before a tagged error", 1, [Banned], [Defect, Banned]],
  ["a string beside any value", 1, [Schema.Unknown], [Schema.Unknown, Schema.String]],
  ["a Struct with a field of a tagged error", 1, [TooLow], [Schema.Struct({ atLeast: amount }), TooLow]],
  [
    "a tagged error beside a Record",
    1,
    [Schema.Record(Schema.String, Schema.String)],
    [Banned, Schema.Record(Schema.String, Schema.String)]
  ],
  ["another encoding of a number", 1, [amount], [Schema.FiniteFromString, amount]],
  [
    "a string beside a number in a string",
    1,
    [Schema.FiniteFromString],
    [Schema.String, Schema.FiniteFromString]
  ],
  ["overlapping errors in another order", 1, [Banned, Defect], [Defect, Banned]],
  ["the same overlapping errors", 0, [Banned, Defect], [Banned, Defect]],
  ["tagged errors in another order", 0, [Banned, TooLow], [TooLow, Banned]],
  ["an error that is listed twice", 0, [Banned], [Banned, Schema.Union([TooLow, Banned])]],
  ["a tagged error beside a string", 0, [Schema.String], [Banned, Schema.String]],
  ["a tagged error beside a Struct", 0, [Schema.Struct({ amount })], [Banned, Schema.Struct({ amount })]]
])("with %s, a method needs version %i", (_, version, before, after) =>
  assert.strictEqual(
    findVersion(
      [before, after].map((errors) => ({ error: Schema.Union(errors) })),
      {}
    ),
    version
  )
)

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
