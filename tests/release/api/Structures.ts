/**
 * Compares the parts of two types that Walk.ts has queued: their type arguments, operands, members and
 * signatures. A part that was removed, or that newly demands something of users, is reported here. The types
 * of the parts that both releases have go back to `compare`, which may queue them in turn.
 */
import { type Signature, SignatureKind, type Symbol, type Type, TypeFlags } from "typescript/sync"
import {
  atMember,
  atParameter,
  atTypeArgument,
  isSuppliedByUsers,
  type Location,
  within
} from "./Location.ts"
import { hiddenStateOf, isForeignMethod, isForeignType, publicMembersOf } from "./PublicApi.ts"
import { isOptional, isRequiredParameter, isRestParameter } from "./Symbols.ts"
import * as TypeParameters from "./TypeParameters.ts"
import * as TypeParts from "./TypeParts.ts"
import { compare, compareByPosition, compareUnions, type Walk } from "./Walk.ts"

/** Compares the parts of two types that have the same flags, in the first way that fits both. */
export const compareStructures = (walk: Walk, location: Location, before: Type, after: Type): void => {
  const { checker } = walk
  // A new version of a state machine moves its methods to another operand of an intersection, which users
  // don't notice. So the methods are compared member by member, and not operand by operand.
  if (TypeParts.isMethodTable(checker, before) && TypeParts.isMethodTable(checker, after))
    return compareObjects(walk, location, before, after)

  // An instance of a generic type, such as `Set<string>`, is not expanded, because that might never end.
  const instanceBefore = TypeParts.splitInstance(checker, before)
  const instanceAfter = TypeParts.splitInstance(checker, after)
  if (instanceBefore !== undefined && instanceAfter !== undefined) {
    compare(walk, location, instanceBefore.generic, instanceAfter.generic)
    compareByPosition(
      walk,
      atTypeArgument(location),
      instanceBefore.typeArguments,
      instanceAfter.typeArguments
    )
    return
  }

  const operandsBefore = TypeParts.splitOperator(checker, before)
  const operandsAfter = TypeParts.splitOperator(checker, after)
  if (operandsBefore !== undefined && operandsAfter !== undefined) {
    compareOptionalModifiers(walk, location, before, after)
    return compareByPosition(walk, location, operandsBefore, operandsAfter)
  }

  if (before.isUnionType() && after.isUnionType())
    return compareUnions(walk, location, before.getTypes(), after.getTypes())
  if (before.isObjectType() && !isForeignType(before) && !isForeignType(after))
    return compareObjects(walk, location, before, after)
  // Each release declares its own unique symbols, and they have no parts to compare.
  if (before.flags & TypeFlags.UniqueESSymbol) return
  compareByText(walk, location, before, after)
}

/** The `?` or `-?` of a mapped type is not among its operands, but applies to all of its members. */
const compareOptionalModifiers = (walk: Walk, location: Location, before: Type, after: Type): void => {
  const modifierOf = (type: Type) => TypeParts.unresolvedMappingOf(walk.checker, type)?.questionToken?.kind
  if (modifierOf(before) !== modifierOf(after))
    walk.report.add(location, "has changed which of its members are optional")
}

/**
 * Compares types by their text. That of a type parameter is only its name, so it needs further checks.
 */
const compareByText = (walk: Walk, location: Location, before: Type, after: Type): void => {
  const { checker, report } = walk
  const hasSameText = TypeParts.textOf(checker, before) === TypeParts.textOf(checker, after)
  if (!hasSameText && !TypeParameters.isRenamed(before, after))
    return report.addChangedType(location, before, after)
  if (!before.isTypeParameter()) return

  if (TypeParameters.isConst(before) && !TypeParameters.isConst(after))
    report.add(location, "is no longer const", before.getSymbol())
  const partsBefore = TypeParts.constraintAndDefaultOf(checker, before)
  const partsAfter = TypeParts.constraintAndDefaultOf(checker, after)
  compareByPosition(walk, location, partsBefore, partsAfter)
}

/** Compares the members, index signatures and overloads of two object types, which includes functions. */
const compareObjects = (walk: Walk, location: Location, before: Type, after: Type): void => {
  const { checker, hiddenStates } = walk
  // A state machine's state is recorded before its members are compared, because they lead to that state.
  const state = hiddenStateOf(checker, before)
  if (state !== undefined) hiddenStates.add(state)

  compareMembers(walk, location, before, after)

  const indexTypesBefore = TypeParts.indexSignatureTypesOf(checker, before)
  const indexTypesAfter = TypeParts.indexSignatureTypesOf(checker, after)
  compareByPosition(walk, within(location, "[]"), indexTypesBefore, indexTypesAfter)

  // Overloads are paired by position, so a new one is harmless if it comes last.
  for (const kind of [SignatureKind.Call, SignatureKind.Construct]) {
    const overloadsAfter = checker.getSignaturesOfType(after, kind)
    for (const [at, overloadBefore] of checker.getSignaturesOfType(before, kind).entries())
      compareSignatures(walk, location, overloadBefore, overloadsAfter[at])
  }
}

const compareMembers = (walk: Walk, location: Location, before: Type, after: Type): void => {
  const { checker, report } = walk
  const membersBefore = publicMembersOf(checker, before)
  const membersAfter = publicMembersOf(checker, after)
  for (const [name, member] of membersBefore)
    compareOldMember(walk, atMember(location, name, member), member, membersAfter.get(name))

  // The new members. The location of a type argument doesn't say whether the generic type uses it as an
  // input, so a type whose name ends in "Options" always counts as one.
  const isOptions = (after.getAliasSymbol() ?? after.getSymbol())?.name.endsWith("Options") === true
  for (const [name, member] of membersAfter) {
    if (membersBefore.has(name) || isOptional(member)) continue
    if (isOptions || isSuppliedByUsers(member, location))
      report.add(within(location, `.${name}`), "is new and required", member)
  }
}

/** Compares a member of the old release with the member of the same name in the new one. */
const compareOldMember = (
  walk: Walk,
  location: Location,
  before: Symbol,
  after: Symbol | undefined
): void => {
  const { checker, report } = walk
  if (before === after) return
  if (after === undefined) return report.add(location, "was removed", before)
  if (isOptional(before) !== isOptional(after))
    return report.add(location, `is now ${isOptional(after) ? "optional" : "required"}`, before)
  // Foreign methods are skipped because a service's `of` takes the whole service as its argument, which would
  // make every type an input.
  if (isForeignMethod(checker, before)) return
  compare(walk, location, checker.getTypeOfSymbol(before), checker.getTypeOfSymbol(after))
}

const compareSignatures = (
  walk: Walk,
  location: Location,
  before: Signature,
  after: Signature | undefined
): void => {
  const { checker, report } = walk
  if (after === undefined) return report.add(location, "has lost a signature")

  const parametersBefore = before.getParameters()
  const parametersAfter = after.getParameters()
  for (const removed of parametersBefore.slice(parametersAfter.length))
    report.add(atParameter(location, removed), "was removed", removed)
  for (const [at, parameterAfter] of parametersAfter.entries())
    compareParameter(walk, location, parametersBefore[at], parameterAfter)

  // Users may leave out a new type parameter that has a default.
  const typeParametersBefore = before.getTypeParameters()
  const typeParametersAfter = after
    .getTypeParameters()
    .filter((parameter, at) => at < typeParametersBefore.length || !TypeParameters.hasDefault(parameter))
  compareByPosition(walk, within(location, "<>"), typeParametersBefore, typeParametersAfter)

  const resultsBefore = TypeParts.resultTypesOf(checker, before)
  const resultsAfter = TypeParts.resultTypesOf(checker, after)
  compareByPosition(walk, within(location, "()"), resultsBefore, resultsAfter)
}

/** Compares a parameter of the new release with the one at the same position in the old release, if any. */
const compareParameter = (
  walk: Walk,
  functionLocation: Location,
  before: Symbol | undefined,
  after: Symbol
): void => {
  const { checker, report } = walk
  const locationAfter = atParameter(functionLocation, after)
  const wasRequired = before !== undefined && isRequiredParameter(before)
  // A user's callback may ignore a new parameter.
  const isUsersCallback = functionLocation.isInput
  if (!wasRequired && isRequiredParameter(after) && !isUsersCallback)
    return report.add(locationAfter, "is now required", after)
  if (before === undefined) return

  const isRest = isRestParameter(after)
  if (isRest !== isRestParameter(before))
    return report.add(locationAfter, `is ${isRest ? "now" : "no longer"} a rest parameter`, after)
  const locationBefore = atParameter(functionLocation, before)
  compare(walk, locationBefore, checker.getTypeOfSymbol(before), checker.getTypeOfSymbol(after))
}
