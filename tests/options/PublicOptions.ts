/**
 * Asks the TypeScript compiler which public functions take options, so that `unknown-names.process.test.ts`
 * cannot miss a new one. A parameter counts as options if its type is an object with fields that we have
 * declared, and either one of those is optional or the parameter is named `options`.
 */
import { SignatureKind, type Symbol, SymbolFlags, type Type } from "typescript/sync"
import { withPublicExports } from "../../tools/check/publicExports.ts"

/**
 * The names of fields that users don't see: those with a `~`, symbols (`__@` to the compiler), and
 * `internals`.
 */
const hiddenName = /^(~|__@|internals$)/

/** Whether a field is visible to users, and is declared by us rather than by a dependency. */
const isOurs = ({ declarations, name }: Symbol): boolean =>
  !hiddenName.test(name) && declarations.some(({ path }) => !path.includes("/node_modules/"))

/** Objects within options are followed this far: `http` is found, but an object within `http` is not. */
const maxOptionDepth = 1

/**
 * How far below an export functions are searched. An exported value has depth 0, an exported type or the
 * interface of a service has depth 1, and each field adds one. So `Kv.leases.grant` is just within reach.
 */
const maxFieldDepth = 3

/**
 * Maps the name of each function, such as "node/NodeRaft.layer", to the _levels_ of its options. A level is
 * the path of an object: "" for the options themselves, and "http" or "config" for an object in them.
 */
export const findPublicOptions = (): Map<string, ReadonlyArray<string>> =>
  withPublicExports((publicExports, checker) => {
    const typeOf = (symbol: Symbol) => checker.getTypeOfSymbol(symbol)
    const signaturesOf = (type: Type) => checker.getSignaturesOfType(type, SignatureKind.Call)

    /** The object types, including functions, that a value of this type can have. */
    const objectTypesOf = (type: Type): ReadonlyArray<Type> => {
      // The compiler represents `NoInfer<Options>` as a substitution type.
      if (type.isSubstitutionType()) return objectTypesOf(type.getBaseType())
      // A function from `Effect.fn` has one rest parameter, whose type is a tuple of its arguments.
      if (type.isTypeReference() && checker.isTupleType(type.getTarget()))
        return checker.getTypeArguments(type).flatMap(objectTypesOf)
      const bound = type.isTypeParameter() ? (checker.getBaseConstraintOfType(type) ?? type) : type
      if (bound.isUnionType()) return bound.getTypes().flatMap(objectTypesOf)
      return bound.isObjectType() || bound.isIntersectionType() ? [bound] : []
    }

    const cachedFields = new Map<Type, ReadonlyArray<Symbol>>()
    const ourFieldsOf = (type: Type) => {
      if (!cachedFields.has(type)) cachedFields.set(type, checker.getPropertiesOfType(type).filter(isOurs))
      return cachedFields.get(type)!
    }

    /** The levels at and below `path`, where the options have a value of this type. */
    const findLevels = (type: Type, path: ReadonlyArray<string>): ReadonlyArray<string> => {
      const fields = objectTypesOf(type).flatMap(ourFieldsOf)
      if (fields.length === 0 || path.length > maxOptionDepth) return []
      const nested = fields.flatMap((field) => findLevels(typeOf(field), [...path, field.name]))
      return [path.join("."), ...nested]
    }

    const isOptions = (parameter: Symbol) =>
      parameter.name === "options" ||
      objectTypesOf(typeOf(parameter))
        .flatMap(ourFieldsOf)
        .some(({ flags }) => flags & SymbolFlags.Optional)

    const levelsByFunction = new Map<string, ReadonlyArray<string>>()
    /**
     * The declarations of the visited fields, so that a method that several interfaces inherit counts once.
     */
    const visitedDeclarations = new Set<string>()

    /** Records `name` if it is a function that takes options, and then searches its fields for more. */
    const visit = (name: string, type: Type, depth: number): void => {
      for (const objectType of objectTypesOf(type)) {
        const levels = signaturesOf(objectType)
          .flatMap((signature) => signature.getParameters().filter(isOptions))
          .flatMap((parameter) => findLevels(typeOf(parameter), []))
        if (levels.length > 0) levelsByFunction.set(name, [...new Set(levels)])

        // The class of an Effect service has the type of its methods in the property `Service`.
        const service = checker.getPropertyOfType(objectType, "Service")
        if (service !== undefined && depth === 0) visit(name, typeOf(service), 1)

        if (depth >= maxFieldDepth) continue
        for (const field of ourFieldsOf(objectType)) {
          const declaration = field.declarations[0]!
          const id = `${declaration.path} ${declaration.index}`
          if (visitedDeclarations.has(id)) continue
          visitedDeclarations.add(id)
          visit(`${name}.${field.name}`, typeOf(field), depth + 1)
        }
      }
    }

    for (const { exported, module } of publicExports) {
      const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
      const name = `${module}.${exported.name}`
      // One name can be both a value and a type, as that of a class is.
      if (symbol.flags & SymbolFlags.Value) visit(name, typeOf(symbol), 0)
      if (symbol.flags & SymbolFlags.Type) visit(name, checker.getDeclaredTypeOfSymbol(symbol), 1)
    }
    return levelsByFunction
  })
