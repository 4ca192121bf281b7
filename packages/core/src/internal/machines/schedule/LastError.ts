/**
 * Why the last attempt of a timer or job has failed.
 *
 * This is part of the replicated state, so it must be the same on every node, whatever its release. It is
 * therefore either a text that a leader has put into the log, or a code. The rules that apply entries
 * (`ScheduleRules.ts`) never store or compare texts of their own, because the next release might reword them.
 * A code is turned into words only by `describeLastError`.
 */
import * as Schema from "effect/Schema"

/** Nodes cut texts to this length when they apply an entry, so all releases must agree on it. */
const maxErrorLength = 500

export const LastError = Schema.Union([
  Schema.String.check(Schema.isMaxLength(maxErrorLength)),
  Schema.Struct({ code: Schema.Literals(["Crashed", "Deposed", "Threw", "OverQuota"]) })
])
export type LastError = typeof LastError.Type

export const isLastError = Schema.is(LastError)

const textOfCode = {
  Crashed: "its leader crashed, hung or was cut off during the attempt",
  Deposed: "its node lost leadership during the attempt",
  Threw: "its handler threw",
  OverQuota: "its handler exceeded a quota"
}

export const describeLastError = (error: LastError): string =>
  typeof error === "string" ? error : textOfCode[error.code]

/**
 * Makes an error fit to be stored. A text is cut to the maximum length, and any lone surrogate in it is
 * replaced. UTF-8 cannot store one, so a node that is restored from a snapshot would otherwise have a
 * different text.
 */
export const toLastError = (error: LastError): LastError =>
  typeof error === "string" ? error.slice(0, maxErrorLength).toWellFormed() : error

/**
 * Keeps only the beginning of a text, for a state machine that is over its memory quota. The three dots are
 * ASCII, because with an ellipsis character V8 would need two bytes for each character of the text.
 */
export const toShortError = (error: LastError): LastError => {
  const keptLength = 60
  if (typeof error !== "string" || error.length <= keptLength) return error
  return toLastError(`${error.slice(0, keptLength)}...`)
}
