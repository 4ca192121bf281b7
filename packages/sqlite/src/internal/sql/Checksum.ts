/**
 * The checksum of the rows that a statement writes, in their order. The leader logs it, and every node
 * compares it with that of its own replay. The triggers of `live/Keys` feed it, so it does not cover virtual
 * tables, which cannot have triggers.
 *
 * What it covers and how it is computed are part of the log's format.
 */
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"
import * as Catalog from "./Catalog.ts"

/**
 * Stands for a text or blob that an UPDATE has left alone, so that a large value is not copied to JavaScript.
 */
const unchanged = "-7046029254386353131"

/** Numbers sort before the empty text. They always count as changed, because 1 equals 1.0. */
const ifChanged = (column: string): string =>
  `CASE WHEN new.${column} >= '' AND new.${column} = old.${column} COLLATE BINARY THEN ${unchanged} ELSE new.${column} END`

/** The expressions with which a trigger describes a written row: which row it was, and what it is now. */
export const listTerms = (db: DatabaseSync, table: string, hasRowid: boolean) => {
  const oldKey = (hasRowid ? ["_rowid_"] : Catalog.keyColumnsOf(db, table)).map((column) => `old.${column}`)
  const columns = [...(hasRowid ? ["_rowid_"] : []), ...Catalog.storedColumnsOf(db, table)]
  return {
    INSERT: columns.map((column) => `new.${column}`),
    UPDATE: [...oldKey, ...columns.map(ifChanged)],
    DELETE: oldKey
  }
}

const types = { null: 1, integer: 2, real: 3, text: 4, blob: 5 }
const bits = new DataView(new ArrayBuffer(8))
/** Up to this length, a loop is faster than a native call. */
const maxShortChars = 48

/** Loaded on first use, because a remote client may import the machine in a browser. */
let crc32: ((data: string | Uint8Array) => number) | undefined

/** Both steps can be undone, so one different word always gives a different checksum. */
const mix = (checksum: number, word: number): number => {
  const product = Math.imul(checksum ^ word, 0x9e3779b1)
  return product ^ (product >>> 15)
}

/** Continues a checksum, which begins at 0 and is a signed integer of 32 bits. */
export const add = (checksum: number, value: SQLOutputValue): number => {
  if (value === null) return mix(checksum, types.null)
  if (typeof value === "bigint" || typeof value === "number") {
    if (typeof value === "bigint") bits.setBigInt64(0, value)
    else bits.setFloat64(0, value)
    const typed = mix(checksum, typeof value === "bigint" ? types.integer : types.real)
    return mix(mix(typed, bits.getInt32(0)), bits.getInt32(4))
  }
  let next = mix(mix(checksum, typeof value === "string" ? types.text : types.blob), value.length)
  if (typeof value !== "string" || value.length > maxShortChars)
    return mix(next, (crc32 ??= process.getBuiltinModule("node:zlib").crc32)(value))
  for (let at = 0; at < value.length; at++) next = mix(next, value.charCodeAt(at))
  return next
}
