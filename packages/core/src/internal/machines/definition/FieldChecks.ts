/**
 * Checks of the objects from which a state machine's definition is put together. They enforce one rule: each
 * field takes effect or is refused. A field that was silently ignored could be an `allow` rule.
 *
 * Each check throws an error whose message begins with `where`, the name of the object.
 */
import * as Predicate from "effect/Predicate"
import { suggest } from "../../util/OptionErrors.ts"
import { describeAndDiscard } from "./WrongValues.ts"

/** Throws if `value` has a key that is not `known`, and suggests what may have been meant. */
export const checkKeys = (where: string, value: object, known: ReadonlyArray<string>): void => {
  const unknown = Object.keys(value).find((key) => !known.includes(key))
  if (unknown === undefined) return
  const advice = known.length === 0 ? "expected no fields" : suggest(unknown, known)
  throw new Error(`${where} has an unknown field "${unknown}"; ${advice}`)
}

export const checkFunction = (where: string, owner: object | undefined, key: string): void => {
  const value = (owner as Record<string, unknown> | undefined)?.[key]
  if (typeof value !== "function")
    throw new Error(`${where}: ${key} must be a function, but is ${describeAndDiscard(value)}`)
}

/** Checks optional fields against the result of `typeof`. Neither `null` nor an array counts as an object. */
export const checkTypes = (where: string, owner: object, types: Readonly<Record<string, string>>): void => {
  for (const [key, type] of Object.entries(types)) {
    const value = (owner as Record<string, unknown>)[key]
    if (value !== undefined && (typeof value !== type || value === null || Array.isArray(value)))
      throw new Error(
        `${where}: ${key} must be ${type === "object" ? "an" : "a"} ${type}, but is ${describeAndDiscard(value)}`
      )
  }
}

/**
 * Throws unless a spread of `value` would copy all of it. A spread silently gives no fields for a function or
 * a number, and leaves out the methods of a class.
 */
export const checkObject = (where: string, value: unknown): void => {
  if (!Predicate.isObject(value))
    throw new Error(`${where} must be an object, but is ${describeAndDiscard(value)}`)
  const [inherited] = listInheritedKeys(value)
  if (inherited !== undefined)
    throw new Error(
      `${where} inherits ${inherited} from its class or prototype, but only its own fields count. Write it as an object literal`
    )
}

/** The keys of an object's prototypes, without those that every object has, such as `constructor`. */
const listInheritedKeys = (value: object): ReadonlyArray<string> => {
  const prototype = Reflect.getPrototypeOf(value)
  if (prototype === null) return []
  const keys = Object.getOwnPropertyNames(prototype).filter((key) => !(key in Object.prototype))
  return [...keys, ...listInheritedKeys(prototype)]
}
