/**
 * The open requests of each shard, which its runner reads. It follows from the requests, so it is not in
 * snapshots.
 *
 * Delayed requests are sorted by their time: there may be many workflows that sleep, and a runner reads
 * often.
 */
import type { Request } from "./Message.ts"

interface Mailbox {
  readonly immediate: Set<string>
  readonly delayed: Array<Delayed>
  /** The highest position of a message. */
  last: number
}

interface Delayed {
  readonly id: string
  readonly atMillis: number
}

export class Mailboxes {
  private readonly byShard = new Map<string, Mailbox>()

  add({ deliverAtMillis: atMillis, id, position, shard, signals }: Request): void {
    const mailbox = this.at(shard)
    this.announce(shard, position)
    // A snapshot has no record of its own for a signal.
    for (const signal of signals) this.announce(shard, signal.position)
    if (atMillis === null) mailbox.immediate.add(id)
    else mailbox.delayed.splice(firstAfter(mailbox.delayed, atMillis), 0, { id, atMillis })
  }

  remove({ deliverAtMillis: atMillis, id, shard }: Request): void {
    const { delayed, immediate } = this.at(shard)
    if (atMillis === null) return void immediate.delete(id)
    const index = delayed.findIndex((one) => one.id === id)
    if (index !== -1) delayed.splice(index, 1)
  }

  /** There is a message for the runner of this shard. */
  announce(shard: string, position: number): void {
    const mailbox = this.at(shard)
    mailbox.last = Math.max(mailbox.last, position)
  }

  /** The ids of the requests without a time, in the order in which they became available. */
  *immediate(shard: string): Generator<string> {
    yield* this.byShard.get(shard)?.immediate ?? []
  }

  /** The ids of the requests that are due at `nowMillis`, in the order of their times. */
  *due(shard: string, nowMillis: number): Generator<string> {
    for (const { atMillis, id } of this.byShard.get(shard)?.delayed ?? []) {
      if (atMillis > nowMillis) return
      yield id
    }
  }

  /** The highest position of a message for these shards; 0 if there was none. */
  lastPosition(shards: Iterable<string>): number {
    let last = 0
    for (const shard of shards) last = Math.max(last, this.byShard.get(shard)?.last ?? 0)
    return last
  }

  /** When the next request after `afterMillis` has to be delivered. */
  nextDelivery(shards: Iterable<string>, afterMillis: number): number | null {
    let next = Infinity
    for (const shard of shards) {
      const delayed = this.byShard.get(shard)?.delayed ?? []
      next = Math.min(next, delayed[firstAfter(delayed, afterMillis)]?.atMillis ?? Infinity)
    }
    return next === Infinity ? null : next
  }

  private at(shard: string): Mailbox {
    let mailbox = this.byShard.get(shard)
    if (mailbox === undefined)
      this.byShard.set(shard, (mailbox = { immediate: new Set(), delayed: [], last: 0 }))
    return mailbox
  }
}

/** The index of the first one after this time, by binary search. */
const firstAfter = (delayed: ReadonlyArray<Delayed>, atMillis: number): number => {
  let low = 0
  let high = delayed.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (delayed[middle]!.atMillis <= atMillis) low = middle + 1
    else high = middle
  }
  return low
}
