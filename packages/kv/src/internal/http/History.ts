/** Reads the last changes of one key from the node's history. Only they show when a key was deleted, and what it was before. */
import * as Effect from "effect/Effect"
import type { KvMachine, KvState } from "../../KvMachine.ts"
import * as Watch from "../../Watch.ts"
import type { Change } from "../Changes.ts"
import * as Errors from "../Errors.ts"
import * as Rules from "../auth/Rules.ts"
import * as KvKey from "../store/KvKey.ts"
import * as Authentication from "./Authentication.ts"

const maxChanges = 8

/** The changes after the revision `after`, as far as the history reaches, oldest first. `revision` is that of the state. */
export const read = Effect.fnUntraced(function* (
  node: (typeof KvMachine.Node)["Service"],
  key: string,
  after: number
) {
  const invalid = KvKey.validate(key)
  if (invalid !== undefined) return yield* Errors.invalidKey(invalid)
  let hasMore = true
  const open = (state: KvState) => {
    const oldest = Math.max(state.watches.journal.oldest, state.compactedRevision - 1)
    const cursor = Watch.open(state, { range: key, after: Math.max(after, oldest) }, () => (hasMore = true))
    return { cursor, revision: state.revision }
  }
  const { cursor, revision } = yield* Effect.acquireRelease(
    Authentication.read(node, (state, caller) => Rules.readKey(state, { key }, caller), open),
    ({ cursor }) => Effect.sync(cursor.close)
  )
  const changes: Array<{ readonly revision: number; readonly change: Change }> = []
  while (hasMore) {
    hasMore = false
    const event = cursor.next()
    if (event !== undefined) {
      // The caller's permission was checked only for the changes up to `revision`.
      if (event._tag === "Compacted" || event.revision > revision) break
      for (const change of event.changes) changes.push({ revision: event.revision, change })
      if (changes.length > maxChanges) changes.shift()
      hasMore = true
    }
    yield* Effect.yieldNow
  }
  return { revision, changes }
}, Effect.scoped)
