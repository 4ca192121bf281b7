/**
 * Recognizes the wrong values that an application's functions typically return, such as a Promise or an
 * Effect, and names them in error messages. `Results` and `StateFunctions` build their checks from these
 * parts.
 *
 * Each `where` names a function in a message, as in "the handler of Increment".
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import { CommandDefect } from "../model/Handler.ts"
import type { PlainSchema } from "./Definition.ts"

/**
 * Names a value that has been refused, for an error message. If it is a Promise, this also ignores its
 * rejection. The message already reports the bug, and an unhandled rejection would end the process.
 */
export const describeAndDiscard = (value: unknown): string => {
  if (value instanceof Promise) {
    value.catch(constVoid)
    return "a Promise"
  }
  if (value instanceof Error) return `a bare error (${value.name})`
  if (Effect.isEffect(value)) return "an Effect"
  if (value === undefined || value === null) return String(value)
  if (typeof value !== "object") return `a ${typeof value}`
  if (Array.isArray(value)) return "an array"
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1)
  return type === "Object" ? `{ ${Object.keys(value).slice(0, 5).join(", ")} }` : `an object of type ${type}`
}

const mustBeSynchronous =
  "It must be synchronous: do asynchronous work in the caller, and pass the result in the payload"

/**
 * Errors do not count, although many of Effect's errors are Effects too. An `Exit` does count, but may be a
 * valid value, so callers also ask the Schema if there is one.
 */
export const isPromiseOrEffect = (value: unknown): boolean =>
  typeof value === "object" &&
  value !== null &&
  (value instanceof Promise || (Effect.TypeId in value && !(value instanceof Error)))

/** Builds a message such as "the query Get returned a Promise. Return the answer". */
export const explain = (what: string, value: unknown, fix: string): string =>
  `${what} ${describeAndDiscard(value)}. ${fix}${isPromiseOrEffect(value) ? `. ${mustBeSynchronous}` : ""}`

const isAsync = (run: unknown): boolean => Object.prototype.toString.call(run).startsWith("[object Async")

/**
 * Returns `run` itself, unless it is an `async` function or generator. Then it returns a function that throws
 * a `CommandDefect` instead of calling it. Checking the result would be too late, because the code after the
 * first `await` could change a Structure at any time.
 */
export const refuseAsync = <Args extends Array<unknown>, A>(where: string, run: (...args: Args) => A) =>
  isAsync(run)
    ? (): never => {
        throw new CommandDefect(`${where} is an async function. Remove "async". ${mustBeSynchronous}`)
      }
    : run

/**
 * Returns a test of whether a value matches a Schema. A Promise never matches, and without a Schema nothing
 * does. The Schema is compiled at first use, because few machines ever need the test.
 */
export const makeMatcher = (schema: PlainSchema | undefined): ((value: unknown) => boolean) => {
  let matches: ((value: unknown) => boolean) | undefined
  return (value) => {
    if (schema === undefined || value instanceof Promise) return false
    matches ??= Schema.is(schema as Schema.Codec<unknown>)
    return matches(value)
  }
}

/** Throws unless `value`, which `where` has returned, has synchronous functions with these names. */
export const checkFunctions = (where: string, value: unknown, names: ReadonlyArray<string>): void => {
  for (const name of names) {
    const found = Predicate.hasProperty(value, name) ? value[name] : undefined
    if (typeof found !== "function")
      throw new Error(explain(`${where} returned`, value, `Return the functions { ${names.join(", ")} }`))
    if (isAsync(found)) throw new Error(`${where} returned an async function as ${name}. Remove "async"`)
  }
}
