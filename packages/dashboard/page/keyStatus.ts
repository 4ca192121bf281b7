/**
 * The texts of the line under the dashboard's editor for keys, which says what has become of the user's last
 * change. `store.ts` decides which of them to show. A _revision_ is the log index of a write.
 */
import type { JsonEntry } from "@effect-raft/kv/KvHttp"
import { asSentence } from "./format.ts"
import type { Change, ExpectedRevision } from "./kvRequests.ts"
import { beginningOf, valueOf } from "./kvValues.ts"
import type { Failure } from "./request.ts"

export type KeyStatus =
  /** The text is true only as long as the key has this revision. */
  | { readonly _tag: "Success"; readonly text: string; readonly revision: ExpectedRevision }
  | { readonly _tag: "Failure"; readonly text: string }

const failure = (text: string): KeyStatus => ({ _tag: "Failure", text })

/** The user's change has left the key at this revision. */
export const changed = (revision: ExpectedRevision): KeyStatus => ({
  _tag: "Success",
  text: revision === "absent" ? "Deleted. To bring it back, choose an earlier value and save it." : "Saved.",
  revision
})

export const failed = (change: Change, { isOutcomeUnknown, problem }: Failure): KeyStatus => {
  const notDone = change._tag === "Put" ? "Not saved" : "Not deleted"
  return failure(`${isOutcomeUnknown === true ? "Not confirmed" : notDone}: ${asSentence(problem)}`)
}

export const unreadable = (problem: string): KeyStatus => failure(`It cannot be read: ${asSentence(problem)}`)

/** A conditional change was refused, because the key has become `entry` (`undefined` if it was deleted). */
export const conflictWithOthers = (entry: JsonEntry | undefined): KeyStatus => {
  const change = entry === undefined ? "was deleted" : `became “${beginningOf(valueOf(entry))}”`
  // The value ends the message, because right-to-left characters in it could reorder any text after it.
  return failure(
    `Someone else has changed this key, so your change was not made. Press the button again to make it anyway. The value ${change}`
  )
}

/** A conditional change was refused, because an earlier one with an unknown outcome has taken effect. */
export const conflictWithOwnChange: KeyStatus = failure(
  "Your earlier change took effect after all, so this one was not made. Press the button again to make it."
)
