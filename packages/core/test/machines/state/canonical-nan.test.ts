/**
 * Tests that the bits of a `NaN`, which vary with how V8 has computed it, reach no payload and no reply.
 */
import { assert, it } from "@effect/vitest"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../../src/BinaryCodec.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as CanonicalNaN from "../../../src/internal/machines/state/CanonicalNaN.ts"
import * as StateCodec from "../../../src/internal/machines/state/StateCodec.ts"

const fromBits = (bits: bigint): number => new Float64Array(BigUint64Array.of(bits).buffer)[0]!

/** What compiled code makes of `0 % 0` on x64, and a `NaN` with arbitrary bits, as a client could send it. */
const otherNaNs = [0xfff8_0000_0000_0000n, 0x7ff9_1234_5678_9abcn]

/** An ordinary number whose bytes contain F8 FF, so that it is encoded a second time. */
const falseAlarm = fromBits(0x3ff1_fff8_1234_5678n)

class Point extends Schema.Class<Point>("Point")({ x: Schema.Number }) {}

/** Each Schema comes with a function that puts a number into one of its values. */
const places: ReadonlyArray<readonly [string, Schema.Codec<unknown, unknown>, (x: number) => unknown]> = [
  ["a field", Schema.Struct({ x: Schema.Number }), (x) => ({ x })],
  ["an optional field", Schema.Struct({ x: Schema.optionalKey(Schema.Number) }), (x) => ({ x })],
  ["a union", Schema.Array(Schema.NullOr(Schema.Number)), (x) => [null, x]],
  ["an Option", Schema.Option(Schema.Number), Option.some],
  ["a HashMap", Schema.HashMap(Schema.String, Schema.Number), (x) => HashMap.make(["a", x])],
  ["a Record", Schema.Record(Schema.String, Schema.Number), (x) => ({ b: x, a: 1 })],
  ["a class", Schema.Array(Point), (x) => [new Point({ x })]]
]

for (const [name, schema, wrap] of places) {
  const plain = (x: number) => CanonicalNaN.makePlainEncoder(schema.ast)(wrap(x)).slice()
  const { encode } = BinaryCodec.fromSchema(schema)

  it(`in ${name}, every NaN gets the bytes of the usual one`, () => {
    for (const bits of otherNaNs) assert.deepStrictEqual(encode(wrap(fromBits(bits))), plain(NaN))
  })

  it(`in ${name}, a number that only resembles a NaN keeps its bytes`, () => {
    for (const x of [falseAlarm, -Infinity]) assert.deepStrictEqual(encode(wrap(x)), plain(x))
  })
}

it("the payload of a timer or a job, and a reply, are the same for every NaN", () => {
  const payload = { worker: Schema.Number }
  const { machine } = StateMachine.Service()("test/Pool", {
    state: Schema.Int,
    initial: 0,
    jobs: { Work: { payload } },
    commands: {
      Wake: { payload, success: Schema.Number, apply: (state, { worker }) => ({ state, success: worker }) }
    }
  }).internals
  const encodeAll = (worker: number) => [
    machine.encodeItem("Wake", { worker }).bytes.slice(),
    machine.encodeItem("Work", { worker }).bytes.slice(),
    machine.encodeReply({ tag: "Wake", version: 0, isError: false, value: worker }).slice()
  ]
  for (const bits of otherNaNs) assert.deepStrictEqual(encodeAll(fromBits(bits)), encodeAll(NaN))
})

it("a part of a state that is hashed by its bytes keeps the digest that release 61baa8373 gave its NaN", () => {
  // A Tuple with an optional element can't be taken apart.
  const { digest } = StateCodec.make(
    Schema.Tuple([Schema.Struct({ x: Schema.Number }), Schema.optionalKey(Schema.Int)])
  )
  assert.strictEqual(digest([{ x: fromBits(otherNaNs[0]!) }])(), 3219332803949549)
})
