/**
 * Formats the entries and changes of the key-value store for subcommands such as `get` and `watch`. Each
 * takes exactly one line, with tabs between its columns, so that scripts can split the output.
 */
import type { Change, Entry } from "@effect-raft/kv/Kv"
import { decodeText } from "@effect-raft/kv/unstable-json"

/**
 * Matches a control character (`Cc`), such as a tab or a line break, or a lone surrogate (`Cs`). In the
 * string of a key, lone surrogates stand for bytes that are not valid UTF-8.
 */
const needsEscapes = /[\p{Cc}\p{Cs}]/u

/**
 * `JSON.stringify` leaves the control characters U+007F to U+009F as they are, but a terminal may act on
 * them.
 */
const quote = (text: string): string =>
  JSON.stringify(text).replaceAll(/\p{Cc}/gu, (control) => `\\u00${control.charCodeAt(0).toString(16)}`)

/** Formats a key or a value for one column. Text that could break the layout is quoted as a JSON string. */
export const ofText = (text: string): string => (needsEscapes.test(text) ? quote(text) : text)

/** The value as text, or only its size if it is not UTF-8. */
const ofValue = (value: Uint8Array): string => {
  const text = decodeText(value)
  return text === undefined ? `(${value.byteLength} bytes)` : ofText(text)
}

/** Key and value, separated by a tab. */
export const ofEntry = ({ key, value }: Pick<Entry, "key" | "value">): string =>
  `${ofText(key)}\t${ofValue(value)}`

/** "put" with the key and the new value, or "delete" with the key. */
export const ofChange = (change: Change): string =>
  change._tag === "Put" ? `put\t${ofEntry(change.entry)}` : `delete\t${ofText(change.key)}`

/** Describes this format in the `--help` of the subcommands that use it. */
export const help =
  "Text with line breaks or tabs, or a key that is not UTF-8, is printed as a JSON string. For a value that is not UTF-8, only the size is printed. Use --json to see everything."
