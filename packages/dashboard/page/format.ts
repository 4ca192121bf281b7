/** Formats words, numbers and durations in English, for all parts of the dashboard. */

/** A number with its noun: "1 entry" or "2,000 entries". */
export const counted = (count: number, singular: string, plural = `${singular}s`): string =>
  `${count.toLocaleString("en")} ${count === 1 ? singular : plural}`

/** Ends a text with a full stop, unless it ends as a sentence already. */
export const asSentence = (text: string): string => (/[.?!]$/.test(text) ? text : `${text}.`)

/**
 * Matches a text that could be mistaken for another. It is empty, begins like a quoted text, has a space at
 * an end or two in a row, or has a character that is invisible or looks like a space. That includes the lone
 * surrogates with which the server represents a key's bytes that are not UTF-8.
 */
const ambiguous = /^$|^[" ]| $| {2}|\p{C}|[^\S ]/u

/**
 * Shows a user's text, such as a key, so that no other text looks the same: as it is, or else as a JSON
 * string. The element needs a `white-space` that preserves spaces.
 */
export const unambiguous = (text: string): string =>
  ambiguous.test(text) ? JSON.stringify(text).replaceAll(/\p{C}|[^\S ]/gu, escapeCharacter) : text

const escapeCharacter = (character: string): string =>
  character.replaceAll(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`)

/** Joins words: `a, b and c`. */
export const listed = (words: ReadonlyArray<string>): string =>
  words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)!}`

/** A count for the start of a sentence: a word up to five, and digits above. */
export const spelledOut = (count: number): string =>
  ["No", "One", "Two", "Three", "Four", "Five"][count] ?? count.toLocaleString("en")

/** A count or a rate, with at most one decimal below 10 and none from there: "2.5" or "1,234". */
export const formatCount = (value: number): string =>
  value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 })

/** Ordered from the largest to the smallest. */
const timeUnits = [
  { name: "day", short: "d", millis: 86_400_000 },
  { name: "hour", short: "h", millis: 3_600_000 },
  { name: "minute", short: "min", millis: 60_000 },
  { name: "second", short: "s", millis: 1_000 }
] as const

/** A duration in the largest unit that fits, rounded down: "2 minutes". Below a second: "41 ms". */
export const inTime = (millis: number): string => {
  const unit = timeUnits.find((unit) => millis >= unit.millis)
  return unit === undefined
    ? `${Math.max(1, Math.round(millis))} ms`
    : counted(Math.floor(millis / unit.millis), unit.name)
}

/** Like {@link inTime}, but abbreviated: "2 min". Anything below a second is "0 s". */
export const inShortTime = (millis: number): string => {
  const unit = timeUnits.find((unit) => millis >= unit.millis)
  return unit === undefined ? "0 s" : `${Math.floor(millis / unit.millis)} ${unit.short}`
}

/**
 * A latency, such as "0.1 ms", "492 ms" or "1.2 s". It has few digits, because the axis of a plot has space
 * for only six characters.
 */
export const inMillis = (millis: number): string =>
  millis < 1_000
    ? `${millis.toLocaleString("en", { maximumSignificantDigits: millis < 100 ? 2 : 3 })} ms`
    : `${(millis / 1_000).toLocaleString("en", { maximumSignificantDigits: 2 })} s`

export const ago = (millis: number): string => (millis < 1_000 ? "just now" : `${inTime(millis)} ago`)
