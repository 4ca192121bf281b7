/** Bytes that a release has written or sent, and the value that they contain. */

/** The bytes are in hexadecimal, also within the value. */
export interface Recorded {
  readonly value: unknown
  readonly bytes: string
}

export const toHex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex")

export const fromHex = (hex: string): Uint8Array => Uint8Array.from(Buffer.from(hex, "hex"))

/** A value as it is after it was written to a file and read. */
const toJson = (value: unknown): unknown =>
  JSON.parse(
    JSON.stringify(value, (_key, part: unknown) =>
      part instanceof Uint8Array ? toHex(part) : typeof part === "bigint" ? `${part}n` : part
    )
  )

interface Codec<A> {
  readonly encode: (value: A) => Uint8Array
  readonly decode: (bytes: Uint8Array) => A
}

/** Decodes bytes, and encodes the value again. */
export const reencode = <A>({ decode, encode }: Codec<A>, bytes: Uint8Array): Recorded => {
  const value = decode(bytes)
  return { value: toJson(value), bytes: toHex(encode(value)) }
}

/** A kind of message, with an example for the recording. */
export interface Format {
  readonly record: () => Recorded
  readonly reencode: (recorded: Recorded) => Recorded
}

export const format = <A>(example: A, codec: Codec<A>): Format => ({
  record: () => reencode(codec, codec.encode(example)),
  reencode: ({ bytes }) => reencode(codec, fromHex(bytes))
})
