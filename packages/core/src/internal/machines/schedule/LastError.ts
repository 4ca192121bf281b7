/**
 * Why the last attempt of a scheduled item has failed. That is part of the replicated state, so it is either
 * a text that a leader has put into the log, or a code. A rule never stores or compares words of its own,
 * because the next release may reword them.
 */
import * as Schema from "effect/Schema"

const maxErrorLength = 500

export const LastError = Schema.Union([
  Schema.String.check(Schema.isMaxLength(maxErrorLength)),
  Schema.Struct({ code: Schema.Literals(["Crashed", "Deposed", "Threw", "OverQuota"]) })
])
export type LastError = typeof LastError.Type

export const isLastError = Schema.is(LastError)

const texts = {
  Crashed: "its leader crashed, hung or was cut off during the attempt",
  Deposed: "its node lost leadership during the attempt",
  Threw: "its handler threw",
  OverQuota: "its handler exceeded a quota"
}

export const describeLastError = (error: LastError): string =>
  typeof error === "string" ? error : texts[error.code]

/** Shortens a text. UTF-8 cannot store a lone surrogate, so a restored node would have another text. */
export const toLastError = (error: LastError): LastError =>
  typeof error === "string" ? error.slice(0, maxErrorLength).toWellFormed() : error

/**
 * Keeps only the beginning of a text, for a leader that is short of memory. The dots are ASCII, because with
 * an ellipsis V8 would need two bytes for each character of the text.
 */
export const toShortError = (error: LastError): LastError => {
  const keptLength = 60
  if (typeof error !== "string" || error.length <= keptLength) return error
  return toLastError(`${error.slice(0, keptLength)}...`)
}
