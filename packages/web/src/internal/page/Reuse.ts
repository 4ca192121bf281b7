/** Keeps the objects of an answer that have not changed, although each answer is decoded from scratch. */
import * as Equal from "effect/Equal"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import type * as View from "./View.ts"

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype

const texts = new WeakMap<object, string>()

const toPlain = (_key: string, value: unknown) =>
  value instanceof Map || value instanceof Set
    ? Array.from<unknown>(value)
    : typeof value === "bigint"
      ? `${value}`
      : value

const toText = (value: unknown): string | undefined => {
  if (typeof value !== "object" || value === null) return String(value)
  if (!texts.has(value)) texts.set(value, JSON.stringify(value, toPlain))
  return texts.get(value)
}

/**
 * `Equal` alone ignores the order of a Map, and a class may define it by an id. Text alone takes a date for a
 * string.
 */
const isSame = (a: unknown, b: unknown) => a === b || (toText(a) === toText(b) && Equal.equals(a, b))

/**
 * Returns what equals `next`, with the rows and fields of `previous` that have not changed. Memoized
 * components then skip those.
 */
const reuse = (previous: unknown, next: unknown): unknown => {
  if (Array.isArray(previous) && Array.isArray(next)) {
    const known = new Map(previous.map((row: unknown) => [toText(row), row]))
    const rows = next.map((row: unknown) => {
      const earlier = known.get(toText(row))
      return isSame(earlier, row) ? earlier : row
    })
    return rows.length === previous.length && rows.every((row, at) => row === previous[at]) ? previous : rows
  }
  if (!isPlain(previous) || !isPlain(next)) return isSame(previous, next) ? previous : next
  const fields = Record.map(next, (field, key) => reuse(previous[key], field))
  const [before, after] = [Object.entries(previous), Object.entries(fields)]
  const isUnchanged = after.every(([key, field], at) => key === before[at]?.[0] && field === before[at][1])
  return isUnchanged && before.length === after.length ? previous : fields
}

export const reuseResult = (previous: View.Result, next: View.Result): View.Result => {
  if (!AsyncResult.isSuccess(previous) || !AsyncResult.isSuccess(next)) return next
  // An optimistic update may return what has no text, such as a cycle. That is shown as it is.
  const value = Option.getOrElse(Option.liftThrowable(reuse)(previous.value, next.value), () => next.value)
  const isUnchanged = value === previous.value && next.waiting === previous.waiting
  return isUnchanged ? previous : AsyncResult.success(value, { waiting: next.waiting })
}
