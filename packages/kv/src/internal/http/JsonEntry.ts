/** Entries and changes as JSON, for the HTTP API and the `effect-raft` command. */
import * as Schema from "effect/Schema"
import * as Base64 from "effect/encoding/Base64"
import type { Entry } from "../store/Entry.ts"
import { Revision } from "../store/Entry.ts"
import type { Change } from "../Changes.ts"
import * as LeaseId from "../store/LeaseId.ts"

/** The form of values: `text` is UTF-8. */
export type Values = "base64" | "text"

export const JsonEntry = Schema.Struct({
  key: Schema.String,
  /** Absent if the value was requested as text, and is not UTF-8. */
  value: Schema.optionalKey(Schema.String),
  /** The value if it is not UTF-8, although text was requested. */
  base64: Schema.optionalKey(Schema.String),
  revision: Revision,
  createRevision: Revision,
  version: Revision,
  /** The id in hexadecimal. */
  lease: Schema.NullOr(Schema.String)
}).annotate({ identifier: "Entry" })
/**
 * An entry as JSON.
 *
 * @since 0.1.0
 * @category json
 */
export type JsonEntry = typeof JsonEntry.Type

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

const valueOf = (value: Uint8Array, values: Values) => {
  const text = values === "text" ? decodeText(value) : undefined
  if (text !== undefined) return { value: text }
  return values === "text" ? { base64: Base64.encode(value) } : { value: Base64.encode(value) }
}

/**
 * An entry as JSON, with its value as `text` or `base64`.
 */
export const of = ({ key, lease, value, ...numbers }: Entry, values: Values): JsonEntry => ({
  key,
  ...valueOf(value, values),
  ...numbers,
  lease: lease === null ? null : LeaseId.format(lease)
})

/**
 * A change as JSON: `{ "put": entry }` or `{ "delete": { "key": key } }`.
 */
export const ofChange = (change: Change, values: Values) =>
  change._tag === "Put" ? { put: of(change.entry, values) } : { delete: { key: change.key } }
