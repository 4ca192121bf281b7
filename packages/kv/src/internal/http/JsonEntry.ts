/** The JSON form of the store's entries and changes, which the HTTP API returns and the CLI prints. */
import * as Schema from "effect/Schema"
import * as Base64 from "effect/encoding/Base64"
import type { Entry } from "../store/Entry.ts"
import { Revision } from "../store/Entry.ts"
import type { Change } from "../Changes.ts"
import * as LeaseId from "../store/LeaseId.ts"

/** How values are written in JSON: in base64, or as the text that their bytes encode in UTF-8. */
export type ValueEncoding = "base64" | "text"

export const JsonEntry = Schema.Struct({
  key: Schema.String,
  /** The value in the requested encoding. Absent if text was requested, but the value is not UTF-8. */
  value: Schema.optionalKey(Schema.String),
  /** The value in base64. Present instead of `value` if text was requested, but the value is not UTF-8. */
  base64: Schema.optionalKey(Schema.String),
  revision: Revision,
  createRevision: Revision,
  version: Revision,
  /** The id of the key's lease, in hexadecimal. */
  lease: Schema.NullOr(Schema.String)
}).annotate({ identifier: "Entry" })
/**
 * An entry as JSON.
 *
 * @since 0.1.0
 * @category json
 */
export type JsonEntry = typeof JsonEntry.Type

/** Throws on invalid UTF-8 instead of replacing it, and keeps a byte order mark, so that no byte is lost. */
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

/**
 * Decodes bytes as text. Returns `undefined` if they are not UTF-8.
 */
export const decodeText = (value: Uint8Array): string | undefined => {
  try {
    return decoder.decode(value)
  } catch {
    return undefined
  }
}

/** Returns the field `value` or the field `base64` of a `JsonEntry`. */
const encodeValue = (value: Uint8Array, encoding: ValueEncoding) => {
  if (encoding !== "text") return { value: Base64.encode(value) }
  const text = decodeText(value)
  return text === undefined ? { base64: Base64.encode(value) } : { value: text }
}

/**
 * An entry as JSON, with its value as `text` or `base64`.
 */
export const of = (
  { key, lease, value, ...revisionsAndVersion }: Entry,
  encoding: ValueEncoding
): JsonEntry => ({
  key,
  ...encodeValue(value, encoding),
  ...revisionsAndVersion,
  lease: lease === null ? null : LeaseId.format(lease)
})

/**
 * A change as JSON: `{ "put": entry }` or `{ "delete": { "key": key } }`.
 */
export const ofChange = (change: Change, encoding: ValueEncoding) =>
  change._tag === "Put" ? { put: of(change.entry, encoding) } : { delete: { key: change.key } }
