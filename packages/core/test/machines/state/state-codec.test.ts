/**
 * Tests `StateCodec`, which encodes the state of an in-memory state machine for a snapshot, decodes it, and
 * computes its _digest_, the hash with which nodes compare their states. The tests call the codec directly.
 *
 * So that a large state does not block the event loop, the codec works in _steps_ of at most `stepUnits`
 * (2,048) units, where a unit is about one value. A state that fits in one step is encoded whole, by
 * `SchemaBinary`. In a larger one, each large _container_ (a Struct, a Tuple or a collection) is written
 * piece by piece. These are two different paths through the codec, so many tests run with both sizes.
 */
import * as StateCodec from "@effect-raft/core/internal/machines/state/StateCodec"
import { stepUnits } from "@effect-raft/core/internal/machines/state/WorkUnits"
import { assert, describe, it } from "@effect/vitest"
import { Bytes, Chunk, Effect, Equal, Hash, HashMap, HashSet, Option, Schema } from "effect"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import { scaled } from "../../../../../tools/vitest/Scale.ts"

/** The array of `make(0)`, `make(1)` and so on. */
const times = <A>(length: number, make: (n: number) => A) => Array.from({ length }, (_, n) => make(n))

/** A map with the keys "key-0", "key-1" and so on. */
const mapOf = <A>(size: number, make: (n: number) => A) =>
  HashMap.fromIterable(times(size, (n) => [`key-${n}`, make(n)] as const))

/** Encodes the whole state, and returns its chunks. */
const encode = <A, E>(schema: Schema.Codec<A, E>, state: A) => [...StateCodec.make(schema).encode(state)]

/** Decodes a state. The decoder gets the bytes in pieces of `cutBytes`, whatever the chunks were. */
const decode = <A, E>(schema: Schema.Codec<A, E>, chunks: ReadonlyArray<Uint8Array>, cutBytes = 1000): A => {
  const decoder = StateCodec.make(schema).decoder()
  const bytes = Bytes.concat(chunks)
  for (let offset = 0; offset < bytes.byteLength; offset += cutBytes) {
    decoder.add(bytes.subarray(offset, offset + cutBytes))
    decoder.step()
  }
  return decoder.finish()
}

/** Runs all steps of a digest. Each step but the last returns `undefined`. */
const digest = <A, E>(schema: Schema.Codec<A, E>, state: A): number => {
  const step = StateCodec.make(schema).digest(state)
  while (true) {
    const result = step()
    if (result !== undefined) return result
  }
}

/** A collection with this many entries does not fit in one step. */
const largeSize = stepUnits + 1

/** A Class with a nullable field, two transformations and a collection, for the generated states. */
class Seat extends Schema.Class<Seat>("Seat")({
  user: Schema.NullOr(Schema.String),
  price: Schema.FiniteFromString,
  note: Schema.OptionFromOptionalKey(Schema.String),
  tags: Schema.HashSet(Schema.Int)
}) {}

describe("generated states", () => {
  /** The items that are generated. They mix many kinds of Schema. */
  const Item = Schema.Union([
    Schema.TaggedStruct("Seat", { seat: Seat, at: Schema.optional(Schema.Duration) }),
    Schema.TaggedStruct("Bytes", {
      bytes: Schema.Uint8Array,
      pair: Schema.Tuple([Schema.BigInt, Schema.Boolean])
    }),
    Schema.Record(Schema.String, Schema.Int).pipe(Schema.Array)
  ])
  /** The state, which holds the items in several kinds of container. */
  class Hall extends Schema.Class<Hall>("Hall")({
    list: Schema.Array(Item),
    chunk: Schema.Option(Schema.Chunk(Item)),
    maps: Schema.HashMap(Schema.Int, Schema.NullOr(Schema.HashMap(Schema.Int, Item))),
    record: Schema.optional(Schema.Record(Schema.String, Item))
  }) {}
  const UpTo300 = Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 300 }))

  it.prop(
    "are restored as SchemaBinary restores them, with the same digest, when the bytes arrive in pieces of a random size",
    [Schema.NonEmptyArray(Item), UpTo300, UpTo300],
    ([items, size, cutFactor]) => {
      // Repeating the few generated items gives states of up to several steps.
      const list = times(size, (n) => items[n % items.length]!)
      const map = HashMap.fromIterable(list.entries())
      const state = new Hall({
        list,
        chunk: Option.some(Chunk.fromIterable(list)),
        maps: HashMap.make([1, map], [2, null]),
        record: Object.fromEntries(list.map((item, n) => [`k${n}`, item]))
      })
      const cutBytes = cutFactor * 7 + 1 // From 1 to 2,101.
      const restored = decode(Hall, encode(Hall, state), cutBytes)

      // The states are compared by the bytes that `SchemaBinary` gives for each, when it encodes them whole.
      const encodeWhole = Schema.encodeSync(SchemaBinary.toCodec(Hall))
      assert.instanceOf(restored, Hall)
      assert.isTrue(Bytes.Equivalence(encodeWhole(restored).slice(), encodeWhole(state)))
      assert.strictEqual(digest(Hall, restored), digest(Hall, state))
    },
    { arbitrary: { runs: scaled(8, 2), size: 4 } }
  )
})

describe("a large state is encoded, decoded and digested in small steps", () => {
  /** How many numbers the codec has checked since this was last reset. It measures the work of a step. */
  let checkedNumbers = 0
  /** An integer that counts in `checkedNumbers` whenever it is checked. */
  const Counted = Schema.Int.check(
    Schema.makeFilter(() => {
      checkedNumbers += 1
      return true
    })
  )
  /** Each state contains these numbers, which are three steps' worth of work. */
  const numbers = times(3 * stepUnits, (n) => n)
  const map = HashMap.fromIterable(numbers.entries())
  const Numbers = Schema.HashMap(Schema.Int, Counted)
  class Holder extends Schema.Class<Holder>("Holder")({ map: Numbers }) {}
  interface Tree {
    readonly numbers: ReadonlyArray<number>
    readonly children: ReadonlyArray<Tree>
  }
  const Tree: Schema.Codec<Tree> = Schema.Struct({
    numbers: Schema.Array(Counted),
    children: Schema.Array(Schema.suspend(() => Tree))
  })

  /** Calls `step` until it returns false, and asserts that no call does more than one step's work. */
  const assertRunsInSmallSteps = (step: () => boolean) => {
    let hasMore = true
    while (hasMore) {
      checkedNumbers = 0
      hasMore = step()
      // A value is checked when it is encoded, and again when the bytes are verified.
      assert.isAtMost(checkedNumbers, 2 * stepUnits)
    }
  }

  /** Declares the test for one kind of container. */
  const testContainer = <A, E>(name: string, schema: Schema.Codec<A, E>, state: A) =>
    it(`in this container: ${name}`, () => {
      const codec = StateCodec.make(schema)
      const chunks = codec.encode(state)[Symbol.iterator]()
      const decoder = codec.decoder()

      // Encoding. Each step produces a chunk, which the decoder only queues.
      assertRunsInSmallSteps(() => {
        const next = chunks.next()
        if (next.done === true) return false
        decoder.add(next.value)
        return true
      })

      // Decoding. The steps must leave no work for `finish`.
      assertRunsInSmallSteps(decoder.step)
      checkedNumbers = 0
      const restored = decoder.finish()
      assert.strictEqual(checkedNumbers, 0)
      assert.isTrue(Equal.equals(restored, state))

      // The state is more than three steps' worth of work, so the digest has no result yet after three.
      const digestStep = codec.digest(state)
      for (let step = 0; step < 3; step++) assert.isUndefined(digestStep())
    })

  testContainer("HashMap", Numbers, map)
  testContainer("HashSet", Schema.HashSet(Counted), HashSet.fromIterable(numbers))
  testContainer("Chunk", Schema.Chunk(Counted), Chunk.fromIterable(numbers))
  testContainer("Array with a check", Schema.Array(Counted).check(Schema.isMinLength(1)), numbers)
  testContainer("NonEmptyArray", Schema.NonEmptyArray(Counted), [0, ...numbers])
  testContainer(
    "Record",
    Schema.Record(Schema.String, Counted),
    Object.fromEntries(numbers.map((n) => [`k${n}`, n]))
  )
  testContainer(
    "Record of numbers",
    Schema.Record(Schema.Int, Counted),
    Object.fromEntries(numbers.entries())
  )
  testContainer("ReadonlyMap", Schema.ReadonlyMap(Schema.Int, Counted), new Map(numbers.entries()))
  testContainer("Class in an Option", Schema.Option(Holder), Option.some(new Holder({ map })))
  testContainer("optional field", Schema.Struct({ map: Schema.optional(Numbers) }), { map })
  testContainer(
    "few large maps",
    Schema.HashMap(Schema.String, Numbers),
    mapOf(2, () => map)
  )
  testContainer("recursive Schema", Tree, { numbers: [], children: [{ numbers, children: [] }] })
  testContainer(
    "tagged union",
    Schema.Union([Schema.TaggedStruct("A", { map: Schema.Int }), Schema.TaggedStruct("B", { map: Numbers })]),
    { _tag: "B", map }
  )

  it("a long string and a long byte array are split into several chunks, and are restored", () => {
    const State = Schema.Struct({ text: Schema.String, bytes: Schema.Uint8Array })
    // The text repeats two things that a cut could damage: a surrogate pair, and U+FEFF, which a text decoder
    // drops at the start of its input.
    const state = { text: `a${"😀\uFEFF".repeat(150_000)}`, bytes: new Uint8Array(500_000).fill(7) }
    const chunks = encode(State, state)
    const restored = decode(State, chunks)
    // The exact number depends on the size of a step. Without splitting, each field would be one chunk.
    assert.isAtLeast(chunks.length, 8)
    assert.isTrue(restored.text === state.text, "the text differs")
    assert.isTrue(Bytes.Equivalence(restored.bytes, state.bytes), "the bytes differ")
    // The digest covers the text up to its end.
    assert.notStrictEqual(digest(State, state), digest(State, { ...state, text: `${state.text}.` }))
  })
})

describe("digests", () => {
  it("do not depend on the order of insertion, also when hashes collide", () => {
    /**
     * All keys have the same hash, so a collection lists them in an order that depends on their insertion.
     */
    class Key extends Schema.Class<Key>("Key")({ n: Schema.Int }) {
      [Hash.symbol]() {
        return 1
      }
    }
    const State = Schema.Struct({
      map: Schema.HashMap(Key, Schema.Int),
      set: Schema.HashSet(Key),
      record: Schema.Record(Schema.String, Schema.Int)
    })
    const stateOf = (...order: Array<number>) => ({
      map: HashMap.fromIterable(order.map((n) => [new Key({ n }), n])),
      set: HashSet.fromIterable(order.map((n) => new Key({ n }))),
      record: Object.fromEntries(order.map((n) => [`k${n}`, n]))
    })
    assert.notDeepEqual(
      [...stateOf(1, 2).set],
      [...stateOf(2, 1).set],
      "the sets should differ in their order"
    )
    assert.strictEqual(digest(State, stateOf(1, 2, 3)), digest(State, stateOf(3, 1, 2)))
  })

  it("differ for states that differ", () => {
    const Value = Schema.Union([Schema.Int, Schema.String, Schema.Null, Schema.Array(Schema.Int)])
    const State = Schema.Struct({ a: Schema.Record(Schema.String, Value), b: Schema.optional(Value) })
    // These values are easy to confuse. UTF-8, for example, has the same bytes for both halves of surrogate
    // pairs.
    const values = [0, 1, "1", "", "\ud800", "\ud803", "null", null, [], [0], [0, 0], [1, 2], [2, 1]]
    const states: Array<typeof State.Type> = []
    for (const x of values) {
      states.push({ a: { x } })
      // A second value is either inside the Record or next to it.
      for (const y of values) states.push({ a: { x, y } }, { a: { x }, b: y })
    }
    assert.strictEqual(new Set(states.map((state) => digest(State, state))).size, states.length)
  })

  it("tell symbols apart", () =>
    assert.notStrictEqual(digest(Schema.Symbol, Symbol.for("a")), digest(Schema.Symbol, Symbol.for("b"))))

  it("ignore unknown keys, which a snapshot drops", () => {
    const State = Schema.Struct({ text: Schema.String })
    const state = { text: "a", unknown: 1 }
    assert.strictEqual(digest(State, decode(State, encode(State, state))), digest(State, state))
  })
})

// With 3 entries a collection is encoded whole, and with `largeSize` piece by piece.
describe.each([3, largeSize])("with collections of %i entries", (size) => {
  const Numbers = Schema.HashMap(Schema.String, Schema.Int)
  const map = mapOf(size, (n) => n)
  /** The Schema of an earlier release, which some tests change. */
  const Old = Schema.Struct({ map: Numbers })

  it("an optional field can be added and removed, and does not change the digest while it is absent", () => {
    const New = Schema.Struct({ more: Schema.optionalKey(Numbers), map: Numbers })
    assert.isTrue(Equal.equals(decode(New, encode(Old, { map })), { map }))
    assert.isTrue(Equal.equals(decode(Old, encode(New, { map, more: map })), { map }))
    assert.strictEqual(digest(New, { map }), digest(Old, { map }))
  })

  it("a required field can be added only if it has a default", () => {
    const oldChunks = encode(Old, { map })
    const countWithDefault = Schema.Int.pipe(Schema.withDecodingDefaultKey(Effect.succeed(5)))
    assert.strictEqual(decode(Schema.Struct({ map: Numbers, count: countWithDefault }), oldChunks).count, 5)
    assert.throws(() => decode(Schema.Struct({ map: Numbers, count: Schema.Int }), oldChunks), /count/)
  })

  it("a field with an id can be renamed, and a Struct can become a Class", () => {
    const field = Numbers.pipe(SchemaBinary.fieldId(1))
    class New extends Schema.Class<New>("New")({ renamed: field }) {}
    const oldChunks = encode(Schema.Struct({ map: field }), { map })
    assert.isTrue(Equal.equals(decode(New, oldChunks).renamed, map))
  })

  it("a check of a whole container runs when the state is encoded and decoded", () => {
    const Small = Numbers.check(Schema.makeFilter((all) => HashMap.size(all) < 3 || "too many"))
    assert.throws(() => encode(Small, map), /too many/)
    assert.throws(() => decode(Small, encode(Numbers, map)), /too many/)
  })

  it("a check of an item runs when the state is encoded and decoded", () => {
    assert.throws(() => encode(Numbers, HashMap.set(map, "half", 0.5)), /integer/)
    // One item of `map` is 0.
    const NotZero = Schema.Int.check(Schema.makeFilter((n) => n !== 0 || "is zero"))
    assert.throws(() => decode(Schema.HashMap(Schema.String, NotZero), encode(Numbers, map)), /is zero/)
  })

  it("a Struct that lacks a field is refused when it is encoded", () => {
    const State = Schema.Struct({ map: Numbers, n: Schema.Int })
    const incomplete = { map } as typeof State.Type
    assert.throws(() => encode(State, incomplete), /Missing key/)
  })

  it("a transformation of a container runs in both directions", () => {
    const State = Schema.Struct({ seats: Numbers }).pipe(Schema.encodeKeys({ seats: "map" }))
    assert.isTrue(Equal.equals(decode(Old, encode(State, { seats: map })), { map }))
    assert.isTrue(Equal.equals(decode(State, encode(Old, { map })), { seats: map }))
  })

  it("a Record keeps the order of its keys, wherever it is in the state", () => {
    const NumberRecord = Schema.Record(Schema.String, Schema.FiniteFromString)
    class State extends Schema.Class<State>("State")({
      top: NumberRecord,
      absent: Schema.optionalKey(NumberRecord),
      nested: Schema.HashMap(Schema.Int, Schema.Record(Schema.String, NumberRecord)),
      either: Schema.Union([Schema.Array(Schema.Int), Schema.suspend(() => NumberRecord)])
    }) {}
    // The keys are in descending order, so sorting them would show.
    const top = Object.fromEntries(times(size, (n) => [`k${size - n}`, n]))
    const state = new State({ top, nested: HashMap.make([1, { z: top, a: { y: 1, x: 2 } }]), either: top })
    // JSON shows the order of the keys, which a deep comparison would ignore.
    assert.strictEqual(JSON.stringify(decode(State, encode(State, state))), JSON.stringify(state))
  })

  it("half of a surrogate pair is kept, wherever it is in the state", () => {
    // UTF-8 turns such a half into U+FFFD, so the codec has to escape it. The texts are two halves, a pair in
    // the wrong order, U+FFFD itself, a text that looks like an escape, and a whole pair.
    const trickyTexts = ["\ud803", "\ud800", "\ude00\ud83d", "\uFFFD", "\uFFFDd800", "😀"]
    const texts = [...trickyTexts, ...times(size, String)]
    const Texts = Schema.Record(Schema.String, Schema.String)
    const entries = texts.map((text) => [text, text] as const)
    class State extends Schema.Class<State>("State")({
      record: Texts,
      map: Schema.HashMap(Schema.NonEmptyString, Schema.Union([Schema.String, Schema.Int])),
      set: Schema.HashSet(Schema.TemplateLiteral(["id-", Schema.String])),
      rest: Schema.StructWithRest(Schema.Struct({ 0: Schema.String }), [Texts]),
      json: Schema.Array(Schema.Json),
      // The escaped text is longer than the check allows, and must still be accepted.
      short: Schema.optionalKey(Schema.String.check(Schema.isMaxLength(1)).pipe(SchemaBinary.fieldId(1))),
      absent: Schema.optionalKey(Schema.String),
      long: Schema.Option(Schema.Trim)
    }) {}
    const state = new State({
      record: Object.fromEntries(entries),
      map: HashMap.fromIterable(entries),
      set: HashSet.fromIterable(texts.map((text) => `id-${text}` as const)),
      rest: { ...Object.fromEntries(entries.slice(0, trickyTexts.length)), 0: "" },
      json: texts,
      short: "\ud800",
      long: Option.some("\ud800😀".repeat(size * 30))
    })
    const restored = decode(State, encode(State, state))
    assert.isTrue(Equal.equals(restored, state))
    assert.strictEqual(digest(State, restored), digest(State, state))
  })

  it("truncated or extended bytes are refused", () => {
    const bytes = Bytes.concat(encode(Old, { map }))
    // A negative end counts from the end of the bytes.
    for (const end of [0, 5, -5, -1]) assert.throws(() => decode(Old, [bytes.subarray(0, end)]), /truncated/)
    assert.throws(() => decode(Old, [bytes, bytes]), /after its end/)
  })
})

it("a state that is nested too deeply to be decoded is refused when it is encoded", () => {
  type Nested = ReadonlyArray<Nested>
  const Nested: Schema.Codec<Nested> = Schema.Array(Schema.suspend(() => Nested))
  let state: Nested = []
  // `SchemaBinary` limits the depth that it decodes, and a snapshot that cannot be read must not be written.
  for (let depth = 0; depth < 600; depth++) state = [state]
  assert.throws(() => encode(Nested, state), /nesting depth/)
})

it("a large Record keeps the key __proto__", () => {
  const State = Schema.Record(Schema.String, Schema.Int)
  // A decoder that assigned this key to an object would lose it, because that calls the prototype's setter.
  const state = Object.fromEntries([["__proto__", 1], ...times(largeSize, (n) => [`k${n}`, n] as const)])
  assert.deepStrictEqual(Object.entries(decode(State, encode(State, state))), Object.entries(state))
})
