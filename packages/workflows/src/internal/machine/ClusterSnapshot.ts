/**
 * Writes and restores the snapshots of `ClusterMachine`, and reports how full its state is.
 *
 * A snapshot has one _frame_ for each record of `ClusterState`. A frame consists of a header with the
 * record's length (4 bytes, little-endian), followed by the record in binary form. An empty frame marks the
 * end, so that restoring a truncated snapshot fails instead of silently losing records.
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import type { Structure, StructureRestoration } from "@effect-raft/core/StateMachine"
import * as Bytes from "effect/Bytes"
import { ClusterRecord, ClusterState } from "./ClusterState.ts"

const codec = BinaryCodec.fromSchema(ClusterRecord)
const headerBytes = 4
/** Frames are collected into a chunk until it has at least this size. */
const minChunkBytes = 64 * 1024

export const structure: Structure<ClusterState> = {
  // Messages and queues have limits of their own, which refuse only new work. The node's general memory quota
  // would also stop the running workflows, although they must finish before their space can be freed.
  hasOwnQuota: true,
  // The share of each limit that is in use, for the warnings to operators.
  limits: {
    messages: ({ maxBytes, messages }) => (maxBytes === null ? 0 : messages.bytes / maxBytes),
    queues: ({ queues }) => queues.usedShare
  },
  snapshot: (state) => {
    // Only the list is made now. Records are immutable, so they can be encoded later, as the iterator is
    // consumed, while further commands are applied.
    const records = state.records()
    return { [Symbol.iterator]: () => encodeChunks(records) }
  },
  restore: () => new SnapshotReader()
}

function* encodeChunks(records: ReadonlyArray<ClusterRecord>): Generator<Uint8Array> {
  let frames: Array<Uint8Array> = []
  let bytes = 0
  for (const record of records) {
    const frame = frameOf(codec.encode(record))
    frames.push(frame)
    bytes += frame.byteLength
    if (bytes < minChunkBytes) continue
    yield Bytes.concat(frames)
    frames = []
    bytes = 0
  }
  yield Bytes.concat([...frames, frameOf(new Uint8Array(0))])
}

const frameOf = (contents: Uint8Array): Uint8Array => {
  const frame = new Uint8Array(headerBytes + contents.byteLength)
  new DataView(frame.buffer).setUint32(0, contents.byteLength, true)
  frame.set(contents, headerBytes)
  return frame
}

/**
 * The offset at which the frame that begins at `start` ends. This may be beyond the bytes in `view`. If even
 * the header is incomplete, the length is unknown, and the result is the end of the header.
 */
const endOfFrame = (view: DataView, start: number): number => {
  const headerEnd = start + headerBytes
  return headerEnd > view.byteLength ? headerEnd : headerEnd + view.getUint32(start, true)
}

/**
 * Rebuilds the state from the chunks of a snapshot. Storage and the network may have split the bytes
 * differently than `encodeChunks` did, so a chunk can end anywhere in a frame.
 */
class SnapshotReader implements StructureRestoration<ClusterState> {
  private readonly state = new ClusterState()
  /** The bytes that have arrived but are not decoded yet. They start at the beginning of a frame. */
  private pending: Array<Uint8Array> = []
  /**
   * How many more bytes are needed to complete the pending frame, or its header if that is incomplete. The
   * pending chunks are joined only then, so that a large record is not copied again for each chunk.
   */
  private missingBytes = headerBytes
  /** Whether the empty frame that ends the snapshot has arrived. */
  private isComplete = false

  add(chunk: Uint8Array): void {
    this.pending.push(chunk)
    this.missingBytes -= chunk.byteLength
    if (this.missingBytes > 0) return
    const bytes = Bytes.concat(this.pending)
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    let start = 0
    let end = endOfFrame(view, start)
    while (end <= bytes.byteLength) {
      this.restoreFrame(bytes.subarray(start + headerBytes, end))
      start = end
      end = endOfFrame(view, start)
    }
    this.pending = [bytes.subarray(start)]
    this.missingBytes = end - bytes.byteLength
  }

  finish(): ClusterState {
    if (!this.isComplete) throw new Error("the snapshot of the cluster's state is incomplete")
    return this.state
  }

  private restoreFrame(contents: Uint8Array): void {
    if (contents.byteLength === 0) this.isComplete = true
    else this.state.restore(codec.decode(contents))
  }
}
