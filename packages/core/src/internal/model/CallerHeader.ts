/**
 * The bytes before a command, or a request for a stream, that a node makes on behalf of a client. Little-endian:
 *
 * | bytes | what |
 * | --- | --- |
 * | 4 | a marker, in the place of the hash that names a method |
 * | 1 | the length of the name; 0 for an anonymous caller, whose header ends here |
 * | 8 | the epoch (float64) |
 * | … | the name in UTF-8 |
 *
 * The node always adds it, and a second header cannot be decoded. So a client cannot pass for another one.
 */
import { memoize } from "effect/Function"
import { anonymous, type Caller, maxNameBytes } from "../../Caller.ts"
import { ByteSlab } from "./ByteSlab.ts"

const markerBytes = new TextEncoder().encode("~as~")
export const marker = new DataView(markerBytes.buffer).getUint32(0, true)

const anonymousBytes = 5
const nameStart = anonymousBytes + 8

/** Whether the state machine decides what this caller may do. */
export const isChecked = (caller: Caller | undefined): caller is Caller =>
  caller !== undefined && caller.role !== "node"

/** Throws if the name is too long. */
export const encode = memoize(({ epoch, name }: Caller): Uint8Array => {
  const text = new TextEncoder().encode(name ?? "")
  if (text.byteLength > maxNameBytes)
    throw new Error(`the name of a caller has at most ${maxNameBytes} bytes`)
  if (text.byteLength === 0) return Uint8Array.of(...markerBytes, 0)
  const header = new Uint8Array(nameStart + text.byteLength)
  header.set([...markerBytes, text.byteLength])
  new DataView(header.buffer).setFloat64(anonymousBytes, epoch, true)
  header.set(text, nameStart)
  return header
})

const slab = new ByteSlab()

/** A copy of `bytes` with the header at `offset`. */
export const insert = (caller: Caller, bytes: Uint8Array, offset = 0): Uint8Array => {
  const header = encode(caller)
  const whole = slab.take(header.byteLength + bytes.byteLength)
  whole.set(bytes, header.byteLength)
  whole.copyWithin(0, header.byteLength, header.byteLength + offset)
  whole.set(header, offset)
  return whole
}

const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

/** The caller, and the bytes after the header; `undefined` if there is no header. */
export const split = (
  bytes: Uint8Array
): { readonly caller: Caller; readonly rest: Uint8Array } | undefined => {
  for (let at = 0; at < markerBytes.byteLength; at++) if (bytes[at] !== markerBytes[at]) return undefined
  const nameBytes = bytes[4] ?? Infinity
  if (nameBytes === 0) return { caller: anonymous, rest: bytes.subarray(anonymousBytes) }
  const end = nameStart + nameBytes
  if (end > bytes.byteLength) throw new Error("the name of the caller is cut off")
  const epoch = new DataView(bytes.buffer, bytes.byteOffset).getFloat64(anonymousBytes, true)
  return {
    caller: { name: decoder.decode(bytes.subarray(nameStart, end)), epoch },
    rest: bytes.subarray(end)
  }
}
