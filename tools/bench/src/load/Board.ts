/** A state machine for subscribers: a command is an item of 100 bytes for one of them, or for all. */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

/** The command for all subscribers. */
export const everyone = -1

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

type Subscribers = Map<number, Subscriber>

const give = (subscriber: Subscriber | undefined, item: Uint8Array) => {
  if (subscriber === undefined) return
  if (subscriber.waiting.length >= maxWaiting) {
    counts.missed += 1
    return
  }
  subscriber.waiting.push(item)
  subscriber.onReady()
}

/** Nothing is replicated: subscribers belong to their node. */
const state: StateMachine.Structure<Subscribers> = {
  snapshot: () => [],
  restore: () => ({ add: () => undefined, finish: (current) => current })
}

export class Board extends StateMachine.Service<Board>()("bench/Board", {
  state,
  initial: () => new Map(),
  commands: {
    Post: {
      payload: { to: Schema.Int },
      apply: (subscribers, { to }) => {
        const item = new Uint8Array(itemBytes)
        if (to === everyone) for (const subscriber of subscribers.values()) give(subscriber, item)
        else give(subscribers.get(to), item)
        return { state: subscribers }
      }
    }
  },
  streams: {
    Items: {
      payload: { number: Schema.Int },
      success: Schema.Uint8Array,
      codecs: { success: BinaryCodec.bytes },
      open: (subscribers, { number }, onReady) => {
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
}) {}
