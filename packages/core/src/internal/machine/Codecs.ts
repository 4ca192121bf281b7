/**
 * The binary form of commands, queries and requests for streams: four bytes that name the method, and then its payload.
 *
 * The four bytes are a hash of the name, so they stay the same when methods are added, removed or reordered.
 */
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../BinaryCodec.ts"
import { ByteSlab } from "../model/ByteSlab.ts"
import * as StateDigest from "../model/StateDigest.ts"
import type { MethodCodecs, PlainSchema } from "./Definition.ts"

/** A command or query as a value. */
export interface Tagged {
  readonly _tag: string
}

/** What the definition of a method says about its values. */
export interface AnySchemas {
  readonly payload?: Schema.Struct.Fields
  readonly success?: PlainSchema
  readonly error?: PlainSchema
  readonly codecs?: MethodCodecs<object, unknown>
}

const noValue: BinaryCodec.BinaryCodec<unknown> = { encode: () => new Uint8Array(0), decode: () => undefined }

export const ofSchema = (schema: PlainSchema | undefined): BinaryCodec.BinaryCodec<unknown> =>
  schema === undefined ? noValue : BinaryCodec.fromSchema(schema)

export const ofSuccess = ({ codecs, success }: AnySchemas): BinaryCodec.BinaryCodec<unknown> =>
  codecs?.success ?? ofSchema(success)

const idBytes = 4

const idOf = (tag: string): number => StateDigest.ofBytes(new TextEncoder().encode(tag)) >>> 0

const slab = new ByteSlab()

/** The codec of all methods of one kind. Throws if two names have the same hash. */
export const ofMethods = (
  machine: string,
  kind: string,
  methods: Readonly<Record<string, AnySchemas>>
): BinaryCodec.BinaryCodec<Tagged> => {
  const all = Object.entries(methods).map(([tag, { codecs, payload = {} }]) => ({
    tag,
    id: idOf(tag),
    codec: codecs?.payload ?? (ofSchema(Schema.Struct(payload) as never) as BinaryCodec.BinaryCodec<object>)
  }))
  const byTag = new Map(all.map((method) => [method.tag, method]))
  const byId = new Map(all.map((method) => [method.id, method]))
  for (const { id, tag } of all) {
    const other = byId.get(id)!.tag
    if (other !== tag) throw new Error(`${machine}: "${tag}" and "${other}" have the same hash; rename one`)
  }
  const unknown = (what: string) =>
    new Error(`${machine} has no such ${kind} (${what}); expected one of: ${[...byTag.keys()].join(", ")}`)
  return {
    encode: (value) => {
      const method = byTag.get(value._tag)
      if (method === undefined) throw unknown(`"${value._tag}"`)
      const payload = method.codec.encode(value)
      const bytes = slab.take(idBytes + payload.byteLength)
      for (let at = 0; at < idBytes; at++) bytes[at] = method.id >>> (8 * at)
      bytes.set(payload, idBytes)
      return bytes
    },
    decode: (bytes) => {
      if (bytes.byteLength < idBytes) throw unknown(`${bytes.byteLength} bytes are too few for a name`)
      const id = (bytes[0]! | (bytes[1]! << 8) | (bytes[2]! << 16) | (bytes[3]! << 24)) >>> 0
      const method = byId.get(id)
      if (method === undefined) throw unknown(`hash ${id.toString(16)}`)
      return { _tag: method.tag, ...method.codec.decode(bytes.subarray(idBytes)) }
    }
  }
}
