/**
 * The checksum of the rows that a statement writes, in the order in which it writes them. The leader puts it
 * into the log with the statement. Every node computes it again when it replays the statement, and so notices
 * if it has written different rows.
 *
 * The triggers of `live/Triggers` pass each written row to `add`. Virtual tables cannot have triggers, so the
 * checksum does not cover them.
 *
 * What it covers and how it is computed are part of the log's format, including all constants in this file.
 */
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"
import * as Catalog from "./Catalog.ts"

/**
 * An integer that stands for a text or blob which an UPDATE has left alone, so that a large value need not be
 * copied to JavaScript.
 */
const unchangedMarker = "-7046029254386353131"

/**
 * A SQL expression for the new value of a column, or for `unchangedMarker` if it is a text or blob that has
 * not changed.
 *
 * `>= ''` is true only for texts and blobs, because numbers sort before the empty text. A number is always
 * passed on, because `=` would not notice a change from 1 to 1.0.
 */
const ifChanged = (column: string): string =>
  `CASE WHEN new.${column} >= '' AND new.${column} = old.${column} COLLATE BINARY THEN ${unchangedMarker} ELSE new.${column} END`

/**
 * For each event, the SQL expressions (_terms_) with which a trigger describes a written row. An UPDATE or
 * DELETE gives the old rowid or primary key, which says which row it was. An INSERT or UPDATE gives the new
 * values.
 */
export const listTerms = (db: DatabaseSync, table: string, hasRowid: boolean) => {
  const oldKey = (hasRowid ? ["_rowid_"] : Catalog.keyColumnsOf(db, table)).map((column) => `old.${column}`)
  const columns = [...(hasRowid ? ["_rowid_"] : []), ...Catalog.storedColumnsOf(db, table)]
  return {
    INSERT: columns.map((column) => `new.${column}`),
    UPDATE: [...oldKey, ...columns.map(ifChanged)],
    DELETE: oldKey
  }
}

/**
 * Each value begins with the code of its type, so that equal bits of different types give different
 * checksums.
 */
const typeCodes = { null: 1, integer: 2, real: 3, text: 4, blob: 5 }

/** Scratch space in which a number is split into two words of 32 bits. */
const bits = new DataView(new ArrayBuffer(8))

/**
 * A text of up to this length is mixed in character by character, which is faster than a native call. Of a
 * longer text, and of any blob, we mix in the CRC-32.
 */
const maxShortChars = 48

/** Loaded on first use, because a remote client may import the state machine in a browser. */
let crc32: ((data: string | Uint8Array) => number) | undefined

/**
 * Mixes a word of 32 bits into the checksum. Multiplying by an odd constant and the shift with XOR can both
 * be undone, so two inputs that differ in a single word always have different checksums.
 */
const mix = (checksum: number, word: number): number => {
  const product = Math.imul(checksum ^ word, 0x9e3779b1)
  return product ^ (product >>> 15)
}

/** Adds one value to a checksum. A checksum begins at 0, and is a signed integer of 32 bits. */
export const add = (checksum: number, value: SQLOutputValue): number => {
  if (value === null) return mix(checksum, typeCodes.null)
  if (typeof value === "bigint" || typeof value === "number") {
    if (typeof value === "bigint") bits.setBigInt64(0, value)
    else bits.setFloat64(0, value)
    const withType = mix(checksum, typeof value === "bigint" ? typeCodes.integer : typeCodes.real)
    return mix(mix(withType, bits.getInt32(0)), bits.getInt32(4))
  }
  const typeCode = typeof value === "string" ? typeCodes.text : typeCodes.blob
  let next = mix(mix(checksum, typeCode), value.length)
  if (typeof value !== "string" || value.length > maxShortChars) {
    crc32 ??= process.getBuiltinModule("node:zlib").crc32
    return mix(next, crc32(value))
  }
  for (let at = 0; at < value.length; at++) next = mix(next, value.charCodeAt(at))
  return next
}
