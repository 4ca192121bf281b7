/**
 * Decides which parts of a type belong to our public API. The rest is either hidden from users or _foreign_
 * (declared by someone else, such as Effect), and Structures.ts does not compare its parts.
 */
import type { PropertyDeclaration } from "typescript/ast"
import { type Checker, ModifierFlags, type Symbol, type Type } from "typescript/sync"
import { byName, declarationOf, isOurs } from "./Symbols.ts"
import { isCallable, memberTypeOf } from "./TypeParts.ts"

export const publicMembersOf = (checker: Checker, type: Type): ReadonlyMap<string, Symbol> =>
  byName(checker.getPropertiesOfType(type).filter((member) => !isHidden(checker, member)))

/**
 * The names of members that are not for users: `internals`, private fields, and names that begin with a
 * tilde. Effect's `~effect…` do count, because they carry the types that the compiler infers in users' code.
 */
const hiddenName = /^(internals$|~(?!effect)|#|__#)/

/** Whether a member is not part of the public API, so that it may change freely. */
const isHidden = (checker: Checker, member: Symbol): boolean => {
  if (hiddenName.test(member.name)) return true
  if (!isOurs(member)) return false
  const { modifierFlags } = declarationOf(member) as PropertyDeclaration
  return (
    (modifierFlags & ModifierFlags.Private) !== 0 ||
    member.getJsDocTags(checker).some(({ name }) => name === "internal")
  )
}

/**
 * If `type` is a state machine, returns the type of its state, which it has in the hidden member `~types`. A
 * state that we don't declare, such as `number`, is shared with the rest of the API, so it is not returned.
 */
export const hiddenStateOf = (checker: Checker, type: Type): Type | undefined => {
  const hiddenTypes = memberTypeOf(checker, type, "~types")
  if (hiddenTypes === undefined) return undefined
  const state = memberTypeOf(checker, hiddenTypes, "state")
  return state !== undefined && isOurs(state.getSymbol()) ? state : undefined
}

/** Whether this is a tuple, or someone else's class or interface. */
export const isForeignType = (type: Type): boolean =>
  (type.isClassOrInterface() || type.isTupleType()) && !isOurs(type.getSymbol())

/** Whether this is someone else's method, such as the `of` that a service gets from Effect. */
export const isForeignMethod = (checker: Checker, member: Symbol): boolean =>
  !isOurs(member) && member.declarations.length > 0 && isCallable(checker, checker.getTypeOfSymbol(member))
