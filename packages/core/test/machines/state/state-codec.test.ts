import * as StateCodec from "@effect-raft/core/internal/machines/state/StateCodec"
import { stepUnits } from "@effect-raft/core/internal/machines/state/WorkUnits"
import { assert, describe, it } from "@effect/vitest"
import { Bytes, Chunk, Effect, Equal, Hash, HashMap, HashSet, Option, Schema } from "effect"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import { scaled } from "../../../../../tools/vitest/Scale.ts"

const times = <A>(length: number, make: (n: number) => A) => Array.from({ length }, (_, n) => make(n))

const mapOf = <A>(size: number, make: (n: number) => A) =>
  HashMap.fromIterable(times(size, (n) => [`key-${n}`, make(n)] as const))

const encode = <A, E>(schema: Schema.Codec<A, E>, state: A) => [...StateCodec.make(schema).encode(state)]

const decode = <A, E>(schema: Schema.Codec<A, E>, chunks: ReadonlyArray<Uint8Array>, cutBytes = 1000): A => {
  const [decoder, bytes] = [StateCodec.make(schema).decoder(), Bytes.concat(chunks)]
  for (let at = 0; at < bytes.byteLength; at += cutBytes) {
    decoder.add(bytes.subarray(at, at + cutBytes))
    decoder.step()
  }
  return decoder.finish()
}

const digest = <A, E>(schema: Schema.Codec<A, E>, state: A): number => {
  const steps = StateCodec.make(schema).digest(state)
  while (true) {
    const result = steps()
    if (result !== undefined) return result
  }
}

const large = stepUnits + 1

class Seat extends Schema.Class<Seat>("Seat")({
  user: Schema.NullOr(Schema.String),
  price: Schema.FiniteFromString,
  note: Schema.OptionFromOptionalKey(Schema.String),
  tags: Schema.HashSet(Schema.Int)
}) {}

describe("generated states", () => {
  const Item = Schema.Union([
    Schema.TaggedStruct("Seat", { seat: Seat, at: Schema.optional(Schema.Duration) }),
    Schema.TaggedStruct("Bytes", {
      bytes: Schema.Uint8Array,
      pair: Schema.Tuple([Schema.BigInt, Schema.Boolean])
    }),
    Schema.Record(Schema.String, Schema.Int).pipe(Schema.Array)
  ])
  class Hall extends Schema.Class<Hall>("Hall")({
    list: Schema.Array(Item),
    chunk: Schema.Option(Schema.Chunk(Item)),
    maps: Schema.HashMap(Schema.Int, Schema.NullOr(Schema.HashMap(Schema.Int, Item))),
    record: Schema.optional(Schema.Record(Schema.String, Item))
  }) {}
  const sizes = Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 300 }))

  it.prop(
    "are restored as SchemaBinary restores them, with the same digest, wherever the bytes are cut",
    [Schema.NonEmptyArray(Item), sizes, sizes],
    ([items, size, cut]) => {
      const list = times(size, (n) => items[n % items.length]!)
      const map = HashMap.fromIterable(list.entries())
      const state = new Hall({
        list,
        chunk: Option.some(Chunk.fromIterable(list)),
        maps: HashMap.make([1, map], [2, null]),
        record: Object.fromEntries(list.map((item, n) => [`k${n}`, item]))
      })
      const restored = decode(Hall, encode(Hall, state), cut * 7 + 1)
      const whole = Schema.encodeSync(SchemaBinary.toCodec(Hall))
      assert.instanceOf(restored, Hall)
      assert.isTrue(Bytes.Equivalence(whole(restored).slice(), whole(state)))
      assert.strictEqual(digest(Hall, restored), digest(Hall, state))
    },
    { arbitrary: { runs: scaled(8, 2), size: 4 } }
  )
})

describe("a large state is worked on in small steps", () => {
  let work = 0
  const Counted = Schema.Int.check(Schema.makeFilter(() => ++work > 0))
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

  const check = <A, E>(name: string, schema: Schema.Codec<A, E>, state: A) =>
    it(`in this container: ${name}`, () => {
      const codec = StateCodec.make(schema)
      const [chunks, decoder] = [codec.encode(state)[Symbol.iterator](), codec.decoder()]
      const expectSmall = (step: () => boolean) => {
        for (let isLeft = true; isLeft;) {
          work = 0
          isLeft = step()
          // A value is checked when it is encoded, and again when the bytes are verified.
          assert.isAtMost(work, 2 * stepUnits)
        }
      }
      expectSmall(() => {
        const next = chunks.next()
        if (next.done !== true) decoder.add(next.value)
        return next.done !== true
      })
      expectSmall(decoder.step)
      work = 0
      const restored = decoder.finish()
      assert.strictEqual(work, 0)
      assert.isTrue(Equal.equals(restored, state))
      const steps = codec.digest(state)
      for (let step = 0; step < 3; step++) assert.isUndefined(steps())
    })

  check("HashMap", Numbers, map)
  check("HashSet", Schema.HashSet(Counted), HashSet.fromIterable(numbers))
  check("Chunk", Schema.Chunk(Counted), Chunk.fromIterable(numbers))
  check("Array with a check", Schema.Array(Counted).check(Schema.isMinLength(1)), numbers)
  check("NonEmptyArray", Schema.NonEmptyArray(Counted), [0, ...numbers])
  check("Record", Schema.Record(Schema.String, Counted), Object.fromEntries(numbers.map((n) => [`k${n}`, n])))
  check("Record of numbers", Schema.Record(Schema.Int, Counted), Object.fromEntries(numbers.entries()))
  check("ReadonlyMap", Schema.ReadonlyMap(Schema.Int, Counted), new Map(numbers.entries()))
  check("Class in an Option", Schema.Option(Holder), Option.some(new Holder({ map })))
  check("optional field", Schema.Struct({ map: Schema.optional(Numbers) }), { map })
  check(
    "few large maps",
    Schema.HashMap(Schema.String, Numbers),
    mapOf(2, () => map)
  )
  check("recursive Schema", Tree, { numbers: [], children: [{ numbers, children: [] }] })
  check(
    "tagged union",
    Schema.Union([Schema.TaggedStruct("A", { map: Schema.Int }), Schema.TaggedStruct("B", { map: Numbers })]),
    { _tag: "B", map }
  )

  it("long strings and byte arrays", () => {
    const State = Schema.Struct({ text: Schema.String, bytes: Schema.Uint8Array })
    const state = { text: `a${"😀\uFEFF".repeat(150_000)}`, bytes: new Uint8Array(500_000).fill(7) }
    const chunks = encode(State, state)
    const restored = decode(State, chunks)
    assert.isAtLeast(chunks.length, 8)
    assert.isTrue(restored.text === state.text && Bytes.Equivalence(restored.bytes, state.bytes))
    assert.notStrictEqual(digest(State, state), digest(State, { ...state, text: `${state.text}.` }))
  })
})

describe("digests", () => {
  it("do not depend on the order of insertion, also when hashes collide", () => {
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
    assert.notDeepEqual([...stateOf(1, 2).set], [...stateOf(2, 1).set])
    assert.strictEqual(digest(State, stateOf(1, 2, 3)), digest(State, stateOf(3, 1, 2)))
  })

  it("differ for states that differ", () => {
    const Value = Schema.Union([Schema.Int, Schema.String, Schema.Null, Schema.Array(Schema.Int)])
    const State = Schema.Struct({ a: Schema.Record(Schema.String, Value), b: Schema.optional(Value) })
    const values = [0, 1, "1", "", "\ud800", "\ud803", "null", null, [], [0], [0, 0], [1, 2], [2, 1]]
    const states = values.flatMap((x) => [
      { a: { x } },
      ...values.flatMap((y) => [{ a: { x, y } }, { a: { x }, b: y }])
    ])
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

describe.each([3, large])("with %i entries", (size) => {
  const Numbers = Schema.HashMap(Schema.String, Schema.Int)
  const map = mapOf(size, (n) => n)
  const Old = Schema.Struct({ map: Numbers })

  it("fields that are optional or have a default can be added and removed", () => {
    const New = Schema.Struct({ more: Schema.optionalKey(Numbers), map: Numbers })
    const count = Schema.Int.pipe(Schema.withDecodingDefaultKey(Effect.succeed(5)))
    const old = encode(Old, { map })
    assert.isTrue(Equal.equals(decode(New, old), { map }))
    assert.isTrue(Equal.equals(decode(Old, encode(New, { map, more: map })), { map }))
    assert.strictEqual(digest(New, { map }), digest(Old, { map }))
    assert.strictEqual(decode(Schema.Struct({ map: Numbers, count }), old).count, 5)
    assert.throws(() => decode(Schema.Struct({ map: Numbers, count: Schema.Int }), old), /count/)
  })

  it("a field with an id can be renamed, and a Struct can become a Class", () => {
    const field = Numbers.pipe(SchemaBinary.fieldId(1))
    class New extends Schema.Class<New>("New")({ renamed: field }) {}
    assert.isTrue(Equal.equals(decode(New, encode(Schema.Struct({ map: field }), { map })).renamed, map))
  })

  it("checks of containers and items run when the state is encoded and decoded", () => {
    const Small = Numbers.check(Schema.makeFilter((all) => HashMap.size(all) < 3 || "too many"))
    assert.throws(() => encode(Small, map), /too many/)
    assert.throws(() => decode(Small, encode(Numbers, map)), /too many/)
    assert.throws(() => encode(Numbers, HashMap.set(map, "half", 0.5)), /integer/)
    assert.throws(
      () => encode(Schema.Struct({ map: Numbers, n: Schema.Int }), { map } as never),
      /Missing key/
    )
  })

  it("a transformation of a container runs in both directions", () => {
    const State = Schema.Struct({ seats: Numbers }).pipe(Schema.encodeKeys({ seats: "map" }))
    assert.isTrue(Equal.equals(decode(Old, encode(State, { seats: map })), { map }))
    assert.isTrue(Equal.equals(decode(State, encode(Old, { map })), { seats: map }))
  })

  it("a Record keeps the order of its keys, wherever it is", () => {
    const Order = Schema.Record(Schema.String, Schema.FiniteFromString)
    class State extends Schema.Class<State>("State")({
      top: Order,
      absent: Schema.optionalKey(Order),
      nested: Schema.HashMap(Schema.Int, Schema.Record(Schema.String, Order)),
      either: Schema.Union([Schema.Array(Schema.Int), Schema.suspend(() => Order)])
    }) {}
    const top = Object.fromEntries(times(size, (n) => [`k${size - n}`, n]))
    const state = new State({ top, nested: HashMap.make([1, { z: top, a: { y: 1, x: 2 } }]), either: top })
    assert.strictEqual(JSON.stringify(decode(State, encode(State, state))), JSON.stringify(state))
  })

  it("half of a surrogate pair is kept, wherever it is", () => {
    const texts = ["\ud803", "\ud800", "\ude00\ud83d", "\uFFFD", "\uFFFDd800", "😀", ...times(size, String)]
    const Texts = Schema.Record(Schema.String, Schema.String)
    const entries = texts.map((text) => [text, text] as const)
    class State extends Schema.Class<State>("State")({
      record: Texts,
      map: Schema.HashMap(Schema.NonEmptyString, Schema.Union([Schema.String, Schema.Int])),
      set: Schema.HashSet(Schema.TemplateLiteral(["id-", Schema.String])),
      rest: Schema.StructWithRest(Schema.Struct({ 0: Schema.String }), [Texts]),
      json: Schema.Array(Schema.Json),
      short: Schema.optionalKey(Schema.String.check(Schema.isMaxLength(1)).pipe(SchemaBinary.fieldId(1))),
      absent: Schema.optionalKey(Schema.String),
      long: Schema.Option(Schema.Trim)
    }) {}
    const state = new State({
      record: Object.fromEntries(entries),
      map: HashMap.fromIterable(entries),
      set: HashSet.fromIterable(texts.map((text) => `id-${text}` as const)),
      rest: { ...Object.fromEntries(entries.slice(0, 6)), 0: "" },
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
    for (const end of [0, 5, -5, -1]) assert.throws(() => decode(Old, [bytes.subarray(0, end)]), /truncated/)
    assert.throws(() => decode(Old, [bytes, bytes]), /after its end/)
  })
})

it("a state that is nested too deeply to be decoded is refused when it is encoded", () => {
  type Nested = ReadonlyArray<Nested>
  const Nested: Schema.Codec<Nested> = Schema.Array(Schema.suspend(() => Nested))
  let state: Nested = []
  for (let depth = 0; depth < 600; depth++) state = [state]
  assert.throws(() => encode(Nested, state), /nesting depth/)
})

it("a large Record keeps the key __proto__", () => {
  const State = Schema.Record(Schema.String, Schema.Int)
  const state = Object.fromEntries([["__proto__", 1], ...times(large, (n) => [`k${n}`, n] as const)])
  assert.deepStrictEqual(Object.entries(decode(State, encode(State, state))), Object.entries(state))
})
