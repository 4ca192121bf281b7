/**
 * Snapshots of the state: one frame for each record, and an empty frame at the end. A frame is the length of
 * its contents (4 bytes, little-endian) and a record in binary form.
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import type { Structure, StructureRestoration } from "@effect-raft/core/StateMachine"
import * as Bytes from "effect/Bytes"
import { ClusterRecord, ClusterState } from "./ClusterState.ts"

const codec = BinaryCodec.fromSchema(ClusterRecord)
const headerBytes = 4
const chunkBytes = 64 * 1024

export const structure: Structure<ClusterState> = {
  // Its limits refuse only new work. The alarm of the heap would also stop the running workflows, whose end
  // frees up space.
  hasOwnQuota: true,
  limits: {
    messages: ({ maxBytes, messages }) => (maxBytes === null ? 0 : messages.bytes / maxBytes),
    queues: ({ queues }) => queues.usedShare
  },
  snapshot: (state) => {
    const records = state.records()
    // They are encoded while the iterator is consumed, not now.
    return { [Symbol.iterator]: () => encode(records) }
  },
  restore: () => new Reading()
}

function* encode(records: ReadonlyArray<ClusterRecord>): Generator<Uint8Array> {
  let frames: Array<Uint8Array> = []
  let bytes = 0
  for (const record of records) {
    const frame = frameOf(codec.encode(record))
    frames.push(frame)
    bytes += frame.byteLength
    if (bytes < chunkBytes) continue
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

/** Storage and network may have divided the bytes into other chunks. */
class Reading implements StructureRestoration<ClusterState> {
  private readonly state = new ClusterState()
  /** The beginning of a frame, until `missing` more bytes are there. */
  private begun: Array<Uint8Array> = []
  private missing = headerBytes
  private isComplete = false

  add(chunk: Uint8Array): void {
    this.begun.push(chunk)
    this.missing -= chunk.byteLength
    if (this.missing > 0) return
    const bytes = Bytes.concat(this.begun)
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    let at = 0
    let end = headerBytes
    while (end <= bytes.byteLength) {
      end = at + headerBytes + view.getUint32(at, true)
      if (end > bytes.byteLength) break
      this.take(bytes.subarray(at + headerBytes, end))
      at = end
      end = at + headerBytes
    }
    this.begun = [bytes.subarray(at)]
    this.missing = end - bytes.byteLength
  }

  finish(): ClusterState {
    if (!this.isComplete) throw new Error("the snapshot of the cluster's state is incomplete")
    return this.state
  }

  private take(contents: Uint8Array): void {
    if (contents.byteLength === 0) this.isComplete = true
    else this.state.restore(codec.decode(contents))
  }
}
