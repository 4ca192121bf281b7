/**
 * The framing of an encoded state. `StateCodec` turns a state into a sequence of _frames_. This file writes
 * them into chunks of bytes, and finds them there again.
 *
 * A frame has one byte for its kind, four bytes for the length of its payload (little-endian), and the
 * payload. A state is either a single frame, or a container that is written piece by piece:
 *
 * ```text
 * state     = Whole | container
 * container = Open (Items | container)* Close          a collection
 *           | Open (Field (Items | container))* Close  a Struct or a Tuple
 * ```
 *
 * The payloads are:
 *
 * - `Whole`: the whole state, in `SchemaBinary`.
 * - `Open`: the id of the container, such as "list".
 * - `Items`: some items of a collection, or the value of one field, in `SchemaBinary`.
 * - `Field`: the label of the field whose value follows.
 * - `Close`: nothing.
 */
import * as Bytes from "effect/Bytes"

/** A kind is stored as its index in this list plus one, so the order must not change. */
const kinds = ["Whole", "Open", "Items", "Field", "Close"] as const

export interface Frame {
  readonly kind: (typeof kinds)[number]
  readonly payload: Uint8Array
}

const headerBytes = 5

/** Longer output is cut into several chunks, so that a chunk fits into every message. */
const maxChunkBytes = 256 * 1024

/**
 * Writes frames into chunks. Each `Whole` or `Items` frame takes a step of encoding, so a chunk ends after
 * such a frame. That way, taking the next chunk costs at most one step. The small frames of other kinds join
 * the next chunk.
 */
export function* toChunks(frames: Iterable<Frame>): Generator<Uint8Array> {
  let parts: Array<Uint8Array> = []
  for (const { kind, payload } of frames) {
    const header = new Uint8Array(headerBytes)
    header[0] = kinds.indexOf(kind) + 1
    new DataView(header.buffer).setUint32(1, payload.byteLength, true)
    parts.push(header, payload)
    if (kind !== "Whole" && kind !== "Items") continue
    const bytes = Bytes.concat(parts)
    parts = []
    for (let at = 0; at < bytes.byteLength; at += maxChunkBytes) yield bytes.subarray(at, at + maxChunkBytes)
  }
  if (parts.length > 0) yield Bytes.concat(parts)
}

/** Finds the frames in chunks that may be cut anywhere. */
export class FrameReader {
  /** The bytes that were added and have not been taken yet. `bufferedBytes` is their total length. */
  private readonly chunks: Array<Uint8Array> = []
  private bufferedBytes = 0
  /** The header of the next frame, if it has been taken already and its payload is still incomplete. */
  private header: { readonly kind: Frame["kind"]; readonly length: number } | undefined

  add(chunk: Uint8Array): void {
    this.chunks.push(chunk)
    this.bufferedBytes += chunk.byteLength
  }

  /** Whether everything that was added has been returned as frames. */
  get isEmpty(): boolean {
    return this.bufferedBytes === 0 && this.header === undefined
  }

  /** Returns the next frame, or `undefined` if it is not complete yet. Throws if its kind is unknown. */
  next(): Frame | undefined {
    if (this.header === undefined && this.bufferedBytes >= headerBytes) {
      const header = this.take(headerBytes)
      const kind = kinds[header[0]! - 1]
      if (kind === undefined) throw new Error(`invalid encoded state: unknown frame kind ${header[0]}`)
      this.header = { kind, length: new DataView(header.buffer, header.byteOffset).getUint32(1, true) }
    }
    if (this.header === undefined || this.bufferedBytes < this.header.length) return undefined
    const { kind, length } = this.header
    this.header = undefined
    return { kind, payload: this.take(length) }
  }

  /** Takes the next bytes as a copy, so that a decoded byte array does not keep a whole chunk in memory. */
  private take(length: number): Uint8Array {
    const taken = new Uint8Array(length)
    let filledBytes = 0
    let emptiedChunks = 0
    while (filledBytes < length) {
      const chunk = this.chunks[emptiedChunks]!
      const part = chunk.subarray(0, length - filledBytes)
      taken.set(part, filledBytes)
      filledBytes += part.byteLength
      if (part.byteLength === chunk.byteLength) emptiedChunks += 1
      else this.chunks[emptiedChunks] = chunk.subarray(part.byteLength)
    }
    this.chunks.splice(0, emptiedChunks)
    this.bufferedBytes -= length
    return taken
  }
}
