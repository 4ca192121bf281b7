/**
 * Synchronous conversion between values and bytes.
 *
 * A state machine derives its codecs from its Schemas. Write one yourself only for a frequent command whose
 * encoding shows up in a profile, or for the snapshots of a `StateMachine.Structure`.
 *
 * @since 0.1.0
 */
import * as Schema from "effect/Schema"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as CanonicalNaN from "./internal/machines/state/CanonicalNaN.ts"

/**
 * Converts values of type `A` to bytes and back. Both functions throw on invalid input.
 *
 * The bytes that `encode` returns belong to its caller, so the codec must not reuse them. Equal values must
 * encode to equal bytes on every node.
 *
 * A decoded value may contain views of the bytes instead of copies. The bytes of a command are part of a
 * larger block of log entries, so a state machine must copy any part of a command that it keeps. Otherwise
 * the whole block stays in memory.
 *
 * @since 0.1.0
 * @category models
 */
export interface BinaryCodec<A> {
  readonly encode: (value: A) => Uint8Array
  readonly decode: (bytes: Uint8Array) => A
}

/**
 * Effect's compact binary encoding of a Schema, which tolerates added optional fields. Every `NaN` gets the
 * same bytes. The encoder and the decoder are each compiled on first use, because most processes need only a
 * few of their codecs.
 *
 * **Example**
 *
 * ```ts
 * import { Schema } from "effect"
 * import { BinaryCodec } from "@effect-raft/core"
 *
 * const codec = BinaryCodec.fromSchema(Schema.Struct({ name: Schema.String }))
 * const { name } = codec.decode(codec.encode({ name: "Ada" }))
 * ```
 *
 * @since 0.1.0
 * @category constructors
 */
export const fromSchema = <A, E>(schema: Schema.ConstraintCodec<A, E>): BinaryCodec<A> => {
  let encodeBorrowed: CanonicalNaN.Encode | undefined
  let decodeSync: ((encoded: Uint8Array<ArrayBuffer>) => A) | undefined
  return {
    encode: (value) => {
      encodeBorrowed ??= CanonicalNaN.makeEncoder(schema.ast)
      // The encoder reuses its buffer, so without a copy the next call would overwrite these bytes.
      return encodeBorrowed(value).slice()
    },
    decode: (encoded) => {
      decodeSync ??= Schema.decodeSync(SchemaBinary.toCodec(schema))
      return decodeSync(encoded as Uint8Array<ArrayBuffer>)
    }
  }
}

/**
 * Passes bytes through, without a copy.
 *
 * @since 0.1.0
 * @category constructors
 */
export const bytes: BinaryCodec<Uint8Array> = { encode: (value) => value, decode: (value) => value }
