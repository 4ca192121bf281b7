/**
 * The items of a watch in the body of a response, for `KvHttp.layerClient`. Each is behind its length (4 bytes, little-endian) and its kind (1 byte): 0 for
 * an item, 1 for the reason why the watch ends, 2 without content, which only shows that the node still answers, and 3 for an
 * `AccessDenied`, after which no other node is asked.
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as Stream from "effect/Stream"

export type Frame =
  | { readonly _tag: "Item"; readonly bytes: Uint8Array }
  | { readonly _tag: "End"; readonly reason: string }
  | { readonly _tag: "Alive" }
  | AccessDenied

/** The interval of heartbeats. It is short, because a client leaves a frozen node only when it misses some. */
export const aliveMillis = 1_000

const headerBytes = 5
const kinds = { Item: 0, End: 1, Alive: 2, AccessDenied: 3 } as const

const encode = (kind: keyof typeof kinds, content: Uint8Array): Uint8Array => {
  const bytes = new Uint8Array(headerBytes + content.byteLength)
  new DataView(bytes.buffer).setUint32(0, content.byteLength, true)
  bytes[4] = kinds[kind]
  bytes.set(content, headerBytes)
  return bytes
}

export const item = (bytes: Uint8Array): Uint8Array => encode("Item", bytes)
export const end = (reason: string): Uint8Array => encode("End", new TextEncoder().encode(reason))
const denial = BinaryCodec.fromSchema(AccessDenied)
export const denied = (reason: AccessDenied): Uint8Array => encode("AccessDenied", denial.encode(reason))
export const alive = encode("Alive", new Uint8Array(0))

const frameOf = (kind: number, content: Uint8Array): Frame => {
  if (kind === kinds.Item) return { _tag: "Item", bytes: content }
  if (kind === kinds.AccessDenied) return denial.decode(content)
  return kind === kinds.End ? { _tag: "End", reason: new TextDecoder().decode(content) } : { _tag: "Alive" }
}

export const decode = <E, R>(body: Stream.Stream<Uint8Array, E, R>): Stream.Stream<Frame, E, R> =>
  Stream.mapAccum(
    body,
    () => new Uint8Array(0),
    (before: Uint8Array, chunk) => {
      const bytes = before.byteLength === 0 ? chunk : concat(before, chunk)
      const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
      const frames: Array<Frame> = []
      let at = 0
      while (at + headerBytes <= bytes.byteLength) {
        const start = at + headerBytes
        const next = start + view.getUint32(at, true)
        if (next > bytes.byteLength) break
        frames.push(frameOf(bytes[at + 4]!, bytes.subarray(start, next)))
        at = next
      }
      return [bytes.subarray(at), frames]
    }
  )

const concat = (one: Uint8Array, other: Uint8Array): Uint8Array => {
  const bytes = new Uint8Array(one.byteLength + other.byteLength)
  bytes.set(one)
  bytes.set(other, one.byteLength)
  return bytes
}
