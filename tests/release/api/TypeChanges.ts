/**
 * Walks the types of two releases in step, and reports where they differ. An addition is reported only if it
 * demands something of users, such as a required option or a new case of a union.
 *
 * The compiler's own test, whether one type is assignable to the other, does not do: it passes an optional
 * member that was removed, and refuses two identical copies of a class with a private member.
 */
import type {
  InterfaceDeclaration,
  MappedTypeNode,
  ParameterDeclaration,
  PropertyDeclaration,
  TypeNode,
  TypeParameterDeclaration
} from "typescript/unstable/ast"
import {
  type Checker,
  ModifierFlags,
  ObjectFlags,
  type Signature,
  SignatureKind,
  type Symbol,
  SymbolFlags,
  type Type,
  TypeFlags
} from "typescript/unstable/sync"

/** Where a type is, and whether users supply its values, as they do for an argument. */
interface Place {
  readonly path: string
  readonly isInput: boolean
  /** The type is not the one at `path`, but one of its type arguments. */
  readonly isArgument?: boolean
}

type Types = ReadonlyArray<Type | undefined>

const within = ({ isInput, path }: Place, suffix: string): Place => ({ isInput, path: path + suffix })

const isDeclaredIn = (symbol: Symbol | undefined, pattern: RegExp): boolean =>
  symbol?.declarations.some(({ path }) => pattern.test(path)) === true

const isOurs = (symbol: Symbol | undefined) => isDeclaredIn(symbol, /\/@effect-raft\//)

/**
 * Whether users must supply this member. Its place says so, with two exceptions. Users implement the ports,
 * which they pass as layers. And they receive a handler's `meta`, although it is a type argument of an
 * input.
 */
const isSuppliedByUsers = (member: Symbol, { isInput }: Place): boolean =>
  isDeclaredIn(member, /\/(ports\/\w+|stores\/Service)\.d\.ts$/i) ||
  (isInput && !isDeclaredIn(member, /\/ApplyMeta\.d\.ts$/i))

const isOptional = ({ flags }: Symbol) => (flags & SymbolFlags.Optional) !== 0

const isMapped = (type: Type) => type.isObjectType() && (type.objectFlags & ObjectFlags.Mapped) !== 0

const declarationOf = (symbol: Symbol | undefined) => symbol?.declarations[0]?.resolve()

/** A tilde marks a member that only our packages use, except for those that carry types for inference. */
const isHidden = (member: Symbol, checker: Checker): boolean => {
  if (/^(internals$|~(?!types|effect)|#|__#)/.test(member.name)) return true
  if (!isOurs(member)) return false
  const { modifierFlags } = declarationOf(member) as PropertyDeclaration
  return (
    (modifierFlags & ModifierFlags.Private) !== 0 ||
    member.getJsDocTags(checker).some(({ name }) => name === "internal")
  )
}

const isRequiredParameter = (parameter: Symbol): boolean => {
  const node = declarationOf(parameter) as ParameterDeclaration | undefined
  return node?.questionToken === undefined && node?.dotDotDotToken === undefined
}

const isRest = (parameter: Symbol): boolean =>
  (declarationOf(parameter) as ParameterDeclaration | undefined)?.dotDotDotToken !== undefined

const isConst = (parameter: Type): boolean =>
  ((declarationOf(parameter.getSymbol()) as TypeParameterDeclaration).modifierFlags & ModifierFlags.Const) !==
  0

const typeParametersOf = ({ declarations }: Symbol): ReadonlyArray<TypeParameterDeclaration> =>
  Array.from(
    declarations.map((each) => (each.resolve() as InterfaceDeclaration).typeParameters).find(Boolean) ?? []
  )

/** The names of a list of type parameters, in order. */
const namesOf = (parameters: Iterable<TypeParameterDeclaration>): ReadonlyArray<string> =>
  Array.from(parameters, ({ name }) => name.text)

/**
 * Whether the type parameter at this position has only got a new name. Users pass type arguments by position,
 * so that breaks nobody. If either name is also in the other list, a parameter has moved instead.
 */
const isRenamedAt = (at: number, before: ReadonlyArray<string>, after: ReadonlyArray<string>): boolean =>
  at < before.length && at < after.length && !after.includes(before[at]!) && !before.includes(after[at]!)

/** Whether both types are type parameters, and `after` is `before` under a new name. */
const isRenamedParameter = (before: Type, after: Type): boolean => {
  if (!before.isTypeParameter() || !after.isTypeParameter()) return false
  const listOf = (parameter: Type) => {
    const owner = declarationOf(parameter.getSymbol())?.parent as InterfaceDeclaration | undefined
    return namesOf(owner?.typeParameters ?? [])
  }
  const [names, successors] = [listOf(before), listOf(after)]
  const at = names.indexOf(before.getSymbol()!.name)
  return at !== -1 && successors[at] === after.getSymbol()!.name && isRenamedAt(at, names, successors)
}

/** A type that expands forever, such as `Omit<A<T[]>, "a">` within `A<T>`, makes ever longer paths. */
const maxPathLength = 500

/** The name of a member whose key is a symbol ends with a number that differs between the releases. */
const byName = (symbols: ReadonlyArray<Symbol>) =>
  new Map(symbols.map((symbol) => [symbol.name.replace(/@\d+$/, ""), symbol]))

/** The maps have the symbol of each public module. */
export const find = (
  checker: Checker,
  modulesBefore: ReadonlyMap<string, Symbol>,
  modulesAfter: ReadonlyMap<string, Symbol>
): ReadonlyArray<string> => {
  const changes = new Map<string, string>()
  const undefinedType = checker.getUndefinedType()
  const seen = new Set<string>()
  /** A queue, so that a change is reported by its shortest path. */
  const pending: Array<() => void> = []

  /** A subject that is reached by several paths is reported once. */
  const report = ({ isArgument, path }: Place, text: string, subject?: Symbol) => {
    const node = subject?.declarations[0]
    const key = `${node === undefined ? path : `${node.path} ${node.index}`} ${text}`
    if (!changes.has(key)) changes.set(key, `${path} ${isArgument ? "has a type argument that " : ""}${text}`)
  }
  const show = (type: Type | undefined) => (type === undefined ? "nothing" : checker.typeToString(type))
  const reportType = (place: Place, before: Type | undefined, after: Type | undefined) =>
    report(place, `has changed from ${show(before)} to ${show(after)}`)
  const typeOf = (symbol: Symbol | undefined) => symbol && checker.getTypeOfSymbol(symbol)
  const typeAt = (node: TypeNode | undefined) => node && checker.getTypeFromTypeNode(node)
  const isCallable = (type: Type) => checker.getSignaturesOfType(type, SignatureKind.Call).length > 0

  const compare = (place: Place, before: Type | undefined, after: Type | undefined): void => {
    if (before === after) return
    if (before === undefined || after === undefined) return reportType(place, before, after)
    // Types such as `string` are shared, so accepting their change in one place must not hide it in another.
    if (before.flags !== after.flags || before.isLiteralType()) return reportType(place, before, after)
    // The `undefined` of `a?: 1` is another type than that of `a?: 1 | undefined`, but has the same text.
    if (before === undefinedType && place.isInput) return report(place, "can no longer be undefined")
    if (place.path.length > maxPathLength) throw new Error(`This type never ends: ${place.path}`)
    const key = `${before.id} ${after.id} ${place.isInput}`
    if (seen.has(key) && (!before.isUnionType() || before.getAliasSymbol() !== undefined)) return
    seen.add(key)
    pending.push(() => compareTypes(place, before, after))
  }

  const compareAll = (place: Place, before: Types, after: Types) => {
    for (let at = 0; at < Math.max(before.length, after.length); at++) compare(place, before[at], after[at])
  }

  /**
   * The generic type of which this is an instance, and the arguments. Expanding it instead might never end.
   */
  const splitInstance = (type: Type): Types | undefined => {
    if (type.isTypeReference() && type.getTarget() !== type) {
      const target = type.getTarget()
      return [target, ...checker.getTypeArguments(type)]
    }
    const alias = type.getAliasSymbol()
    if (alias === undefined) return undefined
    // Only the members of an `Omit` or a `Pick` count, and not the rest of its argument.
    if (!isOurs(alias) && type.isObjectType() && checker.getPropertiesOfType(type).length > 0)
      return undefined
    const declared = checker.getDeclaredTypeOfSymbol(alias)
    return declared === type ? undefined : [declared, ...type.getAliasTypeArguments()]
  }

  /** The operands of a type that depends on a type parameter. */
  const splitOperator = (type: Type): Types | undefined => {
    if (type.isConditionalType())
      return [type.getCheckType(), type.getExtendsType(), type.getTrueType(), type.getFalseType()]
    if (type.isIndexedAccessType()) return [type.getObjectType(), type.getIndexType()]
    if (type.isIndexType()) return [type.getTarget()]
    if (type.isSubstitutionType()) return [type.getBaseType()]
    if (type.isIntersectionType()) return type.getTypes()
    if (!isMapped(type) || !isOurs(type.getSymbol()) || checker.getPropertiesOfType(type).length > 0)
      return undefined
    const node = declarationOf(type.getSymbol()) as MappedTypeNode
    return [node.typeParameter.constraint, node.nameType, node.type].map(typeAt)
  }

  const boundsOf = (parameter: Type): Types => {
    const node = declarationOf(parameter.getSymbol()) as TypeParameterDeclaration | undefined
    return [node?.constraint, node?.defaultType].map(typeAt)
  }

  /** A mapped type has no members if it maps over a type parameter, or over `{}`. */
  const hasKnownKeys = (type: Type) =>
    checker.getPropertiesOfType(type).length > 0 ||
    (show(type.getAliasTypeArguments()[0]) === "{}" &&
      !type.getAliasTypeArguments().some((each) => each.isTypeParameter()))

  /**
   * A machine's methods are an intersection of mapped types, and a new version moves them to another operand.
   */
  const isMethodTable = (type: Type) =>
    type.isIntersectionType() &&
    type.getTypes().every((each) => isMapped(each) && hasKnownKeys(each)) &&
    checker.getPropertiesOfType(type).every((each) => isCallable(typeOf(each)!))

  const compareTypes = (place: Place, before: Type, after: Type): void => {
    if (isMethodTable(before) && isMethodTable(after)) return compareObjects(place, before, after)
    const [one, other] = [splitInstance(before), splitInstance(after)]
    if (one !== undefined && other !== undefined) {
      compare(place, one[0], other[0])
      return compareAll({ ...place, isArgument: true }, one.slice(1), other.slice(1))
    }
    const [operands, successors] = [splitOperator(before), splitOperator(after)]
    if (operands !== undefined && successors !== undefined) return compareAll(place, operands, successors)
    if (before.isUnionType() && after.isUnionType())
      return compareUnions(place, before.getTypes(), after.getTypes())
    const isForeign = (type: Type) =>
      (type.isClassOrInterface() || type.isTupleType()) && !isOurs(type.getSymbol())
    if (before.isObjectType() && !isForeign(before) && !isForeign(after))
      return compareObjects(place, before, after)
    if (before.flags & TypeFlags.UniqueESSymbol) return
    if (show(before) !== show(after) && !isRenamedParameter(before, after)) reportType(place, before, after)
    else if (before.isTypeParameter()) {
      if (isConst(before) && !isConst(after)) report(place, "is no longer const", before.getSymbol())
      compareAll(place, boundsOf(before), boundsOf(after))
    }
  }

  /** The order of a union's members means nothing, so they are matched by their tags or their texts first. */
  const compareUnions = (place: Place, before: ReadonlyArray<Type>, after: ReadonlyArray<Type>) => {
    const labelOf = (type: Type) => show(typeOf(checker.getPropertyOfType(type, "_tag")) ?? type)
    const added = after.filter((type) => !before.includes(type))
    const labels = new Map(added.map((type) => [type, labelOf(type)]))
    const removed: Array<Type> = []
    for (const type of before.filter((each) => !after.includes(each))) {
      const label = labelOf(type)
      const at = added.findIndex((each) => labels.get(each) === label)
      if (at === -1) removed.push(type)
      else compare(place, type, added.splice(at, 1)[0])
    }
    if (removed.length === added.length) return compareAll(place, removed, added)
    for (const type of removed) report(place, `can no longer be ${labelOf(type)}`)
    for (const type of added) report(place, `can now also be ${labelOf(type)}`)
  }

  const compareObjects = (place: Place, before: Type, after: Type) => {
    const membersOf = (type: Type) =>
      byName(checker.getPropertiesOfType(type).filter((each) => !isHidden(each, checker)))
    const [members, successors] = [membersOf(before), membersOf(after)]
    for (const [name, member] of members) {
      const [here, successor] = [within(place, `.${name}`), successors.get(name)]
      if (member === successor) continue
      if (successor === undefined) report(here, "was removed", member)
      else if (isOptional(member) !== isOptional(successor))
        report(here, `is now ${isOptional(successor) ? "optional" : "required"}`, member)
      // Methods that are inherited from Effect, such as a service's `of`, would make every type an input.
      else if (isOurs(member) || member.declarations.length === 0 || !isCallable(typeOf(member)!))
        compare(here, typeOf(member), typeOf(successor))
    }
    // The place of a type argument doesn't say how the generic type uses it, so options are known by name.
    const isOptions = (after.getAliasSymbol() ?? after.getSymbol())?.name.endsWith("Options") === true
    for (const [name, member] of successors)
      if (!members.has(name) && !isOptional(member) && (isOptions || isSuppliedByUsers(member, place)))
        report(within(place, `.${name}`), "is new and required", member)

    const indexesOf = (type: Type) =>
      checker.getIndexInfosOfType(type).flatMap((each) => [each.keyType, each.valueType])
    compareAll(within(place, "[]"), indexesOf(before), indexesOf(after))
    for (const kind of [SignatureKind.Call, SignatureKind.Construct]) {
      const overloads = checker.getSignaturesOfType(after, kind)
      for (const [at, signature] of checker.getSignaturesOfType(before, kind).entries())
        compareSignatures(place, signature, overloads[at])
    }
  }

  const compareSignatures = (place: Place, before: Signature, after: Signature | undefined) => {
    if (after === undefined) return report(place, "has lost a signature")
    const [parameters, successors] = [before.getParameters(), after.getParameters()]
    const placeOf = ({ name }: Symbol): Place => ({ path: `${place.path}(${name})`, isInput: !place.isInput })
    for (const parameter of parameters.slice(successors.length))
      report(placeOf(parameter), "was removed", parameter)
    for (const [at, successor] of successors.entries()) {
      const parameter = parameters[at]
      const wasRequired = parameter !== undefined && isRequiredParameter(parameter)
      // A user's callback may ignore a new parameter.
      if (!wasRequired && isRequiredParameter(successor) && !place.isInput)
        report(placeOf(successor), "is now required", successor)
      else if (parameter !== undefined && isRest(parameter) !== isRest(successor))
        report(
          placeOf(successor),
          `is ${isRest(successor) ? "now" : "no longer"} a rest parameter`,
          successor
        )
      else if (parameter !== undefined) compare(placeOf(parameter), typeOf(parameter), typeOf(successor))
    }
    const resultOf = (signature: Signature) => [
      checker.getReturnTypeOfSignature(signature),
      checker.getTypePredicateOfSignature(signature)?.type
    ]
    compareAll(within(place, "<>"), before.getTypeParameters(), after.getTypeParameters())
    compareAll(within(place, "()"), resultOf(before), resultOf(after))
  }

  const resolve = (symbol: Symbol) =>
    symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
  const publicModules = new Set(modulesBefore.values())

  const compareTypeParameters = (place: Place, before: Symbol, after: Symbol) => {
    const [parameters, successors] = [typeParametersOf(before), typeParametersOf(after)]
    const [names, newNames] = [namesOf(parameters), namesOf(successors)]
    for (const [at, name] of names.entries())
      if (newNames[at] !== name && !isRenamedAt(at, names, newNames))
        report(within(place, `<${name}>`), "was moved or removed")
    for (const { defaultType, name } of successors.slice(parameters.length))
      if (defaultType === undefined) report(within(place, `<${name.text}>`), "is new and required")
  }

  /** The type of a module has its values, and this adds its types. */
  const compareExports = (place: Place, before: Symbol, after: Symbol) => {
    const successors = byName(checker.getExportsOfModule(after))
    for (const [name, exported] of byName(checker.getExportsOfModule(before))) {
      const [here, successor] = [within(place, `.${name}`), successors.get(name)]
      if (successor === undefined) {
        report(here, "was removed", exported)
        continue
      }
      const [one, other] = [resolve(exported), resolve(successor)]
      if (one.flags & SymbolFlags.Module && !publicModules.has(one)) compareExports(here, one, other)
      if (one.flags & SymbolFlags.Type) {
        compareTypeParameters(here, one, other)
        compare(here, checker.getDeclaredTypeOfSymbol(one), checker.getDeclaredTypeOfSymbol(other))
      }
    }
  }

  for (const [path, module] of modulesBefore) {
    const [place, successor] = [{ path, isInput: false }, modulesAfter.get(path)]
    if (successor === undefined) report(place, "was removed")
    else {
      compare(place, typeOf(module), typeOf(successor))
      compareExports(place, module, successor)
    }
  }
  for (const step of pending) step()
  return [...new Set(changes.values())].toSorted()
}
