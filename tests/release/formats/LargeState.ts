/**
 * A state in which each kind of container is too large for one frame. Recordings are compared with it, so do
 * not change it.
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

const many = Array.from({ length: 2100 }, (_, at) => at % 7)
const few = [1, 2]

export const state: typeof State.Type = {
  structs: many
    .slice(0, 800)
    .map((id) => ({ id, isPaid: id > 3, ...(id < 2 && { note: id === 0 ? null : "aisle" }) })),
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
  scalars: [-0.25, 2n ** 70n, new Date("2026-03-01T00:00:00Z"), "half a pair: \ud800"]
}

const codec = StateCodec.make(State)

export const isEqual = Schema.toEquivalence(State)

/** Compressed only to keep the recording small. */
export const record = (): Uint8Array => Zlib.gzipSync(Bytes.concat(Array.from(codec.encode(state))))

export const decode = (recorded: Uint8Array): typeof State.Type => {
  const decoder = codec.decoder()
  decoder.add(Zlib.gunzipSync(recorded))
  return decoder.finish()
}

export const computeDigest = (value: typeof State.Type): number => {
  const step = codec.digest(value)
  let digest = step()
  while (digest === undefined) digest = step()
  return digest
}
