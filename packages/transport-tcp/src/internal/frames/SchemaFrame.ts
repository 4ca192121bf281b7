/**
 * Frames that are too rare to deserve a codec of their own. Their body is a value in Effect's `SchemaBinary`
 * format.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import { type FrameReader, MalformedFrame, printable } from "./FrameReader.ts"
import { frame } from "./FrameWriter.ts"

/** A decoded value can take a hundred times the memory of its bytes, so it has a lower limit than a frame. */
const maxValueBytes = 1024 * 1024

export interface SchemaFrame<A> {
  /** The whole frame. */
  readonly encode: (value: A) => Uint8Array
  /** Reads the current frame; throws `MalformedFrame`, also if it has another type. */
  readonly decode: (reader: FrameReader) => A
}

export type Value<F> = F extends SchemaFrame<infer A> ? A : never

/** The frame of type `types[name]`. */
export const make = <Name extends string, A>(
  types: Readonly<Record<NoInfer<Name>, number>>,
  name: Name,
  schema: Schema.Codec<A, unknown>
): SchemaFrame<A> => {
  const codec = SchemaBinary.toCodec(schema)
  const encode = Schema.encodeSync(codec)
  const decode = Schema.decodeUnknownResult(codec)
  return {
    encode: (value) => frame(types[name], encode(value)),
    decode: (reader) => {
      if (reader.type !== types[name])
        throw new MalformedFrame({ detail: `a frame of type ${reader.type} during the handshake` })
      const bytes = reader.remaining()
      if (bytes > maxValueBytes)
        throw new MalformedFrame({
          detail: `a ${name} of ${bytes} bytes; at most ${maxValueBytes} are accepted`
        })
      const decoded = decode(reader.raw(bytes))
      if (Result.isSuccess(decoded)) return decoded.success
      const problem = printable(decoded.failure.message.replace(/\s+/g, " "))
      throw new MalformedFrame({ detail: `an invalid ${name}: ${problem}` })
    }
  }
}
