/**
 * Reads the declarations of type parameters, for the comparison of two releases (TypeChanges.ts). Above all,
 * it tells a type parameter that was renamed, which is harmless, from one that was moved.
 */
import type { InterfaceDeclaration, TypeParameterDeclaration } from "typescript/ast"
import { ModifierFlags, type Symbol, type Type } from "typescript/sync"
import { declarationOf } from "./Symbols.ts"

/**
 * Whether the type parameter at this position has only got a new name. Users pass type arguments by position,
 * so that breaks nobody. If either name is also in the other list, a parameter has moved instead.
 */
export const isRenamedAt = (
  at: number,
  before: ReadonlyArray<string>,
  after: ReadonlyArray<string>
): boolean =>
  at < before.length && at < after.length && !after.includes(before[at]!) && !before.includes(after[at]!)

/** Whether both types are type parameters, and `after` is `before` under a new name. */
export const isRenamed = (before: Type, after: Type): boolean => {
  if (!before.isTypeParameter() || !after.isTypeParameter()) return false
  const namesBefore = namesInListOf(before)
  const namesAfter = namesInListOf(after)
  const at = namesBefore.indexOf(before.getSymbol()!.name)
  return at !== -1 && namesAfter[at] === after.getSymbol()!.name && isRenamedAt(at, namesBefore, namesAfter)
}

/** The names of all type parameters in the list that declares this one. */
const namesInListOf = (typeParameter: Type): ReadonlyArray<string> => {
  const owner = declarationOf(typeParameter.getSymbol())?.parent as InterfaceDeclaration | undefined
  return namesOf(owner?.typeParameters ?? [])
}

export const namesOf = (parameters: Iterable<TypeParameterDeclaration>): ReadonlyArray<string> =>
  Array.from(parameters, ({ name }) => name.text)

/** The type parameters of an exported type, from the first of its declarations that has any. */
export const declaredBy = ({ declarations }: Symbol): ReadonlyArray<TypeParameterDeclaration> => {
  const lists = declarations.map((each) => (each.resolve() as InterfaceDeclaration).typeParameters)
  return Array.from(lists.find(Boolean) ?? [])
}

/** Whether a type parameter is declared as `<const T>`. */
export const isConst = (typeParameter: Type): boolean => {
  const { modifierFlags } = declarationOf(typeParameter.getSymbol()) as TypeParameterDeclaration
  return (modifierFlags & ModifierFlags.Const) !== 0
}

export const hasDefault = (typeParameter: Type): boolean =>
  (declarationOf(typeParameter.getSymbol()) as TypeParameterDeclaration).defaultType !== undefined
