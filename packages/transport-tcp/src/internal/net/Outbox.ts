/**
 * The Queue of a connection's writer fiber, and the size of what is not written yet. The ports send
 * synchronously and never wait, so the Queue itself has no bound: its users check `length` and `bytes` before
 * they offer.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import type { FrameWriter } from "../frames/FrameWriter.ts"

/** How the items of a protocol become bytes. */
export interface Format<A> {
  readonly sizeOf: (item: A) => number
  /** Appends the frames of one batch. */
  readonly encode: (writer: FrameWriter, batch: ReadonlyArray<A>) => void
  /** A larger batch has only one item. */
  readonly maxBatchBytes: number
  readonly maxBatchItems: number
  /** A larger write buffer is not kept for the next batch. */
  readonly maxKeptBytes: number
}

/** A number of items, and their size. */
export interface Amount {
  readonly length: number
  readonly bytes: number
}

/** A sum over several outboxes. */
export interface Total {
  unsentBytes: number
}

export class Outbox<A> {
  /** Number and size of the items that are queued or being written. */
  length = 0
  bytes = 0
  /** Open while all items are written. */
  readonly drained = Latch.makeUnsafe(true)
  readonly queue: Queue.Queue<A>
  readonly format: Format<A>
  private readonly total: Total

  constructor(queue: Queue.Queue<A>, format: Format<A>, total: Total) {
    this.queue = queue
    this.format = format
    this.total = total
  }

  /** Queues an item; `false` if the connection has ended. */
  offer(item: A): boolean {
    if (!Queue.offerUnsafe(this.queue, item)) return false
    this.count(1, this.format.sizeOf(item))
    this.drained.closeUnsafe()
    return true
  }

  /** Encodes the first items, as many as belong in one write, and removes them from the array. */
  encodeBatch(writer: FrameWriter, items: Array<A>): Amount {
    const { encode, maxBatchBytes, maxBatchItems, sizeOf } = this.format
    let length = 0
    let bytes = 0
    for (const item of items) {
      const itemBytes = sizeOf(item)
      if (length > 0 && (length >= maxBatchItems || bytes + itemBytes > maxBatchBytes)) break
      length += 1
      bytes += itemBytes
    }
    encode(writer, items.splice(0, length))
    return { length, bytes }
  }

  /** A batch was written. */
  release({ bytes, length }: Amount): void {
    this.count(-length, -bytes)
    if (this.length === 0) this.drained.openUnsafe()
  }

  /** Drops all items, and refuses further ones. */
  close(): void {
    Queue.shutdownUnsafe(this.queue)
    this.release(this)
  }

  private count(length: number, bytes: number): void {
    this.length += length
    this.bytes += bytes
    this.total.unsentBytes += bytes
  }
}

export const make = <A>(format: Format<A>, total: Total = { unsentBytes: 0 }): Effect.Effect<Outbox<A>> =>
  Effect.map(Queue.unbounded<A>(), (queue) => new Outbox(queue, format, total))
