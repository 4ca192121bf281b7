/**
 * Preserves object identity between successive answers of a live query, for `Subscriptions`. Each answer is
 * decoded from scratch, so all its objects are new, and a memoized component would render every row again
 * after any change. We therefore replace the unchanged parts of a new answer with the objects of the previous
 * one.
 */
import * as Equal from "effect/Equal"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import type * as View from "./View.ts"

const isPlainObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype

/** Caches `toText`, because a row that is reused is compared again with each later answer. */
const texts = new WeakMap<object, string>()

/** A replacer for `JSON.stringify`, which would write any Map or Set as `{}`, and throw at a bigint. */
const toSerializable = (_key: string, value: unknown) => {
  if (value instanceof Map || value instanceof Set) return Array.from<unknown>(value)
  return typeof value === "bigint" ? `${value}` : value
}

/** A text by which values are compared and rows are looked up. Different values can have the same text. */
const toText = (value: unknown): string | undefined => {
  if (typeof value !== "object" || value === null) return String(value)
  if (!texts.has(value)) texts.set(value, JSON.stringify(value, toSerializable))
  return texts.get(value)
}

/**
 * Both comparisons are needed. `Equal` ignores the order of a Map, and a class may define its equality by an
 * id alone. The text does not tell a date from a string.
 */
const isSame = (a: unknown, b: unknown) => a === b || (toText(a) === toText(b) && Equal.equals(a, b))

/**
 * Returns a value that equals `next`, but consists of the parts of `previous` that have not changed. If
 * nothing has changed, that is `previous` itself. An instance of a class is reused only as a whole.
 */
const reuse = (previous: unknown, next: unknown): unknown => {
  if (Array.isArray(previous) && Array.isArray(next)) return reuseRows(previous, next)
  if (isPlainObject(previous) && isPlainObject(next)) return reuseFields(previous, next)
  return isSame(previous, next) ? previous : next
}

/** Rows are found by their text, so one that has moved is reused too. A row is reused only as a whole. */
const reuseRows = (previous: ReadonlyArray<unknown>, next: ReadonlyArray<unknown>) => {
  const previousByText = new Map(previous.map((row) => [toText(row), row]))
  const rows = next.map((row) => {
    const earlier = previousByText.get(toText(row))
    return isSame(earlier, row) ? earlier : row
  })
  const isUnchanged = rows.length === previous.length && rows.every((row, at) => row === previous[at])
  return isUnchanged ? previous : rows
}

/** A different order of the keys counts as a change. */
const reuseFields = (previous: Record<string, unknown>, next: Record<string, unknown>) => {
  const fields = Record.map(next, (field, key) => reuse(previous[key], field))
  const before = Object.entries(previous)
  const after = Object.entries(fields)
  const isUnchanged =
    before.length === after.length &&
    after.every(([key, field], at) => key === before[at]?.[0] && field === before[at][1])
  return isUnchanged ? previous : fields
}

/** Applies `reuse` to two successful results. Returns `previous` itself if the atom need not change. */
export const reuseResult = (previous: View.Result, next: View.Result): View.Result => {
  if (!AsyncResult.isSuccess(previous) || !AsyncResult.isSuccess(next)) return next
  // An optimistic update may return a value for which `toText` throws, such as a cyclic one. It is shown as
  // it is.
  const value = Option.getOrElse(Option.liftThrowable(reuse)(previous.value, next.value), () => next.value)
  const isUnchanged = value === previous.value && next.waiting === previous.waiting
  return isUnchanged ? previous : AsyncResult.success(value, { waiting: next.waiting })
}
