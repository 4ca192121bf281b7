/**
 * The frames of an encoded state: a byte for the kind, four for the length of the payload, and the payload.
 *
 * ```text
 * value = Whole | Open (Items | value)* Close | Open (Field (Items | value))* Close
 * ```
 */
import * as Bytes from "effect/Bytes"

/**
 * `Whole` has a value, and `Items` some items of a collection or one field, both in `SchemaBinary`. `Open`
 * has the id of a container, and `Field` the label of a field.
 */
const kinds = ["Whole", "Open", "Items", "Field", "Close"] as const

export interface Frame {
  readonly kind: (typeof kinds)[number]
  readonly payload: Uint8Array
}

const headerBytes = 5

/** A longer frame is cut, so that a chunk fits into every message. */
const maxChunkBytes = 256 * 1024

/** Each chunk ends after at most one frame with data, so it takes one step to make it. */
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
  private readonly chunks: Array<Uint8Array> = []
  private bytes = 0
  private header: { readonly kind: Frame["kind"]; readonly length: number } | undefined

  add(chunk: Uint8Array): void {
    this.chunks.push(chunk)
    this.bytes += chunk.byteLength
  }

  get isEmpty(): boolean {
    return this.bytes === 0 && this.header === undefined
  }

  /** The next frame, if it is complete. */
  next(): Frame | undefined {
    if (this.header === undefined && this.bytes >= headerBytes) {
      const header = this.take(headerBytes)
      const kind = kinds[header[0]! - 1]
      if (kind === undefined) throw new Error(`invalid encoded state: unknown frame kind ${header[0]}`)
      this.header = { kind, length: new DataView(header.buffer, header.byteOffset).getUint32(1, true) }
    }
    if (this.header === undefined || this.bytes < this.header.length) return undefined
    const { kind, length } = this.header
    this.header = undefined
    return { kind, payload: this.take(length) }
  }

  /** Takes the next bytes as a copy, so that a decoded byte array does not keep a whole chunk in memory. */
  private take(length: number): Uint8Array {
    const taken = new Uint8Array(length)
    let used = 0
    for (let at = 0; at < length;) {
      const chunk = this.chunks[used]!
      const part = chunk.subarray(0, length - at)
      taken.set(part, at)
      at += part.byteLength
      if (part.byteLength === chunk.byteLength) used++
      else this.chunks[used] = chunk.subarray(part.byteLength)
    }
    this.chunks.splice(0, used)
    this.bytes -= length
    return taken
  }
}
