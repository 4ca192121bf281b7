/**
 * Turns the values of key columns (see `Tables`) into _keys_, the normalized strings by which `ReadTracker`
 * matches a written row with the live queries that have searched for it. `Triggers` uses `toKey` for what is
 * written, and `Analysis` uses `makeSearchKeys` for what is searched.
 */
import * as Hash from "effect/Hash"
import type { DatabaseSync, SQLInputValue } from "node:sqlite"

/** A key depends only on this many characters or bytes at the start of a value. */
const maxComparedLength = 1024

/** A longer key is replaced with its hash. */
const maxKeyChars = 64

/**
 * Turns a value into a key. Values that are equal under any of SQLite's collations must get the same key, or
 * a live query would miss a write. Different values may get the same key too, which only makes a query run
 * again without need.
 */
export const toKey = (value: SQLInputValue): string => {
  if (typeof value === "string") {
    // The collation NOCASE ignores case and stops at a NUL, and RTRIM ignores trailing spaces. A lone
    // surrogate is stored as U+FFFD, which `toWellFormed` does too.
    const [start] = value.slice(0, maxComparedLength).split("\0", 1)
    return shorten(start!.toWellFormed().trimEnd().toLowerCase())
  }
  if (value instanceof Uint8Array) return shorten(value.subarray(0, maxComparedLength).join())
  // The integer 1 equals the real 1.0, so both become the same number.
  return value === null ? "null" : String(Number(value))
}

const shorten = (key: string): string => (key.length > maxKeyChars ? String(Hash.string(key)) : key)

/**
 * Returns a function that lists the keys of all rows that a search for a value may find.
 *
 * Before SQLite compares the value with a column, it may convert the value to the type that the column
 * prefers (its _affinity_). For example, the text '1.0' finds the number 1 in an INTEGER column. So the
 * result also has the keys of the value as a text and as a number, where those may differ.
 */
export const makeSearchKeys = (db: DatabaseSync): ((value: SQLInputValue) => ReadonlyArray<string>) => {
  // SQLite does the conversions, because it rounds and prints numbers differently from JavaScript.
  const convert = db.prepare("SELECT CAST(?1 AS TEXT), CAST(?1 AS TEXT) + 0", { readBigInts: true })
  return (value) => {
    const key = toKey(value)
    const mayBecomeNumber = typeof value === "string" && /^[\s\d.e+-]+(\0|$)/i.test(value)
    // As a text, an integer has the same key, unless `toKey` has rounded it.
    const mayBecomeOtherText =
      typeof value === "number" || (typeof value === "bigint" && key !== String(value))
    if (!mayBecomeNumber && !mayBecomeOtherText) return [key]
    return [key, ...Object.values(convert.get(value)!).map(toKey)]
  }
}
