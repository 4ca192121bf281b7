/**
 * Asks the compiler which public functions take options, so that a new one cannot be forgotten. Options are
 * an object type of ours that has an optional field, or that is the type of a parameter named `options`.
 */
import { SignatureKind, type Symbol, SymbolFlags, type Type } from "typescript/unstable/sync"
import { withPublicExports } from "../../tools/check/publicExports.ts"

const isOurs = ({ declarations, name }: Symbol): boolean =>
  !/^(~|__@|internals$)/.test(name) && declarations.some((each) => !each.path.includes("/node_modules/"))

/**
 * Each function, such as "node/NodeRaft.layer", with the paths of the objects in its options: "", "http",
 * "config" and so on.
 */
export const findPublicOptions = (): Map<string, ReadonlyArray<string>> =>
  withPublicExports((all, checker) => {
    const typeOf = (symbol: Symbol) => checker.getTypeOfSymbol(symbol)!
    const signaturesOf = (type: Type) => checker.getSignaturesOfType(type, SignatureKind.Call)
    const membersOf = (type: Type): ReadonlyArray<Type> => {
      // `NoInfer<Options>`, and the arguments of `Effect.fn`.
      if (type.isSubstitutionType()) return membersOf(type.getBaseType())
      if (type.isTypeReference() && checker.isTupleType(type.getTarget()))
        return checker.getTypeArguments(type).flatMap(membersOf)
      const bound = type.isTypeParameter() ? (checker.getBaseConstraintOfType(type) ?? type) : type
      if (bound.isUnionType()) return bound.getTypes().flatMap(membersOf)
      return bound.isObjectType() || bound.isIntersectionType() ? [bound] : []
    }
    const fields = new Map<Type, ReadonlyArray<Symbol>>()
    const fieldsOf = (type: Type) => {
      if (!fields.has(type)) fields.set(type, checker.getPropertiesOfType(type).filter(isOurs))
      return fields.get(type)!
    }

    const findLevels = (type: Type, keys: ReadonlyArray<string>): ReadonlyArray<string> => {
      const own = membersOf(type).flatMap(fieldsOf)
      if (own.length === 0 || keys.length > 1) return []
      return [keys.join("."), ...own.flatMap((field) => findLevels(typeOf(field), [...keys, field.name]))]
    }
    const isOptions = (parameter: Symbol) =>
      parameter.name === "options" ||
      membersOf(typeOf(parameter))
        .flatMap(fieldsOf)
        .some(({ flags }) => flags & SymbolFlags.Optional)

    const found = new Map<string, ReadonlyArray<string>>()
    /** A method that several interfaces inherit counts once. */
    const seen = new Set<string>()
    const visit = (name: string, type: Type, depth: number): void => {
      for (const member of membersOf(type)) {
        const levels = signaturesOf(member)
          .flatMap((signature) => signature.getParameters().filter(isOptions))
          .flatMap((parameter) => findLevels(typeOf(parameter), []))
        if (levels.length > 0) found.set(name, [...new Set(levels)])
        const service = checker.getPropertyOfType(member, "Service")
        if (service !== undefined && depth === 0) visit(name, typeOf(service), 1)
        for (const field of depth < 3 ? fieldsOf(member) : []) {
          const id = `${field.declarations[0]!.path} ${field.declarations[0]!.index}`
          if (seen.has(id)) continue
          seen.add(id)
          visit(`${name}.${field.name}`, typeOf(field), depth + 1)
        }
      }
    }
    for (const { exported, module } of all) {
      const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
      const name = `${module}.${exported.name}`
      if (symbol.flags & SymbolFlags.Value) visit(name, typeOf(symbol), 0)
      if (symbol.flags & SymbolFlags.Type) visit(name, checker.getDeclaredTypeOfSymbol(symbol), 1)
    }
    return found
  })
