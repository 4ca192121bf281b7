/** A state machine with subscriptions: it keeps all commands, and each is an item for its subscribers. */
import * as Bytes from "effect/Bytes"
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../src/BinaryCodec.ts"
import * as StateMachine from "../../src/StateMachine.ts"
import * as RemoteStreams from "../../src/internal/machines/live/RemoteStreams.ts"

const utf8 = new TextEncoder()
const fromUtf8 = new TextDecoder()

/** The request for all commands from a position on. */
export const requestFrom = (from: number): Uint8Array => {
  const request = { _tag: "Items", from }
  return RemoteStreams.encodeStreamRequest(Feed.internals.machine, request)
}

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

interface State {
  items: Array<Uint8Array>
  readonly subscribers: Set<() => void>
}

const wake = (state: State): State => {
  for (const onReady of state.subscribers) onReady()
  return state
}

const structure: StateMachine.Structure<State> = {
  snapshot: (state) => [utf8.encode(JSON.stringify(textsIn(state)))],
  restore: () => {
    const chunks: Array<Uint8Array> = []
    return {
      add: (chunk) => void chunks.push(chunk),
      finish: (state) => {
        state.items = (JSON.parse(textOf(Bytes.concat(chunks))) as Array<string>).map((text) =>
          utf8.encode(text)
        )
        return wake(state)
      }
    }
  }
}

export const textsIn = ({ items }: State): ReadonlyArray<string> => items.map(textOf)

export class Feed extends StateMachine.Service<Feed>()("test/Feed", {
  state: structure,
  initial: (): State => ({ items: [], subscribers: new Set() }),
  commands: {
    Append: {
      payload: { text: Schema.String },
      /** How many commands there are, this one included. */
      success: Schema.Int,
      apply: (state, { text }) => ({ success: state.items.push(utf8.encode(text)), state: wake(state) })
    }
  },
  streams: {
    Items: {
      payload: { from: Schema.Finite },
      success: Schema.Uint8Array,
      codecs: { success: BinaryCodec.bytes },
      open: (state, { from }, onReady) => {
        if (!Number.isInteger(from)) throw new Error("expected a position")
        let position = from
        state.subscribers.add(onReady)
        counts.open += 1
        return {
          next: () => {
            const item = state.items[position]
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
            state.subscribers.delete(onReady)
            counts.open -= 1
          }
        }
      }
    }
  }
}) {}
