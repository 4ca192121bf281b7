/**
 * Sends a page only the rows of an answer that it does not have yet. A _row_ is an element of an array, if
 * that array is the answer itself or in one of its fields, at any depth. Pages load this file.
 *
 * Rows are compared as a whole. With a finer comparison, as in compression, a stranger who can put text into
 * an answer and watch the size of the messages could guess a secret in that answer letter by letter.
 */
import * as Predicate from "effect/Predicate"

/** How to make a JSON value from the previous one. */
export type Patch =
  | { readonly value: unknown }
  /** Each part is a new row, or so many rows of the previous array. */
  | { readonly rows: ReadonlyArray<{ readonly value: unknown } | readonly [start: number, count: number]> }
  /** The fields that have changed, of an object that has kept its keys. */
  | { readonly fields: Readonly<Record<string, Patch>> }

export const apply = (previous: unknown, patch: Patch): unknown => {
  if ("value" in patch) return patch.value
  if ("rows" in patch)
    return patch.rows.flatMap((part) =>
      "value" in part ? [part.value] : (previous as Array<unknown>).slice(part[0], part[0] + part[1])
    )
  const entries = Object.entries(previous as object)
  return Object.fromEntries(
    entries.map(([key, field]) => [
      key,
      Object.hasOwn(patch.fields, key) ? apply(field, patch.fields[key]!) : field
    ])
  )
}

/** JSON text, in pieces: the rows of an array, or the fields of an object. */
type Pieces = string | Array<string> | Map<string, Pieces>

/** An answer, as the server keeps it for all sockets that have received it. */
export interface Answer {
  readonly pieces: Pieces
  /** The length of its JSON, without punctuation. */
  readonly length: number
  /** What a socket gets, by its previous answer. The answer itself stands for none. */
  rendered?: WeakMap<Answer, string>
}

/**
 * Shorter rows would take several times their size in memory, so an array of such rows is always sent as a
 * whole.
 */
const minRowLength = 16

/** A patch must save this many characters. */
const minSaving = 64

const stringify = (json: unknown) => JSON.stringify(json) ?? "null"

const split = (json: unknown): Pieces => {
  if (Array.isArray(json)) {
    const rows = Array.from(json, stringify)
    return lengthOf(rows) >= minRowLength * rows.length ? rows : join(rows)
  }
  if (!Predicate.isObject(json) || "toJSON" in json) return stringify(json)
  const fields = new Map<string, Pieces>()
  for (const [key, field] of Object.entries(json)) if (field !== undefined) fields.set(key, split(field))
  return fields
}

const join = (pieces: Pieces): string => {
  if (typeof pieces === "string") return pieces
  if (Array.isArray(pieces)) return `[${pieces.join(",")}]`
  return `{${Array.from(pieces, ([key, field]) => `${stringify(key)}:${join(field)}`).join(",")}}`
}

const lengthOf = (pieces: Pieces): number => {
  if (typeof pieces === "string") return pieces.length
  let length = 0
  for (const piece of pieces.values()) length += lengthOf(piece)
  return length
}

const diffRows = (before: ReadonlyArray<string>, after: ReadonlyArray<string>): string => {
  let positions: Map<string, number> | undefined
  const parts: Array<string> = []
  for (let at = 0; at < after.length;) {
    const row = after[at]!
    // After a row was appended or edited, the others are where they were.
    const start = row === before[at] ? at : (positions ??= toPositions(before)).get(row)
    let count = 1
    if (start !== undefined)
      while (at + count < after.length && after[at + count] === before[start + count]) count++
    parts.push(start === undefined ? `{"value":${row}}` : `[${start},${count}]`)
    at += count
  }
  return `{"rows":[${parts.join(",")}]}`
}

const toPositions = (rows: ReadonlyArray<string>) => {
  const positions = new Map<string, number>()
  // Backwards, so that the first of several equal rows remains.
  for (let at = rows.length - 1; at >= 0; at--) positions.set(rows[at]!, at)
  return positions
}

const hasSameKeys = (before: Map<string, Pieces>, after: Map<string, Pieces>) => {
  const keys = Array.from(before.keys())
  return before.size === after.size && Array.from(after.keys()).every((key, at) => key === keys[at])
}

/** Returns the JSON of a {@link Patch}. */
const diff = (before: Pieces, after: Pieces): string => {
  if (Array.isArray(before) && Array.isArray(after)) return diffRows(before, after)
  if (!(before instanceof Map && after instanceof Map && hasSameKeys(before, after)))
    return `{"value":${join(after)}}`
  const changed = Array.from(after).filter(([key, field]) => field !== before.get(key))
  return `{"fields":{${changed.map(([key, field]) => `${stringify(key)}:${diff(before.get(key)!, field)}`).join(",")}}}`
}

export const toAnswer = (json: unknown): Answer => {
  const pieces = split(json)
  return { pieces, length: lengthOf(pieces) }
}

const renderOnce = (previous: Answer, { length, pieces }: Answer): string => {
  const patch = pieces === previous.pieces ? undefined : diff(previous.pieces, pieces)
  return patch !== undefined && patch.length + minSaving <= length
    ? `"patch":${patch}`
    : `"value":${join(pieces)}`
}

/**
 * The field `patch` or `value` of a result in `Rpcs.State`, for a socket whose last answer to this query was
 * `previous`.
 */
export const render = (previous: Answer | undefined, answer: Answer): string => {
  if (typeof answer.pieces === "string") return `"value":${answer.pieces}`
  const [rendered, from] = [(answer.rendered ??= new WeakMap()), previous ?? answer]
  const text = rendered.get(from) ?? renderOnce(from, answer)
  rendered.set(from, text)
  return text
}
