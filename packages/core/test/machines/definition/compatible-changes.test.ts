/**
 * Tests _compatible_ changes of a method, in which the next version of a state machine only adds errors and
 * optional fields. Old and new callers can then use old and new nodes, in any combination.
 *
 * The _switch_ is the log entry at which a cluster moves to the next version. Before it, even a node with the
 * new binary runs the old version. Each call names the earliest version that understands it, and a node
 * refuses the call with `VersionNotActive` if the cluster has not reached that version.
 *
 * The first tests use a real node in a test cluster. The others ask the codecs which version a call needs.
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
/** The optional field that a later version adds, in most of these tests. */
const note = Schema.optional(Schema.String)
const isAnn = (_state: number, _payload: object, { id }: Caller.Caller) => id === "ann"

/** An auction, whose state is the best bid. Of all web users, only Ann may call it. */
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

/** `V1` bans this bid and `V0` accepts it, so it shows which handler has run, without setting a new field. */
const bannedAmount = 13

/** Both methods gain the field `note` and the error `Banned`, and every web user may call them. */
const V1 = define(name, {
  previous: V0,
  commands: {
    Bid: {
      payload: { note, amount },
      error: Schema.Union([Banned, TooLow]),
      allow: () => true,
      apply: (best, bid, meta, previous) =>
        bid.amount === bannedAmount || bid.note === "rude"
          ? { error: new Banned() }
          : previous(best, bid, meta)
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

/** Makes a call on behalf of a web user. Only such calls are subject to the `allow` rules above. */
const asUser = (user: string) => Effect.provideService(Caller.Current, Caller.web(user))

/** Keeps a cluster from switching to version 1. */
const stayAtVersion0 = { maxMachineVersion: 0 }

/**
 * Runs a call that must fail. Returns the tag of its declared error, or of its `RaftError`'s specific reason.
 */
const errorTagOf = <A, E extends { readonly _tag: string }>(call: Effect.Effect<A, E>) =>
  Effect.map(
    Effect.flip(call),
    (error) => (error instanceof RaftError ? specificOf(error.reason) : error)._tag
  )

describe.each([
  ["old", V0],
  ["new", V1]
])("before the switch, with the %s binary", (_, startWith) => {
  const startCluster = RaftTest.make(V1, { size: 1, config: stayAtVersion0, startWith })

  it.effect("the old handlers and the old allow rules serve old and new callers", () =>
    Effect.gen(function* () {
      const cluster = yield* startCluster
      const callers = [cluster.remote(V0, "n1"), cluster.remote(V1, "n1"), cluster.at(V1, "n1")]
      for (const [position, caller] of callers.entries()) {
        // Each caller outbids the one before it. A field that is `undefined` does not count as set.
        const best = bannedAmount + position
        yield* asUser("ann")(caller.Bid({ amount: best, note: undefined }))
        assert.deepStrictEqual(
          yield* Effect.flip(caller.Bid({ amount: 1 })),
          new TooLow({ atLeast: best + 1 })
        )

        // Ann reads the best bid with a query and with a live query.
        assert.strictEqual(yield* asUser("ann")(caller.Best()), best)
        const answers = Stream.runCollect(Stream.take(caller.Best.changes(), 1))
        assert.deepStrictEqual(yield* cluster.drive(asUser("ann")(answers)), [best])

        // Only the new rules would admit Bob.
        assert.strictEqual(yield* errorTagOf(asUser("bob")(caller.Bid({ amount: 99 }))), "AccessDenied")
        assert.strictEqual(yield* errorTagOf(asUser("bob")(caller.Best())), "AccessDenied")
      }
    })
  )

  it.effect("a call that sets a new field fails with VersionNotActive, and has no effect", () =>
    Effect.gen(function* () {
      const cluster = yield* startCluster
      const remote = cluster.remote(V1, "n1")
      const bid = remote.Bid({ amount: 5, note: "" })
      for (const call of [bid, asUser("ann")(bid), Effect.asVoid(asUser("ann")(remote.Best({ note: "" })))])
        assert.strictEqual(yield* errorTagOf(call), "VersionNotActive")
      assert.strictEqual(yield* remote.Best(), 0)
    })
  )
})

const withDefault = Schema.String.pipe(Schema.withDecodingDefaultKey(Effect.succeed("none")))
const inJson = (fields: Schema.Struct.Fields) => ({ bid: Schema.fromJsonString(Schema.Struct(fields)) })
const inArray = (fields: Schema.Struct.Fields) => ({ bids: Schema.Array(Schema.Struct(fields)) })

// A new field that is `undefined`, or has its decoding default, does not count as set.
describe.each(["old", "new"])(
  "before the switch, the %s binary serves only calls that set no new field",
  (binary) => {
    it.effect.each([
      {
        change: "a field with a decoding default",
        oldFields: { amount },
        newFields: { amount, note: withDefault },
        oldCall: { amount: 1 },
        newCallWithoutNote: { amount: 1, note: "none" },
        newCallWithNote: { amount: 1, note: "" }
      },
      {
        change: "a JSON string with reordered fields",
        oldFields: inJson({ amount, lot: amount }),
        newFields: inJson({ lot: amount, amount, note }),
        oldCall: { bid: { amount: 1, lot: 2 } },
        newCallWithoutNote: { bid: { amount: 1, lot: 2 } },
        newCallWithNote: { bid: { amount: 1, lot: 2, note: "" } }
      },
      {
        change: "a nested field that is undefined",
        oldFields: inArray({ amount }),
        newFields: inArray({ amount, note }),
        oldCall: { bids: [{ amount: 1 }] },
        newCallWithoutNote: { bids: [1, 2].map((by) => ({ amount: by, note: undefined })) },
        newCallWithNote: { bids: [{ amount: 1, note: "" }] }
      }
    ])("$change", ({ newCallWithNote, newCallWithoutNote, newFields, oldCall, oldFields }) =>
      Effect.gen(function* () {
        // The state counts the calls that were applied.
        const commandsWith = (payload: unknown) => ({
          Bid: { payload: payload as {}, apply: (count: number) => ({ state: count + 1 }) }
        })
        const Old = define(name, { state: Schema.Int, initial: 0, commands: commandsWith(oldFields) })
        const New = define(name, { previous: Old, commands: commandsWith(newFields) })
        const startWith = binary === "old" ? Old : New
        const cluster = yield* RaftTest.make(New, { size: 1, config: stayAtVersion0, startWith })

        yield* cluster.remote(Old, "n1").Bid(oldCall)
        yield* cluster.remote(New, "n1").Bid(newCallWithoutNote)
        assert.strictEqual(
          yield* errorTagOf(cluster.remote(New, "n1").Bid(newCallWithNote)),
          "VersionNotActive"
        )
        assert.strictEqual(yield* cluster.remote(Old, "n1").state(), 2)
      })
    )
  }
)

describe("after the switch", () => {
  it.effect("the new handlers and the new allow rules serve old and new callers", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1 })
      const oldCaller = cluster.remote(V0, "n1")
      const newCaller = cluster.remote(V1, "n1")

      // A new caller can use the new field, and gets the new error. (The first call of a new cluster waits
      // for the switch.)
      assert.strictEqual(yield* errorTagOf(newCaller.Bid({ amount: 5, note: "rude" })), "Banned")
      assert.strictEqual(yield* errorTagOf(newCaller.Bid({ amount: bannedAmount })), "Banned")
      assert.strictEqual(yield* errorTagOf(asUser("bob")(newCaller.Best({ note: "rude" }))), "Banned")

      // An old caller is subject to the new rules, and still decodes the error that it knows.
      yield* asUser("bob")(oldCaller.Bid({ amount: 5 }))
      assert.strictEqual(yield* asUser("bob")(oldCaller.Best()), 5)
      assert.deepStrictEqual(yield* Effect.flip(oldCaller.Bid({ amount: 1 })), new TooLow({ atLeast: 6 }))

      // An old caller cannot decode `Banned`, and is told why.
      const undecodable = yield* Effect.flip(oldCaller.Bid({ amount: bannedAmount }))
      assert.deepNestedInclude(undecodable, { "reason._tag": "InvalidReply", outcome: "none" })
      assert.include(
        undecodable.message,
        "the node's release declares an error that this client does not know"
      )
      assert.notInclude(undecodable.message, "field")
    })
  )

  it.effect("old and new callers decode an error that an idempotency key kept before it", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1, startWith: V0 })
      const bidTooLowWithKey = (callerVersion: typeof V0 | typeof V1) =>
        (cluster.remote(callerVersion, "n1") as (typeof V1)["Service"])
          .Bid({ amount: 0 }, { idempotencyKey: "key" })
          .pipe(asUser("ann"), Effect.flip)
      yield* bidTooLowWithKey(V0)

      // This bid sets the new field, so it succeeds only after the switch.
      yield* cluster.deploy("n1", V1)
      yield* cluster.client(V1).Bid({ amount: 5, note: "" })

      // The reply is the kept one. If the handler ran again, it would ask for at least 6.
      for (const callerVersion of [V0, V1])
        assert.deepStrictEqual(yield* bidTooLowWithKey(callerVersion), new TooLow({ atLeast: 1 }))
    })
  )
})

// --- without a node: which version a call needs -------------------------------------------------------

type AnyCodec = Schema.Codec<unknown, unknown>

/**
 * Returns the version that a call of a query with this payload names. `schemasByVersion` has the Schemas of
 * that query in version 0, version 1, and so on. After a compatible change, the result is still 0, unless the
 * payload sets a new field.
 */
const findNeededVersion = (schemasByVersion: ReadonlyArray<AnySchemas>, payload: object) => {
  // The variants of a method are its Schemas in all versions so far. They begin without any query.
  let variants = Variants.next("query", undefined, 0, {})
  for (const [version, schemas] of schemasByVersion.entries())
    variants = Variants.next("query", variants, version, { Get: schemas })
  const codec = Codecs.makeCallCodec(
    name,
    "query",
    { first: 0, last: schemasByVersion.length - 1 },
    variants,
    Codecs.binary
  )
  return codec.findFirstVersion({ _tag: "Get", ...payload })
}

describe("added fields", () => {
  it("a call names the first version that has all the fields that it sets", () => {
    const schemasByVersion = [
      {}, // version 0
      { payload: { note } }, // version 1
      { payload: { note } }, // version 2
      { payload: { note, more: note } } // version 3
    ]
    assert.strictEqual(findNeededVersion(schemasByVersion, {}), 0)
    assert.strictEqual(findNeededVersion(schemasByVersion, { note: "" }), 1)
    assert.strictEqual(findNeededVersion(schemasByVersion, { more: "" }), 3)
    assert.strictEqual(findNeededVersion(schemasByVersion, { note: "", more: undefined }), 1)
  })

  it.each<
    readonly [
      container: string,
      wrapSchema: (item: AnyCodec) => AnyCodec,
      wrapValue: (item: object) => unknown
    ]
  >([
    ["a Struct", (item) => item, (item) => item],
    ["an array", Schema.Array, (item) => [{ amount: 2 }, item, item]],
    ["a JSON string", Schema.fromJsonString, (item) => item]
  ])("a call needs the new version only if it sets the new field inside %s", (_, wrapSchema, wrapValue) => {
    const schemasByVersion = [{ amount }, { amount, note }].map((fields) => ({
      payload: { value: wrapSchema(Schema.Struct(fields as { amount: typeof amount })) }
    }))
    assert.strictEqual(findNeededVersion(schemasByVersion, { value: wrapValue({ amount: 1 }) }), 0)
    assert.strictEqual(
      findNeededVersion(schemasByVersion, { value: wrapValue({ amount: 1, note: undefined }) }),
      0
    )
    assert.strictEqual(findNeededVersion(schemasByVersion, { value: wrapValue({ amount: 1, note: "" }) }), 1)
  })

  it("a call that sets a new field to null needs the new version", () => {
    const schemasByVersion = [{}, { payload: { note: Schema.optional(Schema.NullOr(Schema.String)) } }]
    assert.strictEqual(findNeededVersion(schemasByVersion, { note: null }), 1)
  })

  /**
   * Effect's binary encoding has one layout for the Structs in an array if they have up to this many fields,
   * and another if they have more. So even an optional field is an incompatible change if it crosses this
   * limit.
   */
  const maxRowFields = 30

  it.each([maxRowFields - 1, maxRowFields, maxRowFields + 1])(
    "Structs with %i fields in an array gain one: that is compatible exactly if old bytes stay readable",
    (fieldCount) => {
      const names = Array.from({ length: fieldCount }, (_, at) => `field${at}`)
      const fields = Object.fromEntries(names.map((field) => [field, amount]))
      const row = Object.fromEntries(names.map((field) => [field, 1]))
      const rowsOf = (rowFields: object) =>
        Schema.Struct({
          bids: Schema.Array(Schema.Struct(rowFields as Record<string, Schema.Codec<unknown>>))
        })
      const before = rowsOf(fields)
      const after = rowsOf({ ...fields, note })

      // Find out whether the new Schema can really read what the old one writes.
      const reply = { isError: false, value: { bids: [row, row] } }
      const bytes = ReplyCodec.make({ success: before }, Codecs.binary).encode(reply)
      const read = Result.try(() => ReplyCodec.make({ success: after }, Codecs.binary).decode(bytes))
      const isReadable = Result.isSuccess(read)
      assert.strictEqual(isReadable, fieldCount !== maxRowFields)

      // The library must come to the same result from the Schemas, for a payload and for a success.
      const neededVersion = isReadable ? 0 : 1
      assert.strictEqual(
        findNeededVersion([{ payload: before }, { payload: after }], reply.value),
        neededVersion
      )
      assert.strictEqual(findNeededVersion([{ success: before }, { success: after }], {}), neededVersion)
      assert.strictEqual(Variants.hasCompatibleSuccess({ success: before }, { success: after }), isReadable)
    }
  )
})

describe("added errors", () => {
  it.each<readonly [kind: string, error: AnyCodec, value: unknown]>([
    ["a tagged error", TooLow, new TooLow({ atLeast: 1 })],
    ["a string", Schema.String, "low"],
    ["literals", Schema.Literals(["low", "late"]), "late"],
    ["a Struct without a tag", Schema.Struct({ amount }), { amount: 1 }],
    ["any value", Schema.Unknown, { amount: 1 }]
  ])("an error keeps its bytes when the method gains another error: %s", (_, error, value) => {
    const exit = { isError: true, value }
    const alone = ReplyCodec.make({ error }, Codecs.binary)
    const inUnion = ReplyCodec.make({ error: Schema.Union([Banned, error]) }, Codecs.binary)
    assert.deepStrictEqual(alone.encode(exit), inUnion.encode(exit))
    assert.deepStrictEqual(alone.decode(inUnion.encode(exit)), exit)
  })

  /** An error Schema that matches any value, so it overlaps with every other error. */
  const Defect = Schema.Defect()
  type Errors = ReadonlyArray<AnyCodec>

  // A union handles a value with the first member that matches it. So a change of the errors is compatible
  // only if the members that may match an existing error stay the same, and in the same order.
  it.each<{ change: string; neededVersion: number; before: Errors; after: Errors }>([
    { change: "a Defect before a tagged error", neededVersion: 1, before: [Banned], after: [Defect, Banned] },
    {
      change: "a string beside any value",
      neededVersion: 1,
      before: [Schema.Unknown],
      after: [Schema.Unknown, Schema.String]
    },
    {
      change: "a Struct with a field of a tagged error",
      neededVersion: 1,
      before: [TooLow],
      after: [Schema.Struct({ atLeast: amount }), TooLow]
    },
    {
      change: "a tagged error beside a Record",
      neededVersion: 1,
      before: [Schema.Record(Schema.String, Schema.String)],
      after: [Banned, Schema.Record(Schema.String, Schema.String)]
    },
    {
      change: "another encoding of a number",
      neededVersion: 1,
      before: [amount],
      after: [Schema.FiniteFromString, amount]
    },
    {
      change: "a string beside a number in a string",
      neededVersion: 1,
      before: [Schema.FiniteFromString],
      after: [Schema.String, Schema.FiniteFromString]
    },
    {
      change: "overlapping errors in another order",
      neededVersion: 1,
      before: [Banned, Defect],
      after: [Defect, Banned]
    },
    {
      change: "the same overlapping errors",
      neededVersion: 0,
      before: [Banned, Defect],
      after: [Banned, Defect]
    },
    {
      change: "tagged errors in another order",
      neededVersion: 0,
      before: [Banned, TooLow],
      after: [TooLow, Banned]
    },
    {
      change: "an error that is listed twice",
      neededVersion: 0,
      before: [Banned],
      after: [Banned, Schema.Union([TooLow, Banned])]
    },
    {
      change: "a tagged error beside a string",
      neededVersion: 0,
      before: [Schema.String],
      after: [Banned, Schema.String]
    },
    {
      change: "a tagged error beside a Struct",
      neededVersion: 0,
      before: [Schema.Struct({ amount })],
      after: [Banned, Schema.Struct({ amount })]
    }
  ])(
    "if the new errors have $change, a call needs version $neededVersion",
    ({ after, before, neededVersion }) => {
      const schemasByVersion = [{ error: Schema.Union(before) }, { error: Schema.Union(after) }]
      assert.strictEqual(findNeededVersion(schemasByVersion, {}), neededVersion)
    }
  )
})

describe("other changes", () => {
  /**
   * Stands for a hand-written codec. Only its presence matters, because its bytes are unknown to the library.
   */
  const codec = { encode: () => new Uint8Array(), decode: () => ({}) }
  const success = Schema.Struct({ amount })

  interface Change {
    readonly change: string
    readonly before: AnySchemas
    readonly after: AnySchemas
  }

  it.each<Change>([
    {
      change: "an optional field of the success",
      before: { success },
      after: { success: Schema.Struct({ amount, note }) }
    },
    {
      change: "an optional field that is a class",
      before: {},
      after: { payload: { error: Schema.optionalKey(TooLow) } }
    },
    {
      change: "an error beside a nested union",
      before: { error: Schema.Literals(["a"]) },
      after: { error: Schema.Union([Schema.Literals(["a", "b"]), Banned]) }
    }
  ])("a call still names the old version after a compatible change: $change", ({ after, before }) =>
    assert.strictEqual(findNeededVersion([before, after], {}), 0)
  )

  it.each<Change>([
    { change: "a required field", before: {}, after: { payload: { amount } } },
    { change: "a different success", before: { success }, after: { success: amount } },
    { change: "a lost error", before: { error: Schema.Union([TooLow, Banned]) }, after: { error: TooLow } },
    {
      change: "a changed error",
      before: { error: TooLow },
      after: { error: Schema.TaggedStruct("TooLow", { atLeast: Schema.String }) }
    },
    {
      change: "a field in a hand-encoded payload",
      before: { codecs: { payload: codec } },
      after: { payload: { note }, codecs: { payload: codec } }
    },
    // Without an error, the answers of such a query lack the byte that tells a success from an error.
    {
      change: "a first error of a hand-encoded query",
      before: { codecs: { success: codec } },
      after: { error: TooLow, codecs: { success: codec } }
    }
  ])("a call needs the new version after an incompatible change: $change", ({ after, before }) =>
    assert.strictEqual(findNeededVersion([before, after], {}), 1)
  )
})
