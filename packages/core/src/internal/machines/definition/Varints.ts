/**
 * Bounds the varints that `SchemaBinary` reads from a client. It reads one of any length, in quadratic time,
 * wherever a Schema has a bigint or just a number: 120 kB take seconds.
 *
 * A varint is a run of bytes with the high bit set. But so is Chinese text, and only the decoder knows which
 * of them it has reached. It reads a varint byte by byte, and takes long text, byte arrays and floats through
 * views. So bytes with a long run are decoded through a Proxy that counts the single reads.
 * `payload-limits.test.ts` fails if Effect changes this.
 */
import { maxDigits, tooManyDigits } from "./PayloadLimits.ts"

/** Seven bits in each byte. The decoder may have just read a short string byte by byte, too. */
const maxRunBytes = Math.ceil((maxDigits * Math.log2(10)) / 7) + 64

/** Calls a decoder of `SchemaBinary`, and throws as soon as that reads a varint that is too long. */
export const decodeBounded = <A>(decode: (bytes: Uint8Array) => A, bytes: Uint8Array): A =>
  bytes.length > maxRunBytes && hasLongRun(bytes) ? decodeCounting(decode, bytes) : decode(bytes)

/** Searches each window from its end, so it skips nearly all bytes of an ordinary payload. */
const hasLongRun = (bytes: Uint8Array): boolean => {
  for (let start = 0; start + maxRunBytes < bytes.length;) {
    let at = start + maxRunBytes
    while (at >= start && bytes[at]! >= 0x80) at--
    if (at < start) return true
    start = at + 1
  }
  return false
}

const decodeCounting = <A>(decode: (bytes: Uint8Array) => A, bytes: Uint8Array): A => {
  let runBytes = 0
  const counting = new Proxy(bytes, {
    get: (_, key) => {
      const value: unknown = Reflect.get(bytes, key)
      // The methods of a typed array refuse a Proxy as `this`.
      if (typeof value === "function") return value.bind(bytes) as unknown
      if (typeof value === "number" && Object.hasOwn(bytes, key)) {
        runBytes = value >= 0x80 ? runBytes + 1 : 0
        if (runBytes > maxRunBytes) throw new Error(tooManyDigits)
      }
      return value
    }
  })
  try {
    return decode(counting)
  } catch (cause) {
    // The decoder replaces the message of an error that is not its own.
    throw runBytes > maxRunBytes ? new Error(tooManyDigits) : cause
  }
}
