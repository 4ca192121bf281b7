/**
 * Derives the codec of a frame from a Schema. The frame's body is one value in Effect's `SchemaBinary`
 * format.
 *
 * The handshakes of peers and of clients define their frames in this way. Those frames are rare, so they
 * don't need a hand-written codec like the ones for Raft messages and client requests.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import { type FrameReader, MalformedFrame, printable } from "./FrameReader.ts"
import { frame } from "./FrameWriter.ts"

/**
 * The largest body that is decoded. It is far below the limit for other frames on an established connection,
 * because a decoded value can take a hundred times the memory of its bytes.
 */
const maxValueBytes = 1024 * 1024

export interface SchemaFrame<A> {
  /** Returns the whole frame, including its header. */
  readonly encode: (value: A) => Uint8Array
  /**
   * Decodes the reader's current frame. Throws `MalformedFrame` if the frame has another type, is too large,
   * or does not match the Schema.
   */
  readonly decode: (reader: FrameReader) => A
}

/** The type of the value that a frame carries. */
export type Value<F> = F extends SchemaFrame<infer A> ? A : never

/**
 * Makes the codec for one type of frame. `types` maps the names of a protocol's frames to the numbers in
 * their headers. `name` selects one of them, and also appears in error messages.
 */
export const make = <Name extends string, A>(
  types: Readonly<Record<NoInfer<Name>, number>>,
  name: Name,
  schema: Schema.Codec<A, unknown>
): SchemaFrame<A> => {
  const codec = SchemaBinary.toCodec(schema)
  const encodeBody = Schema.encodeSync(codec)
  const decodeBody = Schema.decodeUnknownResult(codec)
  return {
    encode: (value) => frame(types[name], encodeBody(value)),
    decode: (reader) => {
      if (reader.type !== types[name])
        throw new MalformedFrame({ detail: `a frame of type ${reader.type} during the handshake` })
      const bodyBytes = reader.remaining()
      if (bodyBytes > maxValueBytes)
        throw new MalformedFrame({
          detail: `a ${name} of ${bodyBytes} bytes; at most ${maxValueBytes} are accepted`
        })
      const decoded = decodeBody(reader.raw(bodyBytes))
      if (Result.isSuccess(decoded)) return decoded.success
      // The Schema's message can span several lines and quote what the other end sent, so it is made safe for
      // a log.
      const problem = printable(decoded.failure.message.replace(/\s+/g, " "))
      throw new MalformedFrame({ detail: `an invalid ${name}: ${problem}` })
    }
  }
}
