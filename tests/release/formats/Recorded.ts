/**
 * How a single message, command or query is recorded in the JSON files of a release, and checked later.
 *
 * A recording has both the bytes and the value that they decode to. A later release decodes the bytes and
 * encodes the result again. If it gets the same value, it understands the old release; if it also gets the
 * same bytes, the old release understands it.
 */

/** Bytes that a release has written or sent, and the value that they contain. */
export interface Recorded {
  /** The decoded value, as `toJson` returns it. */
  readonly value: unknown
  /** In hexadecimal. */
  readonly bytes: string
}

export const toHex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex")

export const fromHex = (hex: string): Uint8Array => Uint8Array.from(Buffer.from(hex, "hex"))

/** JSON has neither bytes nor bigints, so they become strings, such as "00ff" and "9n". */
const replaceNonJson = (_key: string, part: unknown): unknown => {
  if (part instanceof Uint8Array) return toHex(part)
  if (typeof part === "bigint") return `${part}n`
  return part
}

/** Returns a value as it would be read back from a JSON file, so that it can be compared with a recording. */
const toJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value, replaceNonJson))

interface Codec<A> {
  readonly encode: (value: A) => Uint8Array
  readonly decode: (bytes: Uint8Array) => A
}

/** Decodes `bytes`, and returns the value together with the bytes that this release encodes it to. */
export const reencode = <A>({ decode, encode }: Codec<A>, bytes: Uint8Array): Recorded => {
  const value = decode(bytes)
  return { value: toJson(value), bytes: toHex(encode(value)) }
}

/** A kind of message, with an example for the recording. */
export interface Format {
  /** Encodes the example, for the recording of a new release. */
  readonly record: () => Recorded
  /** Decodes and encodes an earlier recording. The result equals it unless the format has changed. */
  readonly reencode: (recorded: Recorded) => Recorded
}

export const format = <A>(example: A, codec: Codec<A>): Format => ({
  record: () => reencode(codec, codec.encode(example)),
  reencode: ({ bytes }) => reencode(codec, fromHex(bytes))
})
