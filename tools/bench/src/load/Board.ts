/** A state machine for subscribers: a command is an item of 100 bytes for one of them, or for all. */
import * as Machine from "@effect-raft/core/internal/MachineClass"
import type { Instance } from "@effect-raft/core/internal/MachineClass"
import type { BinaryCodec } from "@effect-raft/core/BinaryCodec"
import * as Schema from "effect/Schema"

/** The command for all subscribers. */
export const everyone = -1

/** A 32-bit number, little-endian. */
export const numberCodec: BinaryCodec<number> = {
  encode: (value) => Uint8Array.of(value, value >> 8, value >> 16, value >> 24),
  decode: (bytes) => bytes[0]! | (bytes[1]! << 8) | (bytes[2]! << 16) | (bytes[3]! << 24)
}

const itemBytes = 100

/** Items wait here at most; a subscriber that is further behind misses the next ones. */
const maxWaiting = 1000

/** Counts of this process. */
export const counts = {
  /** Items that the node has taken to send them. */
  sent: 0,
  /** Items that a subscriber missed, because too many waited for it. */
  missed: 0
}

interface Subscriber {
  readonly waiting: Array<Uint8Array>
  readonly onReady: () => void
}

const make = (): Instance<number, number, number> => {
  const subscribers = new Map<number, Subscriber>()
  let applied = 0
  const give = (subscriber: Subscriber | undefined, item: Uint8Array) => {
    if (subscriber === undefined) return
    if (subscriber.waiting.length >= maxWaiting) {
      counts.missed += 1
      return
    }
    subscriber.waiting.push(item)
    subscriber.onReady()
  }
  return {
    apply: (to) => {
      const item = new Uint8Array(itemBytes)
      if (to === everyone) for (const subscriber of subscribers.values()) give(subscriber, item)
      else give(subscribers.get(to), item)
      return ++applied
    },
    view: () => subscribers.size,
    snapshot: () => [],
    restore: () => ({ add: () => undefined, finish: () => undefined }),
    subscribe: (request, onReady) => {
      const number = numberCodec.decode(request)
      const subscriber: Subscriber = { waiting: [], onReady }
      subscribers.set(number, subscriber)
      return {
        next: () => {
          const item = subscriber.waiting.shift()
          if (item !== undefined) counts.sent += 1
          return item
        },
        // After a lost connection, the subscriber may have come back before this.
        close: () => {
          if (subscribers.get(number) === subscriber) subscribers.delete(number)
        }
      }
    }
  }
}

export class Board extends Machine.Service<Board>()("bench/Board", {
  command: Schema.Int,
  reply: Schema.Int,
  commandCodec: numberCodec,
  replyCodec: numberCodec,
  make
}) {}
