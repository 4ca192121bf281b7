/**
 * Watches on the state of a node, without a fiber or a queue for each, for servers that offer the store
 * through another protocol. Applications use `Kv.watch`.
 */
import type { Cursor } from "@effect-raft/core/StateMachine"
import type { Changes, KeyRange as Range } from "../../Kv.ts"
import type { KvState } from "../../KvMachine.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as WatchCodec from "./WatchCodec.ts"

/** What to watch. */
export interface Request {
  readonly range: Range
  /** The changes after this revision are delivered. The node need not have reached it. */
  readonly after: number
  /** Adds the entry before each change, if the history has it. Default: false. */
  readonly previous?: boolean
}

/**
 * All changes of a revision, or the end of the watch: `oldest` is the lowest `after` that the node can serve.
 *
 * `Changes` without changes is a progress notice. It comes at the start, before the history passes the last
 * revision that was delivered, and when `next` is called without `onReady`. Pass it on, so that the client
 * can resume at any node.
 */
export type Event = Changes | { readonly _tag: "Compacted"; readonly oldest: number }

/**
 * Opens a watch; call it inside `RaftNode.read`, and close the cursor when you are done. It survives the
 * restore of a snapshot. Throws a `RangeError` if the range is invalid.
 *
 * Call `next` until it returns `undefined`, and again after each `onReady`. If `onReady` was not called
 * during or after that last call, everything up to `state.revision` was delivered. `onReady` runs in the
 * middle of a command: it must only schedule work, and neither call `next` nor throw.
 */
export const open = (
  state: KvState,
  { after, previous = false, range }: Request,
  onReady: () => void
): Cursor<Event> => {
  const bounds = KeyRange.from(range)
  const problem = KeyRange.validateBounds(bounds)
  if (problem !== undefined) throw new RangeError(`Invalid range: ${problem}`)
  const watch = state.watches.open({ range: bounds, after, previous, entries: "None" }, onReady)
  const decode = WatchCodec.decoder()
  const stop = state.onAuthChange(onReady)
  return {
    next: () => {
      for (let bytes = watch.next(); bytes !== undefined; bytes = watch.next()) {
        const item = decode(bytes)
        // No entries were requested.
        if (item !== undefined) return item as Event
      }
      return undefined
    },
    close: () => {
      stop()
      watch.close()
    }
  }
}
