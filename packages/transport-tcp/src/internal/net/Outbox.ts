/**
 * Holds the _items_ that wait to be written to one connection, such as Raft messages or answers to a client,
 * and keeps count of their number and size. The connection's writer fiber (see `Connection.ts`) takes them
 * from `queue`, encodes them with `encodeBatch`, and calls `release` when it has written a batch.
 *
 * Senders call `offer` from synchronous code that cannot wait, so the Queue has no bound. Each protocol sets
 * its own limits, for which it can read `length` and `bytes`.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import type { FrameWriter } from "../frames/FrameWriter.ts"

/** How the items of a protocol become bytes. */
export interface Format<A> {
  /** The size of an item in bytes, as it counts towards `maxBatchBytes` and `Outbox.bytes`. */
  readonly sizeOf: (item: A) => number
  /** Appends the frames of one batch to the writer. */
  readonly encode: (writer: FrameWriter, batch: ReadonlyArray<A>) => void
  /** The size limit of a batch. An item that is larger than this forms a batch of its own. */
  readonly maxBatchBytes: number
  readonly maxBatchItems: number
  /** The largest write buffer that is kept for the next batch. A larger one is used only once. */
  readonly maxKeptBytes: number
}

/** A number of items, and their total size. */
export interface Amount {
  readonly length: number
  readonly bytes: number
}

/** The sum of `bytes` over all outboxes that share this object, so that a server can limit them together. */
export interface Total {
  unsentBytes: number
}

export class Outbox<A> {
  /** The number of items that are queued or being written. */
  length = 0
  /** The total size of those items. */
  bytes = 0
  /** Open while no item is queued or being written. */
  readonly drained = Latch.makeUnsafe(true)
  readonly queue: Queue.Queue<A>
  readonly format: Format<A>
  private readonly total: Total

  constructor(queue: Queue.Queue<A>, format: Format<A>, total: Total) {
    this.queue = queue
    this.format = format
    this.total = total
  }

  /** Queues an item. Returns `false` if the outbox is closed, because its connection has ended. */
  offer(item: A): boolean {
    if (!Queue.offerUnsafe(this.queue, item)) return false
    this.addToCounts(1, this.format.sizeOf(item))
    this.drained.closeUnsafe()
    return true
  }

  /**
   * Encodes as many of the first items as fit in one batch, but at least one, and removes them from the
   * array. They still count as unsent until the returned amount is passed to `release`.
   */
  encodeBatch(writer: FrameWriter, items: Array<A>): Amount {
    const { encode, maxBatchBytes, maxBatchItems, sizeOf } = this.format
    let length = 0
    let bytes = 0
    for (const item of items) {
      const itemBytes = sizeOf(item)
      const exceedsBatch = length >= maxBatchItems || bytes + itemBytes > maxBatchBytes
      if (exceedsBatch && length > 0) break
      length += 1
      bytes += itemBytes
    }
    encode(writer, items.splice(0, length))
    return { length, bytes }
  }

  /** Stops counting these items, because they have been written or dropped. */
  release({ bytes, length }: Amount): void {
    this.addToCounts(-length, -bytes)
    if (this.length === 0) this.drained.openUnsafe()
  }

  /** Drops all items, and refuses further ones. */
  close(): void {
    Queue.shutdownUnsafe(this.queue)
    this.release({ length: this.length, bytes: this.bytes })
  }

  private addToCounts(length: number, bytes: number): void {
    this.length += length
    this.bytes += bytes
    this.total.unsentBytes += bytes
  }
}

export const make = <A>(format: Format<A>, total: Total = { unsentBytes: 0 }): Effect.Effect<Outbox<A>> =>
  Effect.map(Queue.unbounded<A>(), (queue) => new Outbox(queue, format, total))
