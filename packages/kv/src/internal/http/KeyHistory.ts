/**
 * Finds the recent changes of one key, for `GET /history` in `RangeHandlers`. The dashboard uses this to show
 * when a key was deleted and what its value was, of which the current state has no trace.
 *
 * The changes come from the node's change history, through a watch that is closed when it has caught up. That
 * history is limited, and changes that it no longer has are left out without an error.
 */
import * as Effect from "effect/Effect"
import type { KvMachine, KvState } from "../../KvMachine.ts"
import type { Change } from "../Changes.ts"
import * as Errors from "../Errors.ts"
import * as Rules from "../auth/Rules.ts"
import * as KvKey from "../store/KvKey.ts"
import * as LocalWatch from "../watch/LocalWatch.ts"
import * as Authentication from "./Authentication.ts"

/** How many changes `GET /history` returns at most. It keeps the newest. */
const maxChanges = 8

/**
 * Returns the last changes of a key after the revision `after`, oldest first, and the revision of the state
 * that was read.
 */
export const read = Effect.fnUntraced(function* (
  node: (typeof KvMachine.Node)["Service"],
  key: string,
  after: number
) {
  const problem = KvKey.validate(key)
  if (problem !== undefined) return yield* Errors.invalidKey(problem)
  // Whether `cursor.next` must be called again: after each event, and whenever the watch calls `onReady`. The
  // watch searches a long history in parts, and after a part without a match it returns no event, but calls
  // `onReady`.
  let mayHaveMore = true
  const onReady = () => {
    mayHaveMore = true
  }
  const openWatch = (state: KvState) => {
    // A watch that began earlier than this could end at once with `Compacted`.
    const lowestAfter = Math.max(state.watches.journal.oldest, state.compactedRevision - 1)
    const cursor = LocalWatch.open(state, { range: key, after: Math.max(after, lowestAfter) }, onReady)
    return { cursor, revision: state.revision }
  }
  const { cursor, revision } = yield* Effect.acquireRelease(
    Authentication.read(node, (state, caller) => Rules.readKey(state, { key }, caller), openWatch),
    ({ cursor }) => Effect.sync(cursor.close)
  )
  const changes: Array<{ readonly revision: number; readonly change: Change }> = []
  while (mayHaveMore) {
    mayHaveMore = false
    const event = cursor.next()
    if (event !== undefined) {
      // The node's history does not have the next changes.
      if (event._tag === "Compacted") break
      // The caller's permission was checked at `revision`, and may have been revoked before a later change.
      if (event.revision > revision) break
      // A revision changes a key at most once, so an event adds at most one change.
      for (const change of event.changes) changes.push({ revision: event.revision, change })
      if (changes.length > maxChanges) changes.shift()
      mayHaveMore = true
    }
    // Let other fibers run during a long search.
    yield* Effect.yieldNow
  }
  return { revision, changes }
}, Effect.scoped)
