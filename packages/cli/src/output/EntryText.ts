/**
 * Formats the entries and changes of the key-value store for subcommands such as `get` and `watch`. Each
 * takes exactly one line, with tabs between its columns, so that scripts can split the output.
 */
import type { Change, Entry } from "@effect-raft/kv/Kv"
import { decodeText } from "@effect-raft/kv/unstable-json"
import * as TerminalText from "./TerminalText.ts"

/**
 * Formats a key or a value for one column. It is quoted as a JSON string if it could break the layout or
 * control the terminal, or if it has lone surrogates. In a key, those stand for bytes that are not valid
 * UTF-8.
 */
export const ofText = (text: string): string =>
  text.isWellFormed() && TerminalText.escape(text) === text ? text : TerminalText.toJson(text)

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
  "Text with line breaks, tabs or other control characters, or a key that is not UTF-8, is printed as a JSON string. For a value that is not UTF-8, only the size is printed. Use --json to see everything."
