/**
 * Finds the changes between the public types of two releases that can break a user's code. Declarations.ts
 * loads the releases, and `type-changes.process.test.ts` has an example of each kind of change.
 *
 * `find` walks the types of both releases in step, and reports where they differ. An addition is reported
 * only if it demands something of users, such as a required option or a new case of a union that they
 * receive. This file begins the walk at the exports of each public module. Walk.ts queues the pairs of types
 * that need a closer look, and Structures.ts compares their parts. Throughout, `before` is from the old
 * release, and `after` is its counterpart in the new one.
 *
 * We cannot simply ask the compiler whether one type is assignable to the other. It would accept the removal
 * of an optional member, and refuse two identical copies of a class with a private member.
 */
import { type Checker, type Symbol, SymbolFlags } from "typescript/sync"
import { atModule, type Location, within } from "./Location.ts"
import { compareStructures } from "./Structures.ts"
import { byName, resolveAlias } from "./Symbols.ts"
import * as TypeParameters from "./TypeParameters.ts"
import { compare, makeWalk, type Walk } from "./Walk.ts"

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
  const walk = makeWalk(checker, new Set(modulesBefore.values()))
  for (const [name, moduleBefore] of modulesBefore) {
    const location = atModule(name)
    const moduleAfter = modulesAfter.get(name)
    if (moduleAfter === undefined) {
      walk.report.add(location, "was removed")
      continue
    }
    // The type of a module has only its exported values as members, so its exported types need a second step.
    compare(walk, location, checker.getTypeOfSymbol(moduleBefore), checker.getTypeOfSymbol(moduleAfter))
    compareExportedTypes(walk, location, moduleBefore, moduleAfter)
  }
  // A comparison may append further pairs to the queue, and this loop reaches those too.
  for (const { after, before, location } of walk.queue) compareStructures(walk, location, before, after)
  return walk.report.sortedLines()
}

/** Compares the types that a module or a namespace exports, and reports its removed exports. */
const compareExportedTypes = (walk: Walk, location: Location, before: Symbol, after: Symbol): void => {
  const { checker, publicModules, report } = walk
  const exportsAfter = byName(checker.getExportsOfModule(after))
  for (const [name, exportBefore] of byName(checker.getExportsOfModule(before))) {
    const exportLocation = within(location, `.${name}`)
    const exportAfter = exportsAfter.get(name)
    if (exportAfter === undefined) {
      report.add(exportLocation, "was removed", exportBefore)
      continue
    }
    const symbolBefore = resolveAlias(checker, exportBefore)
    const symbolAfter = resolveAlias(checker, exportAfter)
    // A public module that is re-exported here is compared under its own name instead.
    if (symbolBefore.flags & SymbolFlags.Module && !publicModules.has(symbolBefore))
      compareExportedTypes(walk, exportLocation, symbolBefore, symbolAfter)
    if (symbolBefore.flags & SymbolFlags.Type) {
      compareTypeParameters(walk, exportLocation, symbolBefore, symbolAfter)
      const typeBefore = checker.getDeclaredTypeOfSymbol(symbolBefore)
      const typeAfter = checker.getDeclaredTypeOfSymbol(symbolAfter)
      compare(walk, exportLocation, typeBefore, typeAfter)
    }
  }
}

/** Checks that users can still write the same type arguments after the name of an exported type. */
const compareTypeParameters = ({ report }: Walk, location: Location, before: Symbol, after: Symbol): void => {
  const parametersBefore = TypeParameters.declaredBy(before)
  const parametersAfter = TypeParameters.declaredBy(after)
  const namesBefore = TypeParameters.namesOf(parametersBefore)
  const namesAfter = TypeParameters.namesOf(parametersAfter)
  for (const [at, name] of namesBefore.entries())
    if (namesAfter[at] !== name && !TypeParameters.isRenamedAt(at, namesBefore, namesAfter))
      report.add(within(location, `<${name}>`), "was moved or removed")
  for (const [at, { defaultType, name }] of parametersAfter.entries()) {
    if (defaultType !== undefined) continue
    const parameterLocation = within(location, `<${name.text}>`)
    const parameterBefore = parametersBefore[at]
    if (parameterBefore === undefined) report.add(parameterLocation, "is new and required")
    else if (parameterBefore.defaultType !== undefined) report.add(parameterLocation, "has lost its default")
  }
}
