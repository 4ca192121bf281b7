/**
 * Limits the length of the varints in bytes that come from a client, such as the payload of a command.
 * Wherever a Schema has a bigint, or even a plain number, Effect's `SchemaBinary` accepts a varint of any
 * length, and decodes it in quadratic time. A varint of 120 kB would block the node for seconds.
 *
 * A long varint is a _run_: consecutive bytes that have the high bit set. We can't simply refuse long runs,
 * because Chinese text in UTF-8 is one too, and only the decoder knows which of the two it has reached. But
 * the decoder reads a varint byte by byte, whereas it takes long text, byte arrays and floats through views.
 * So if the input has a long run, the decoder gets it through a Proxy, which watches the reads of single
 * bytes.
 *
 * `payload-limits.test.ts` fails if Effect changes how it reads its input.
 */
import { maxDigits, tooManyDigits } from "./PayloadLimits.ts"

/** A varint has seven bits of its number in each byte. */
const maxVarintBytes = Math.ceil((maxDigits * Math.log2(10)) / 7)

/**
 * The decoder also reads short strings byte by byte. The extra 64 bytes allow for such a string just before a
 * varint, because the Proxy would count both as one run.
 */
const maxRunBytes = maxVarintBytes + 64

const highBit = 0x80

/** Calls `decode`, a decoder of `SchemaBinary`, and throws as soon as it reads a varint that is too long. */
export const decodeBounded = <A>(decode: (bytes: Uint8Array) => A, bytes: Uint8Array): A =>
  bytes.length > maxRunBytes && hasLongRun(bytes) ? decodeThroughProxy(decode, bytes) : decode(bytes)

/**
 * Whether there is a run of more than `maxRunBytes` bytes. It looks at windows that are just long enough for
 * such a run, and searches each one backwards for a byte without the high bit. A run can only begin after
 * that byte, so nearly all bytes of an ordinary payload are skipped.
 */
const hasLongRun = (bytes: Uint8Array): boolean => {
  let windowStart = 0
  while (windowStart + maxRunBytes < bytes.length) {
    let offset = windowStart + maxRunBytes
    while (offset >= windowStart && bytes[offset]! >= highBit) offset--
    if (offset < windowStart) return true
    windowStart = offset + 1
  }
  return false
}

const decodeThroughProxy = <A>(decode: (bytes: Uint8Array) => A, bytes: Uint8Array): A => {
  /** How many of the latest reads of single bytes in a row have found the high bit set. */
  let runBytes = 0
  const watchedBytes = new Proxy(bytes, {
    get: (_, key) => {
      const value: unknown = Reflect.get(bytes, key)
      // The methods of a typed array refuse a Proxy as `this`.
      if (typeof value === "function") return value.bind(bytes) as unknown
      // Other numbers, such as `length`, come from the prototype.
      const isSingleByte = typeof value === "number" && Object.hasOwn(bytes, key)
      if (isSingleByte) {
        runBytes = value >= highBit ? runBytes + 1 : 0
        if (runBytes > maxRunBytes) throw new Error(tooManyDigits)
      }
      return value
    }
  })
  try {
    return decode(watchedBytes)
  } catch (cause) {
    // The decoder catches the Proxy's error and replaces its message, so we have to create the error again.
    throw runBytes > maxRunBytes ? new Error(tooManyDigits) : cause
  }
}
