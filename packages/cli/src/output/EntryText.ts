import type { Change, Entry } from "@effect-raft/kv/Kv"
import { decodeText } from "@effect-raft/kv/unstable-json"
/** Entries and changes as lines of text. */

/** Control characters, and the bytes of a key that are not UTF-8. */
const needsEscapes = /[\p{Cc}\p{Cs}]/u

/** Text without line breaks and tabs, so that a line has one entry and its columns can be separated. */
export const ofText = (text: string): string => (needsEscapes.test(text) ? JSON.stringify(text) : text)

const shownValue = (value: Uint8Array): string => {
  const text = decodeText(value)
  return text === undefined ? `(${value.byteLength} bytes)` : ofText(text)
}

/** Key and value, separated by a tab. */
export const ofEntry = ({ key, value }: Pick<Entry, "key" | "value">): string =>
  `${ofText(key)}\t${shownValue(value)}`

export const ofChange = (change: Change): string =>
  change._tag === "Put" ? `put\t${ofEntry(change.entry)}` : `delete\t${ofText(change.key)}`

/** For `--help` of the commands that print several entries. */
export const help =
  "Text with line breaks or tabs, or a key that is not UTF-8, is printed as a JSON string. For a value that is not UTF-8, only the size is printed. Use --json to see everything."
