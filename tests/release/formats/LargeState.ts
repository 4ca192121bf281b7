/**
 * A state that pins how large in-memory states are encoded and digested. `StateCodec` encodes a small value
 * in one piece, but spreads a large struct, tuple or collection over several frames. This state has a large
 * value of each kind.
 *
 * `record.ts` saves its encoding and its digest for each release, and `codecs.process.test.ts` compares those
 * recordings with `state`. So do not change the state or its Schema.
 */
import * as Zlib from "node:zlib"
import * as StateCodec from "@effect-raft/core/internal/machines/state/StateCodec"
import { Bytes, Chunk, HashMap, HashSet, Option, Schema } from "effect"

class Guest extends Schema.Class<Guest>("Guest")({ name: Schema.String, visits: Schema.Array(Schema.Int) }) {}

const Numbers = Schema.Array(Schema.Int)

const State = Schema.Struct({
  structs: Schema.Array(
    Schema.Struct({
      id: Schema.Int,
      isPaid: Schema.Boolean,
      note: Schema.optionalKey(Schema.NullOr(Schema.String))
    })
  ),
  instance: Guest,
  union: Schema.Union([Schema.TaggedStruct("Closed", {}), Schema.TaggedStruct("Open", { seats: Numbers })]),
  tuple: Schema.Tuple([Schema.String, Numbers]),
  option: Schema.Option(Numbers),
  record: Schema.Record(Schema.String, Numbers),
  map: Schema.ReadonlyMap(Schema.Int, Numbers),
  set: Schema.ReadonlySet(Numbers),
  hashMap: Schema.HashMap(Schema.String, Numbers),
  hashSet: Schema.HashSet(Numbers),
  chunk: Schema.Chunk(Schema.Int),
  text: Schema.String,
  bytes: Schema.Uint8Array,
  scalars: Schema.Tuple([Schema.Finite, Schema.BigInt, Schema.Date, Schema.String]),
  absent: Schema.optionalKey(Schema.String)
})

// A value is large if it has more than 2,048 units of work, where a unit is one value or 64 bytes (see
// `WorkUnits.ts`). Each size below is a little above that limit.
const many = Array.from({ length: 2100 }, (_, index) => index % 7)
const few = [1, 2]

/** Depending on the id, the optional `note` is null, a string, or absent. */
const makeStruct = (id: number) => {
  const required = { id, isPaid: id > 3 }
  if (id === 0) return { ...required, note: null }
  if (id === 1) return { ...required, note: "aisle" }
  return required
}

export const state: typeof State.Type = {
  // Each struct counts as at least three values: itself and its fields.
  structs: many.slice(0, 800).map(makeStruct),
  instance: new Guest({ name: "Ann", visits: many }),
  union: { _tag: "Open", seats: many },
  tuple: ["row", many],
  option: Option.some(many),
  record: { many, few },
  map: new Map([many, few].entries()),
  set: new Set([many, few]),
  hashMap: HashMap.make(["many", many], ["few", few]),
  hashSet: HashSet.make(many, few),
  chunk: Chunk.fromIterable(many),
  text: "Köln 🎫".repeat(20_000),
  bytes: new Uint8Array(140_000).fill(7),
  // Small values that are easy to get wrong. The string ends in a lone surrogate, which UTF-8 cannot hold.
  scalars: [-0.25, 2n ** 70n, new Date("2026-03-01T00:00:00Z"), "half a pair: \ud800"]
}

const codec = StateCodec.make(State)

export const isEqual = Schema.toEquivalence(State)

/** Encodes `state`. The result is compressed only to keep the recording small. */
export const record = (): Uint8Array => Zlib.gzipSync(Bytes.concat(Array.from(codec.encode(state))))

/** Decodes what `record` has returned, in this release or in an earlier one. */
export const decode = (recorded: Uint8Array): typeof State.Type => {
  const decoder = codec.decoder()
  decoder.add(Zlib.gunzipSync(recorded))
  return decoder.finish()
}

/** The codec computes a digest in steps, of which only the last returns a value. This runs them all. */
export const computeDigest = (value: typeof State.Type): number => {
  const step = codec.digest(value)
  let digest = step()
  while (digest === undefined) digest = step()
  return digest
}
