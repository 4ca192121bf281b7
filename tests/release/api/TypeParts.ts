/**
 * Takes a type apart, so that the walk of TypeChanges.ts can compare its parts with those of the other
 * release. Each function here looks at only one release, and reports nothing.
 */
import type { MappedTypeNode, TypeNode, TypeParameterDeclaration } from "typescript/ast"
import { type Checker, ObjectFlags, type Signature, SignatureKind, type Type } from "typescript/sync"
import { declarationOf, isOurs } from "./Symbols.ts"

/** Types that are compared by position. `undefined` stands for an absent part, such as a constraint. */
export type Types = ReadonlyArray<Type | undefined>

/** A generic type together with its type arguments, such as `Set<string>`. */
export interface Instance {
  readonly generic: Type
  readonly typeArguments: Types
}

/** Splits an instance of a generic type. Returns `undefined` for any other type. */
export const splitInstance = (checker: Checker, type: Type): Instance | undefined => {
  if (type.isTypeReference() && type.getTarget() !== type)
    return { generic: type.getTarget(), typeArguments: checker.getTypeArguments(type) }
  const alias = type.getAliasSymbol()
  if (alias === undefined) return undefined
  // Somebody else's alias of an object, such as `Omit`, is not split. Only its resulting members count, and
  // not the rest of its argument.
  if (!isOurs(alias) && type.isObjectType() && hasMembers(checker, type)) return undefined
  const generic = checker.getDeclaredTypeOfSymbol(alias)
  return generic === type ? undefined : { generic, typeArguments: type.getAliasTypeArguments() }
}

/**
 * Returns the operands of an intersection, or of a type that the compiler cannot evaluate because it depends
 * on a type parameter, such as `T[K]`. Returns `undefined` for any other type.
 */
export const splitOperator = (checker: Checker, type: Type): Types | undefined => {
  if (type.isConditionalType())
    return [type.getCheckType(), type.getExtendsType(), type.getTrueType(), type.getFalseType()]
  if (type.isIndexedAccessType()) return [type.getObjectType(), type.getIndexType()]
  if (type.isIndexType()) return [type.getTarget()]
  if (type.isSubstitutionType()) return [type.getBaseType()]
  if (type.isIntersectionType()) return type.getTypes()
  const node = unresolvedMappingOf(checker, type)
  // These are the three parts of `{ [K in Constraint as Name]: Value }`.
  return node && typesAt(checker, [node.typeParameter.constraint, node.nameType, node.type])
}

/**
 * The declaration of one of our mapped types, if it has no members to compare, as when it maps over a type
 * parameter. Returns `undefined` for any other type.
 */
export const unresolvedMappingOf = (checker: Checker, type: Type): MappedTypeNode | undefined => {
  const isOurMapping = isMapped(type) && isOurs(type.getSymbol())
  if (!isOurMapping || hasMembers(checker, type)) return undefined
  return declarationOf(type.getSymbol()) as MappedTypeNode
}

export const constraintAndDefaultOf = (checker: Checker, typeParameter: Type): Types => {
  const node = declarationOf(typeParameter.getSymbol()) as TypeParameterDeclaration | undefined
  return typesAt(checker, [node?.constraint, node?.defaultType])
}

const typesAt = (checker: Checker, nodes: ReadonlyArray<TypeNode | undefined>): Types =>
  nodes.map((node) => node && checker.getTypeFromTypeNode(node))

export const indexSignatureTypesOf = (checker: Checker, type: Type): Types =>
  checker.getIndexInfosOfType(type).flatMap((index) => [index.keyType, index.valueType])

/** The return type, and the `T` of a type guard's `value is T`. */
export const resultTypesOf = (checker: Checker, signature: Signature): Types => [
  checker.getReturnTypeOfSignature(signature),
  checker.getTypePredicateOfSignature(signature)?.type
]

export const memberTypeOf = (checker: Checker, type: Type, name: string): Type | undefined => {
  const member = checker.getPropertyOfType(type, name)
  return member && checker.getTypeOfSymbol(member)
}

/** The type as the compiler prints it, or "nothing" for an absent part. */
export const textOf = (checker: Checker, type: Type | undefined): string =>
  type === undefined ? "nothing" : checker.typeToString(type)

export const hasMembers = (checker: Checker, type: Type): boolean =>
  checker.getPropertiesOfType(type).length > 0

export const isCallable = (checker: Checker, type: Type): boolean =>
  checker.getSignaturesOfType(type, SignatureKind.Call).length > 0

/** Whether the type can be called, constructed or indexed. */
export const hasSignatures = (checker: Checker, type: Type): boolean =>
  isCallable(checker, type) ||
  checker.getSignaturesOfType(type, SignatureKind.Construct).length > 0 ||
  checker.getIndexInfosOfType(type).length > 0

const isMapped = (type: Type): boolean => type.isObjectType() && (type.objectFlags & ObjectFlags.Mapped) !== 0

/**
 * Whether this looks like the methods of a state machine: an intersection of mapped types whose members are
 * all functions.
 */
export const isMethodTable = (checker: Checker, type: Type): boolean =>
  type.isIntersectionType() &&
  type.getTypes().every((operand) => isMapped(operand) && hasKnownKeys(checker, operand)) &&
  checker.getPropertiesOfType(type).every((member) => isCallable(checker, checker.getTypeOfSymbol(member)))

/**
 * Whether the keys of a mapped type are known. One without members either maps over `{}`, and so is known to
 * have no keys, or it maps over a type parameter, and could have any.
 */
const hasKnownKeys = (checker: Checker, mapped: Type): boolean => {
  if (hasMembers(checker, mapped)) return true
  const typeArguments = mapped.getAliasTypeArguments()
  const mapsOverEmptyObject = textOf(checker, typeArguments[0]) === "{}"
  return mapsOverEmptyObject && !typeArguments.some((argument) => argument.isTypeParameter())
}
