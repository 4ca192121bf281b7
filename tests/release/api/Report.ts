/**
 * Collects the breaking changes that the walk of TypeChanges.ts finds, as lines such as "kv/Kv.layer was
 * removed". Accepted.ts quotes these lines, so it must be updated if their wording changes.
 */
import type { Checker, Symbol, Type } from "typescript/sync"
import { isTypeArgument, type Location } from "./Location.ts"
import { textOf } from "./TypeParts.ts"

export class Report {
  readonly #checker: Checker
  /** Each line, under a key that says where the change is and what has changed. */
  readonly #lines = new Map<string, string>()

  constructor(checker: Checker) {
    this.#checker = checker
  }

  /**
   * Records a change. `subject` is the member, parameter or export that has changed. If it is given, and
   * several paths lead to its declaration, only the first of them gets a line.
   */
  add(location: Location, change: string, subject?: Symbol): void {
    const declaration = subject?.declarations[0]
    const origin = declaration === undefined ? location.path : `${declaration.path} ${declaration.index}`
    const key = `${origin} ${change}`
    if (this.#lines.has(key)) return
    const predicate = isTypeArgument(location) ? `has a type argument that ${change}` : change
    this.#lines.set(key, `${location.path} ${predicate}`)
  }

  addChangedType(location: Location, before: Type | undefined, after: Type | undefined): void {
    this.add(location, `has changed from ${textOf(this.#checker, before)} to ${textOf(this.#checker, after)}`)
  }

  /** Two declarations can lead to the same line, as two overloads can, so duplicates are dropped. */
  sortedLines(): ReadonlyArray<string> {
    return [...new Set(this.#lines.values())].toSorted()
  }
}
