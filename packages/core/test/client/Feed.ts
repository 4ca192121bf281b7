/** A state machine with subscriptions: it keeps all commands, and each is an item for its subscribers. */
import * as Schema from "effect/Schema"
import * as Machine from "../fixtures/MachineClass.ts"
import { type Instance, restoration, type Subscription } from "../../src/internal/model/Machine.ts"

const utf8 = new TextEncoder()
const fromUtf8 = new TextDecoder()

/** The request for all commands from a position on. */
export const requestFrom = (position: number): Uint8Array => utf8.encode(`${position}`)

export const textOf = (item: Uint8Array): string => fromUtf8.decode(item)

/** Counts over all nodes of a test, which resets them. */
export const counts = {
  /** Subscriptions that are not closed. */
  open: 0,
  /** Bytes of items that nodes took from their machines. */
  takenBytes: 0,
  /** How often nodes asked for an item when there was none. */
  askedInVain: 0
}

/** The command at which a subscription fails. */
export const poison = "poison"

const make = (): Instance<string, number, ReadonlyArray<string>> => {
  let items: Array<Uint8Array> = []
  const subscribers = new Set<() => void>()
  const wake = () => {
    for (const onReady of subscribers) onReady()
  }
  const texts = () => items.map(textOf)
  return {
    apply: (command) => {
      items.push(utf8.encode(command))
      wake()
      return items.length
    },
    view: texts,
    snapshot: () => [utf8.encode(JSON.stringify(texts()))],
    restore: () =>
      restoration((snapshot) => {
        items = (JSON.parse(textOf(snapshot)) as Array<string>).map((text) => utf8.encode(text))
        wake()
      }),
    subscribe: (request, onReady): Subscription => {
      let position = Number(textOf(request))
      if (!Number.isInteger(position)) throw new Error("expected a position")
      subscribers.add(onReady)
      counts.open += 1
      return {
        next: () => {
          const item = items[position]
          if (item === undefined) {
            counts.askedInVain += 1
            return undefined
          }
          if (textOf(item) === poison) throw new Error("the next item is poison")
          position += 1
          counts.takenBytes += item.byteLength
          return item
        },
        close: () => {
          subscribers.delete(onReady)
          counts.open -= 1
        }
      }
    }
  }
}

export class Feed extends Machine.Service("test/Feed", {
  command: Schema.String,
  /** How many commands there are, this one included. */
  reply: Schema.Int,
  make
}) {}
