/**
 * Finds the changes between the public types of two releases that can break a user's code. Declarations.ts
 * loads the releases, and `type-changes.process.test.ts` has an example of each kind of change.
 *
 * `find` walks the types of both releases in step, beginning at each public module, and reports where they
 * differ. An addition is reported only if it demands something of users, such as a required option or a new
 * case of a union that they receive. Throughout, `before` is from the old release, and `after` is its
 * counterpart in the new one.
 *
 * We cannot simply ask the compiler whether one type is assignable to the other. It would accept the removal
 * of an optional member, and refuse two identical copies of a class with a private member.
 */
import type {
  InterfaceDeclaration,
  MappedTypeNode,
  ParameterDeclaration,
  PropertyDeclaration,
  TypeNode,
  TypeParameterDeclaration
} from "typescript/ast"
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
} from "typescript/sync"

/** Where in the API the walk has found a type. */
interface Location {
  /**
   * The way from the module to the type, with which a report begins. `.a` is a member or an export, `(a)` a
   * parameter, `()` a result, `[]` an index signature, and `<>` or `<T>` a type parameter.
   */
  readonly path: string
  /** Whether users supply the values of the type, as for a function's argument, instead of receiving them. */
  readonly isInput: boolean
  /** The type is not the one at `path`, but one of its type arguments. */
  readonly isTypeArgument?: boolean
  /** The path leads through a type argument. */
  readonly isInTypeArgument?: boolean
  /** The path leads through a member of a port (see `isPortMember`). */
  readonly isInPort: boolean
}

/** Types that are compared by position. `undefined` stands for an absent part, such as a constraint. */
type Types = ReadonlyArray<Type | undefined>

/** A type that expands forever, such as `Omit<A<T[]>, "a">` within `A<T>`, makes ever longer paths. */
const maxPathLength = 500

const within = (
  { isInPort, isInput, isInTypeArgument = false, path }: Location,
  suffix: string
): Location => ({
  path: path + suffix,
  isInput,
  isInPort,
  isInTypeArgument
})

/**
 * Whether a union may gain cases here, which is so if users only supply its values. They also receive the
 * arguments of a port that they implement, and may receive a type argument, as in `Listener<Event>`.
 */
const mayWiden = ({ isInPort, isInput, isInTypeArgument }: Location): boolean =>
  isInput && !isInPort && !isInTypeArgument

const isDeclaredIn = (symbol: Symbol | undefined, filePattern: RegExp): boolean =>
  symbol?.declarations.some(({ path }) => filePattern.test(path)) === true

/** Whether one of our packages declares the symbol, and not Effect or the standard library, for example. */
const isOurs = (symbol: Symbol | undefined) => isDeclaredIn(symbol, /\/@effect-raft\//)

/** Whether this is a tuple, or someone else's class or interface. We compare those only by their text. */
const isForeign = (type: Type) =>
  (type.isClassOrInterface() || type.isTupleType()) && !isOurs(type.getSymbol())

/** The _ports_ are the interfaces that users implement and pass as layers, such as storage and transport. */
const isPortMember = (member: Symbol): boolean =>
  isDeclaredIn(member, /\/(ports\/\w+|stores\/Service)\.d\.ts$/i)

/** Whether users must supply this member. Usually its location says so, but there are two exceptions. */
const isSuppliedByUsers = (member: Symbol, { isInput }: Location): boolean => {
  if (isPortMember(member)) return true
  // Users receive a handler's `meta`, although it is a type argument of an input.
  if (isDeclaredIn(member, /\/ApplyMeta\.d\.ts$/i)) return false
  return isInput
}

const isOptional = ({ flags }: Symbol) => (flags & SymbolFlags.Optional) !== 0

const isMapped = (type: Type) => type.isObjectType() && (type.objectFlags & ObjectFlags.Mapped) !== 0

const declarationOf = (symbol: Symbol | undefined) => symbol?.declarations[0]?.resolve()

/**
 * The names of members that are not for users: `internals`, private fields, and names that begin with a
 * tilde. Effect's `~effect…` do count, because they carry the types that the compiler infers in users' code.
 */
const hiddenName = /^(internals$|~(?!effect)|#|__#)/

/** Whether a member is no part of the public API, so that it may change freely. */
const isHidden = (member: Symbol, checker: Checker): boolean => {
  if (hiddenName.test(member.name)) return true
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

const isRestParameter = (parameter: Symbol): boolean =>
  (declarationOf(parameter) as ParameterDeclaration | undefined)?.dotDotDotToken !== undefined

/** Whether a type parameter is declared as `<const T>`. */
const isConst = (typeParameter: Type): boolean => {
  const { modifierFlags } = declarationOf(typeParameter.getSymbol()) as TypeParameterDeclaration
  return (modifierFlags & ModifierFlags.Const) !== 0
}

const hasDefault = (typeParameter: Type): boolean =>
  (declarationOf(typeParameter.getSymbol()) as TypeParameterDeclaration).defaultType !== undefined

/** The type parameters of an exported type, from the first of its declarations that has any. */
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

/** The names of all type parameters in the list that declares this one. */
const namesInListOf = (typeParameter: Type) => {
  const owner = declarationOf(typeParameter.getSymbol())?.parent as InterfaceDeclaration | undefined
  return namesOf(owner?.typeParameters ?? [])
}

/** Whether both types are type parameters, and `after` is `before` under a new name. */
const isRenamedTypeParameter = (before: Type, after: Type): boolean => {
  if (!before.isTypeParameter() || !after.isTypeParameter()) return false
  const namesBefore = namesInListOf(before)
  const namesAfter = namesInListOf(after)
  const at = namesBefore.indexOf(before.getSymbol()!.name)
  return at !== -1 && namesAfter[at] === after.getSymbol()!.name && isRenamedAt(at, namesBefore, namesAfter)
}

/**
 * Indexes members or exports by name. If a member's key is a JavaScript symbol, the compiler ends its name
 * with a number. That number differs between the releases, so it is dropped.
 */
const byName = (symbols: ReadonlyArray<Symbol>) =>
  new Map(symbols.map((symbol) => [symbol.name.replace(/@\d+$/, ""), symbol]))

/**
 * Returns a sorted list with one line for each breaking change, such as "kv/Kv.layer was removed". The maps
 * have the symbol of each public module, under the name with which its lines begin. Throws if a type expands
 * forever.
 */
export const find = (
  checker: Checker,
  modulesBefore: ReadonlyMap<string, Symbol>,
  modulesAfter: ReadonlyMap<string, Symbol>
): ReadonlyArray<string> => {
  /** The lines to return, each under a key that identifies the change (see `report`). */
  const changes = new Map<string, string>()
  /** The pairs of types that have been queued. Without it, a recursive type would be walked forever. */
  const seenPairs = new Set<string>()
  /**
   * The queue of comparisons. It makes the walk breadth-first, so a change is reported by its shortest path.
   */
  const pending: Array<() => void> = []
  /**
   * The state types of the state machines that the walk has met. A state machine's `~types` are not public,
   * but its `Node` has the state as a type argument too, so we skip these types wherever they are one.
   */
  const machineStates = new Set<Type>()
  const undefinedType = checker.getUndefinedType()
  const publicModules = new Set(modulesBefore.values())

  // Reporting

  /**
   * Records a change. `subject` is the member, parameter or export that has changed. If it is given, the
   * change is reported only once, however many paths lead to its declaration.
   */
  const report = ({ isTypeArgument, path }: Location, text: string, subject?: Symbol) => {
    const declaration = subject?.declarations[0]
    const origin = declaration === undefined ? path : `${declaration.path} ${declaration.index}`
    const key = `${origin} ${text}`
    if (!changes.has(key))
      changes.set(key, `${path} ${isTypeArgument ? "has a type argument that " : ""}${text}`)
  }
  const show = (type: Type | undefined) => (type === undefined ? "nothing" : checker.typeToString(type))
  const reportChangedType = (location: Location, before: Type | undefined, after: Type | undefined) =>
    report(location, `has changed from ${show(before)} to ${show(after)}`)

  // Taking a type apart

  const typeOf = (symbol: Symbol | undefined) => symbol && checker.getTypeOfSymbol(symbol)
  const typeAt = (node: TypeNode | undefined) => node && checker.getTypeFromTypeNode(node)
  const isCallable = (type: Type) => checker.getSignaturesOfType(type, SignatureKind.Call).length > 0
  const hasMembers = (type: Type) => checker.getPropertiesOfType(type).length > 0
  const publicMembersOf = (type: Type) =>
    byName(checker.getPropertiesOfType(type).filter((member) => !isHidden(member, checker)))

  const memberTypeOf = (type: Type | undefined, name: string) =>
    type && typeOf(checker.getPropertyOfType(type, name))

  /** Follows a re-export to the symbol that it names. */
  const resolveAlias = (symbol: Symbol) =>
    symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

  /**
   * Splits an instance of a generic type, such as `Set<string>`, into the generic type followed by its type
   * arguments. We compare those, because expanding the instance might never end. Returns `undefined` for any
   * other type.
   */
  const splitInstance = (type: Type): Types | undefined => {
    if (type.isTypeReference() && type.getTarget() !== type) {
      const target = type.getTarget()
      return [target, ...checker.getTypeArguments(type)]
    }
    const alias = type.getAliasSymbol()
    if (alias === undefined) return undefined
    // An `Omit` or a `Pick` is not split. Only its resulting members count, and not the rest of its argument.
    if (!isOurs(alias) && type.isObjectType() && hasMembers(type)) return undefined
    const declared = checker.getDeclaredTypeOfSymbol(alias)
    return declared === type ? undefined : [declared, ...type.getAliasTypeArguments()]
  }

  /**
   * Returns the operands of an intersection, or of a type that the compiler cannot evaluate because it
   * depends on a type parameter, such as `T[K]`. Returns `undefined` for any other type.
   */
  const splitOperator = (type: Type): Types | undefined => {
    if (type.isConditionalType())
      return [type.getCheckType(), type.getExtendsType(), type.getTrueType(), type.getFalseType()]
    if (type.isIndexedAccessType()) return [type.getObjectType(), type.getIndexType()]
    if (type.isIndexType()) return [type.getTarget()]
    if (type.isSubstitutionType()) return [type.getBaseType()]
    if (type.isIntersectionType()) return type.getTypes()
    if (!isMapped(type) || !isOurs(type.getSymbol()) || hasMembers(type)) return undefined
    // This is one of our mapped types, and it has no members to compare. So take the three parts of its
    // declaration, `{ [K in Constraint as Name]: Value }`.
    const node = declarationOf(type.getSymbol()) as MappedTypeNode
    return [node.typeParameter.constraint, node.nameType, node.type].map(typeAt)
  }

  const constraintAndDefaultOf = (typeParameter: Type): Types => {
    const node = declarationOf(typeParameter.getSymbol()) as TypeParameterDeclaration | undefined
    return [node?.constraint, node?.defaultType].map(typeAt)
  }

  const indexSignatureTypesOf = (type: Type): Types =>
    checker.getIndexInfosOfType(type).flatMap((index) => [index.keyType, index.valueType])

  /** The return type, and the `T` of a type guard's `value is T`. */
  const resultTypesOf = (signature: Signature): Types => [
    checker.getReturnTypeOfSignature(signature),
    checker.getTypePredicateOfSignature(signature)?.type
  ]

  /**
   * Whether the keys of a mapped type are known. One without members either maps over `{}`, and so is known
   * to have no keys, or it maps over a type parameter, and could have any.
   */
  const hasKnownKeys = (mapped: Type) => {
    if (hasMembers(mapped)) return true
    const typeArguments = mapped.getAliasTypeArguments()
    return show(typeArguments[0]) === "{}" && !typeArguments.some((argument) => argument.isTypeParameter())
  }

  /**
   * Whether this looks like the methods of a state machine: an intersection of mapped types whose members are
   * all functions. A new version of the state machine moves its methods to another operand, which users don't
   * notice. So such types are compared member by member, and not operand by operand.
   */
  const isMethodTable = (type: Type) =>
    type.isIntersectionType() &&
    type.getTypes().every((operand) => isMapped(operand) && hasKnownKeys(operand)) &&
    checker.getPropertiesOfType(type).every((member) => isCallable(typeOf(member)!))

  /**
   * Whether this is a method that someone else has declared, such as the `of` that a service gets from
   * Effect.
   */
  const isForeignMethod = (member: Symbol) =>
    !isOurs(member) && member.declarations.length > 0 && isCallable(typeOf(member)!)

  /** Whether all that `operand` contributes to an intersection is optional members which `before` lacks. */
  const addsOnlyOptionalMembers = (operand: Type, before: Type) =>
    operand.isObjectType() &&
    hasMembers(operand) &&
    checker
      .getPropertiesOfType(operand)
      .every((member) => isOptional(member) && checker.getPropertyOfType(before, member.name) === undefined)

  // Comparing

  /**
   * Compares two types. It reports an obvious difference at once, and otherwise queues `compareStructures`.
   */
  const compare = (location: Location, before: Type | undefined, after: Type | undefined): void => {
    if (before === after) return
    if (before === undefined || after === undefined) return reportChangedType(location, before, after)
    if (location.isTypeArgument && machineStates.has(before)) return
    if (mayWiden(location) && !before.isUnionType() && after.isUnionType())
      return compareUnions(location, [before], after.getTypes())
    if (after.isIntersectionType()) {
      // A new operand with only optional members breaks nobody, but would shift the positions of the others.
      const operandsBefore = before.isIntersectionType() ? before.getTypes() : [before]
      const operandsAfter = after.getTypes().filter((operand) => !addsOnlyOptionalMembers(operand, before))
      if (operandsAfter.length < after.getTypes().length && operandsAfter.length === operandsBefore.length)
        return compareByPosition(location, operandsBefore, operandsAfter)
    }
    // Types such as `string` are shared by the whole API. They are reported before `seenPairs` is consulted,
    // because accepting their change at one location must not hide the same change at another.
    if (before.flags !== after.flags || before.isLiteralType())
      return reportChangedType(location, before, after)
    // The `undefined` of `a?: 1` is another type than that of `a?: 1 | undefined`, but has the same text.
    if (before === undefinedType && location.isInput) return report(location, "can no longer be undefined")
    if (location.path.length > maxPathLength) throw new Error(`This type never ends: ${location.path}`)

    const pair = `${before.id} ${after.id} ${location.isInput} ${location.isInPort} ${mayWiden(location)}`
    if (seenPairs.has(pair)) {
      // A union without a name, such as `string | undefined`, is shared too, so it is compared again.
      const isUnnamedUnion = before.isUnionType() && before.getAliasSymbol() === undefined
      if (!isUnnamedUnion) return
    }
    seenPairs.add(pair)
    pending.push(() => compareStructures(location, before, after))
  }

  const compareByPosition = (location: Location, before: Types, after: Types) => {
    for (let at = 0; at < Math.max(before.length, after.length); at++)
      compare(location, before[at], after[at])
  }

  /** Compares the parts of two types that have the same flags, in the first way that fits both. */
  const compareStructures = (location: Location, before: Type, after: Type): void => {
    if (isMethodTable(before) && isMethodTable(after)) return compareObjects(location, before, after)

    const instanceBefore = splitInstance(before)
    const instanceAfter = splitInstance(after)
    if (instanceBefore !== undefined && instanceAfter !== undefined) {
      const [genericBefore, ...argumentsBefore] = instanceBefore
      const [genericAfter, ...argumentsAfter] = instanceAfter
      compare(location, genericBefore, genericAfter)
      return compareByPosition(
        { ...location, isTypeArgument: true, isInTypeArgument: true },
        argumentsBefore,
        argumentsAfter
      )
    }

    const operandsBefore = splitOperator(before)
    const operandsAfter = splitOperator(after)
    if (operandsBefore !== undefined && operandsAfter !== undefined)
      return compareByPosition(location, operandsBefore, operandsAfter)

    if (before.isUnionType() && after.isUnionType())
      return compareUnions(location, before.getTypes(), after.getTypes())
    if (before.isObjectType() && !isForeign(before) && !isForeign(after))
      return compareObjects(location, before, after)
    // Each release declares its own unique symbols, and they have no parts to compare.
    if (before.flags & TypeFlags.UniqueESSymbol) return

    // All remaining types are compared by their text.
    if (show(before) !== show(after) && !isRenamedTypeParameter(before, after))
      return reportChangedType(location, before, after)
    if (before.isTypeParameter()) {
      if (isConst(before) && !isConst(after)) report(location, "is no longer const", before.getSymbol())
      compareByPosition(location, constraintAndDefaultOf(before), constraintAndDefaultOf(after))
    }
  }

  /**
   * Compares the cases of two unions. Their order means nothing, so cases are paired by their _label_, which
   * is their `_tag` if they have one, and otherwise their text.
   */
  const compareUnions = (location: Location, before: ReadonlyArray<Type>, after: ReadonlyArray<Type>) => {
    const labelOf = (type: Type) => show(memberTypeOf(type, "_tag") ?? type)
    // After the loop, these two have the cases that have found no partner.
    const added = after.filter((type) => !before.includes(type))
    const removed: Array<Type> = []
    const labelsAfter = new Map(added.map((type) => [type, labelOf(type)]))
    for (const type of before) {
      if (after.includes(type)) continue
      const label = labelOf(type)
      const at = added.findIndex((candidate) => labelsAfter.get(candidate) === label)
      if (at === -1) {
        removed.push(type)
      } else {
        const [partner] = added.splice(at, 1)
        compare(location, type, partner)
      }
    }
    // If equally many are left on both sides, assume that these cases have changed, and pair them in order.
    if (removed.length === added.length) return compareByPosition(location, removed, added)
    for (const type of removed) report(location, `can no longer be ${labelOf(type)}`)
    if (mayWiden(location)) return
    for (const type of added) report(location, `can now also be ${labelOf(type)}`)
  }

  /** Compares the members, index signatures and overloads of two object types, which includes functions. */
  const compareObjects = (location: Location, before: Type, after: Type) => {
    // A state such as `number` is shared with the rest of the API, so it must not be skipped.
    const state = memberTypeOf(memberTypeOf(before, "~types"), "state")
    if (state !== undefined && isOurs(state.getSymbol())) machineStates.add(state)

    const membersBefore = publicMembersOf(before)
    const membersAfter = publicMembersOf(after)

    // The members that the old release has.
    for (const [name, memberBefore] of membersBefore) {
      const isInPort = location.isInPort || isPortMember(memberBefore)
      const memberLocation = { ...within(location, `.${name}`), isInPort }
      const memberAfter = membersAfter.get(name)
      if (memberBefore === memberAfter) continue
      if (memberAfter === undefined) {
        report(memberLocation, "was removed", memberBefore)
      } else if (isOptional(memberBefore) !== isOptional(memberAfter)) {
        report(memberLocation, `is now ${isOptional(memberAfter) ? "optional" : "required"}`, memberBefore)
      } else if (!isForeignMethod(memberBefore)) {
        // Foreign methods are skipped because a service's `of` takes the whole service as its argument, which
        // would make every type an input.
        compare(memberLocation, typeOf(memberBefore), typeOf(memberAfter))
      }
    }

    // The new members. The location of a type argument doesn't say whether the generic type uses it as an
    // input, so a type whose name ends in "Options" always counts as one.
    const isOptions = (after.getAliasSymbol() ?? after.getSymbol())?.name.endsWith("Options") === true
    for (const [name, member] of membersAfter) {
      if (membersBefore.has(name) || isOptional(member)) continue
      if (isOptions || isSuppliedByUsers(member, location))
        report(within(location, `.${name}`), "is new and required", member)
    }

    compareByPosition(within(location, "[]"), indexSignatureTypesOf(before), indexSignatureTypesOf(after))

    // Overloads are paired by position, so a new one is harmless if it comes last.
    for (const kind of [SignatureKind.Call, SignatureKind.Construct]) {
      const overloadsAfter = checker.getSignaturesOfType(after, kind)
      for (const [at, overloadBefore] of checker.getSignaturesOfType(before, kind).entries())
        compareSignatures(location, overloadBefore, overloadsAfter[at])
    }
  }

  const compareSignatures = (location: Location, before: Signature, after: Signature | undefined) => {
    if (after === undefined) return report(location, "has lost a signature")
    const parametersBefore = before.getParameters()
    const parametersAfter = after.getParameters()
    // A parameter reverses the direction: users supply the arguments of our functions, but they receive those
    // of their own callbacks.
    const locationOf = ({ name }: Symbol): Location => ({
      ...within(location, `(${name})`),
      isInput: !location.isInput
    })
    const isUsersCallback = location.isInput

    for (const removed of parametersBefore.slice(parametersAfter.length))
      report(locationOf(removed), "was removed", removed)
    for (const [at, parameterAfter] of parametersAfter.entries()) {
      const parameterBefore = parametersBefore[at]
      const wasRequired = parameterBefore !== undefined && isRequiredParameter(parameterBefore)
      // A user's callback may ignore a new parameter.
      if (!wasRequired && isRequiredParameter(parameterAfter) && !isUsersCallback) {
        report(locationOf(parameterAfter), "is now required", parameterAfter)
        continue
      }
      if (parameterBefore === undefined) continue
      const isRest = isRestParameter(parameterAfter)
      if (isRest === isRestParameter(parameterBefore))
        compare(locationOf(parameterBefore), typeOf(parameterBefore), typeOf(parameterAfter))
      else
        report(
          locationOf(parameterAfter),
          `is ${isRest ? "now" : "no longer"} a rest parameter`,
          parameterAfter
        )
    }
    // Users may leave out a new type parameter that has a default.
    const typeParametersBefore = before.getTypeParameters()
    const typeParametersAfter = after
      .getTypeParameters()
      .filter((parameter, at) => at < typeParametersBefore.length || !hasDefault(parameter))
    compareByPosition(within(location, "<>"), typeParametersBefore, typeParametersAfter)
    compareByPosition(within(location, "()"), resultTypesOf(before), resultTypesOf(after))
  }

  /** Checks that users can still write the same type arguments after the name of an exported type. */
  const compareTypeParameters = (location: Location, before: Symbol, after: Symbol) => {
    const parametersBefore = typeParametersOf(before)
    const parametersAfter = typeParametersOf(after)
    const namesBefore = namesOf(parametersBefore)
    const namesAfter = namesOf(parametersAfter)
    for (const [at, name] of namesBefore.entries())
      if (namesAfter[at] !== name && !isRenamedAt(at, namesBefore, namesAfter))
        report(within(location, `<${name}>`), "was moved or removed")
    for (const { defaultType, name } of parametersAfter.slice(parametersBefore.length))
      if (defaultType === undefined) report(within(location, `<${name.text}>`), "is new and required")
  }

  /** Compares the types that a module or a namespace exports, and reports its removed exports. */
  const compareExportedTypes = (location: Location, before: Symbol, after: Symbol) => {
    const exportsAfter = byName(checker.getExportsOfModule(after))
    for (const [name, exportBefore] of byName(checker.getExportsOfModule(before))) {
      const exportLocation = within(location, `.${name}`)
      const exportAfter = exportsAfter.get(name)
      if (exportAfter === undefined) {
        report(exportLocation, "was removed", exportBefore)
        continue
      }
      const symbolBefore = resolveAlias(exportBefore)
      const symbolAfter = resolveAlias(exportAfter)
      // A public module that is re-exported here is compared under its own name instead.
      if (symbolBefore.flags & SymbolFlags.Module && !publicModules.has(symbolBefore))
        compareExportedTypes(exportLocation, symbolBefore, symbolAfter)
      if (symbolBefore.flags & SymbolFlags.Type) {
        compareTypeParameters(exportLocation, symbolBefore, symbolAfter)
        compare(
          exportLocation,
          checker.getDeclaredTypeOfSymbol(symbolBefore),
          checker.getDeclaredTypeOfSymbol(symbolAfter)
        )
      }
    }
  }

  // The walk

  for (const [path, moduleBefore] of modulesBefore) {
    const location = { path, isInput: false, isInPort: false }
    const moduleAfter = modulesAfter.get(path)
    if (moduleAfter === undefined) {
      report(location, "was removed")
      continue
    }
    // The type of a module has only its exported values as members, so its exported types need a second step.
    compare(location, typeOf(moduleBefore), typeOf(moduleAfter))
    compareExportedTypes(location, moduleBefore, moduleAfter)
  }
  // A comparison may append further ones to `pending`, and this loop runs those too.
  for (const comparison of pending) comparison()
  return [...new Set(changes.values())].toSorted()
}
