/**
 * The bytes before a command, or a request for a stream, that a node makes on behalf of a client. Little-endian:
 *
 * | bytes | what |
 * | --- | --- |
 * | 4 | a marker, in the place of the hash that names a method |
 * | 2 | the length of the id; 0 for an anonymous caller |
 * | … | the id in UTF-8 |
 *
 * The node always adds it, and a second header cannot be decoded. So a client cannot pass for another one.
 */
import { memoize } from "effect/Function"
import { anonymous, type Caller, maxIdBytes } from "../../Caller.ts"
import { ByteSlab } from "./ByteSlab.ts"

const markerBytes = new TextEncoder().encode("~as~")
export const marker = new DataView(markerBytes.buffer).getUint32(0, true)

const idStart = 6

/** Whether the state machine decides what this caller may do. */
export const isChecked = (caller: Caller | undefined): caller is Caller =>
  caller !== undefined && caller.role !== "node"

/** Throws if the id is too long. */
export const encode = memoize(({ id }: Caller): Uint8Array => {
  const text = new TextEncoder().encode(id ?? "")
  if (text.byteLength > maxIdBytes) throw new Error(`the id of a caller has at most ${maxIdBytes} bytes`)
  return Uint8Array.of(...markerBytes, text.byteLength & 0xff, text.byteLength >> 8, ...text)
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

/** The length that the header at `offset` declares, which may exceed `bytes`; `undefined` if there is no header. */
export const lengthAt = (bytes: Uint8Array, offset: number): number | undefined => {
  for (let at = 0; at < markerBytes.byteLength; at++)
    if (bytes[offset + at] !== markerBytes[at]) return undefined
  return idStart + (bytes[offset + 4] ?? 0) + 256 * (bytes[offset + 5] ?? 0)
}

/** The caller, and the bytes after the header; `undefined` if there is no header. */
export const split = (
  bytes: Uint8Array
): { readonly caller: Caller; readonly rest: Uint8Array } | undefined => {
  const end = lengthAt(bytes, 0)
  if (end === undefined) return undefined
  if (end > bytes.byteLength) throw new Error("the id of the caller is cut off")
  const caller = end === idStart ? anonymous : { id: decoder.decode(bytes.subarray(idStart, end)) }
  return { caller, rest: bytes.subarray(end) }
}
