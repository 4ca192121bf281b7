/**
 * The bytes before a command, or a request for a stream, that a node makes on behalf of a client. Little-endian:
 *
 * | bytes | what |
 * | --- | --- |
 * | 4 | a marker, in the place of the hash that names a method |
 * | 2 | the length of the id; 0 for an anonymous caller. The highest bit marks a web user, and the next `mayUseReserve` |
 * | … | the id in UTF-8 |
 *
 * A client forwards a web user by sending that user's header, also before a query. The node puts the client's own before it, and
 * the pair counts as one header. No other second header can be decoded, so a client cannot pass for another one.
 */
import { memoize } from "effect/Function"
import { type Caller, maxIdBytes } from "../../Caller.ts"
import { ByteSlab } from "./ByteSlab.ts"

const markerBytes = new TextEncoder().encode("~as~")
export const marker = new DataView(markerBytes.buffer).getUint32(0, true)

/** Lets the path of every call rule out a header without calling a function. */
export const firstByte = markerBytes[0]!

const idStart = 6
const webFlag = 0x80
const reserveFlag = 0x40

/** A caller whose access is not checked yet. `via` is the client that has forwarded a web user. */
export interface Sender extends Caller {
  readonly via?: Caller
  /** The command is from `effect-raft call` or `sql --write` (see `evaluation/Limits`). */
  readonly mayUseReserve?: boolean
}

/** The caller of a call without a header. */
export const anonymousOperator: Caller = Object.freeze({ kind: "operator", id: null })
export const timer: Caller = Object.freeze({ kind: "timer", id: null })

/** Whether the state machine decides what this caller may do. */
export const isChecked = (caller: Caller | undefined): caller is Caller =>
  caller !== undefined && (caller.kind === "web" || caller.role !== "node")

/** Throws if the id is too long. */
export const encode = memoize(({ id, kind, mayUseReserve }: Sender): Uint8Array => {
  const text = new TextEncoder().encode(id ?? "")
  if (text.byteLength > maxIdBytes) throw new Error(`the id of a caller has at most ${maxIdBytes} bytes`)
  const highByte =
    (text.byteLength >> 8) | (kind === "web" ? webFlag : mayUseReserve === true ? reserveFlag : 0)
  return Uint8Array.of(...markerBytes, text.byteLength & 0xff, highByte, ...text)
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
  const highByte = bytes[offset + 5] ?? 0
  const length = idStart + (bytes[offset + 4] ?? 0) + 256 * (highByte % reserveFlag)
  const next = offset + length
  const mayForward = highByte < webFlag && bytes[next] === firstByte && (bytes[next + 5] ?? 0) >= webFlag
  return mayForward ? length + (lengthAt(bytes, next) ?? 0) : length
}

/** The caller, and the bytes after the header; `undefined` if there is no header. */
export const split = (
  bytes: Uint8Array
): { readonly caller: Sender; readonly rest: Uint8Array } | undefined => {
  const end = lengthAt(bytes, 0)
  if (end === undefined) return undefined
  const idEnd = idStart + bytes[4]! + 256 * (bytes[5]! % reserveFlag)
  if (end > bytes.byteLength) throw new Error("the id of the caller is cut off")
  if (idEnd > idStart + maxIdBytes) throw new Error(`the id of a caller has at most ${maxIdBytes} bytes`)
  const first: Caller = {
    kind: bytes[5]! < webFlag ? "client" : "web",
    id: idEnd === idStart ? null : decoder.decode(bytes.subarray(idStart, idEnd))
  }
  const caller = idEnd === end ? first : { ...split(bytes.subarray(idEnd))!.caller, via: first }
  return { caller, rest: bytes.subarray(end) }
}

export const mayUseReserve = (bytes: Uint8Array): boolean =>
  lengthAt(bytes, 0) !== undefined && (bytes[5]! & (webFlag | reserveFlag)) === reserveFlag
