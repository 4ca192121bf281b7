/**
 * The _walk_ visits the types of two releases in step. Each pair of types that it meets goes to `compare`,
 * which reports an obvious difference at once, and otherwise queues the pair. TypeChanges.ts later hands each
 * queued pair to Structures.ts, which calls `compare` for the parts.
 *
 * The queue makes the walk breadth-first, so a change is reported by its shortest path. Accepted.ts quotes
 * those paths, and so depends on the order of the comparisons.
 */
import type { Checker, Symbol, Type } from "typescript/sync"
import { isInTypeArgument, isTypeArgument, type Location, mayWiden } from "./Location.ts"
import { Report } from "./Report.ts"
import { isOptional } from "./Symbols.ts"
import { hasMembers, hasSignatures, memberTypeOf, textOf, type Types } from "./TypeParts.ts"

export interface Walk {
  readonly checker: Checker
  /** It is fetched only once, because each call of `getUndefinedType` is a request to the compiler. */
  readonly undefinedType: Type
  /** The public modules of the old release. */
  readonly publicModules: ReadonlySet<Symbol>
  readonly report: Report
  /** The pairs whose parts must be compared. Only `enqueue` appends to it, and nothing is removed. */
  readonly queue: Array<{ readonly location: Location; readonly before: Type; readonly after: Type }>
  /** A key for each pair in `queue`. Without them, a recursive type would be walked forever. */
  readonly queuedKeys: Set<string>
  /**
   * The state types of the state machines that Structures.ts has met so far. A state is hidden from users,
   * but the state machine's `Node` has it as a type argument, so we skip these types wherever they are one.
   */
  readonly hiddenStates: Set<Type>
}

export const makeWalk = (checker: Checker, publicModules: ReadonlySet<Symbol>): Walk => ({
  checker,
  undefinedType: checker.getUndefinedType(),
  publicModules,
  report: new Report(checker),
  queue: [],
  queuedKeys: new Set(),
  hiddenStates: new Set()
})

/** Compares two types, of which either may be absent. Throws if a type expands forever. */
export const compare = (
  walk: Walk,
  location: Location,
  before: Type | undefined,
  after: Type | undefined
): void => {
  const { checker, hiddenStates, report, undefinedType } = walk
  if (before === after) return
  if (before === undefined || after === undefined) return report.addChangedType(location, before, after)
  if (isTypeArgument(location) && hiddenStates.has(before)) return

  // A type may grow into a union or an intersection without harm. Then only its old parts are compared.
  if (mayWiden(location) && !before.isUnionType() && after.isUnionType())
    return compareUnions(walk, location, [before], after.getTypes())
  const keptOperands = withoutOptionalAdditions(checker, before, after)
  if (keptOperands !== undefined) return compareByPosition(walk, location, operandsOf(before), keptOperands)

  // Types such as `string` are shared by the whole API. They are reported here and not queued, because a pair
  // is queued only once, and accepting their change at one location must not hide it at another.
  if (before.flags !== after.flags || before.isLiteralType())
    return report.addChangedType(location, before, after)
  // `a?: 1 | undefined` has the compiler's ordinary `undefined`, and `a?: 1` has a special one with the same
  // flags. So here the member has lost its `| undefined`.
  if (before === undefinedType && location.isInput) return report.add(location, "can no longer be undefined")

  enqueue(walk, location, before, after)
}

export const compareByPosition = (walk: Walk, location: Location, before: Types, after: Types): void => {
  for (let at = 0; at < Math.max(before.length, after.length); at++)
    compare(walk, location, before[at], after[at])
}

/** A type that expands forever, such as `Omit<A<T[]>, "a">` within `A<T>`, makes ever longer paths. */
const maxPathLength = 500

/** Queues a pair of types, unless it was already queued at a location where the same rules apply. */
const enqueue = ({ queue, queuedKeys }: Walk, location: Location, before: Type, after: Type): void => {
  if (location.path.length > maxPathLength) throw new Error(`This type never ends: ${location.path}`)
  // These three facts decide which changes of the pair and its parts are harmless.
  const key = `${before.id} ${after.id} ${location.isInput} ${location.isInPort} ${isInTypeArgument(location)}`
  // A union without a name, such as `string | undefined`, is shared by the whole API, so it is queued again.
  if (queuedKeys.has(key) && !isUnnamedUnion(before)) return
  queuedKeys.add(key)
  queue.push({ location, before, after })
}

const isUnnamedUnion = (type: Type): boolean => type.isUnionType() && type.getAliasSymbol() === undefined

/**
 * Compares the cases of two unions. Their order means nothing, so cases are paired by their _label_, which is
 * their `_tag` if they have one, and otherwise their text.
 */
export const compareUnions = (
  walk: Walk,
  location: Location,
  before: ReadonlyArray<Type>,
  after: ReadonlyArray<Type>
): void => {
  const { checker, report } = walk
  const labelOf = (type: Type): string => textOf(checker, memberTypeOf(checker, type, "_tag") ?? type)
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
      compare(walk, location, type, partner)
    }
  }
  // If equally many are left on both sides, assume that these cases have changed, and pair them in order.
  if (removed.length === added.length) return compareByPosition(walk, location, removed, added)
  for (const type of removed) report.add(location, `can no longer be ${labelOf(type)}`)
  if (mayWiden(location)) return
  for (const type of added) report.add(location, `can now also be ${labelOf(type)}`)
}

/**
 * Recognizes an intersection that has only gained operands with new optional members, as from `A & B` to `A &
 * { c?: 1 } & B`. Those break nobody, but would shift the positions of the others. Returns the other operands
 * of `after`, or `undefined` if the change is of another kind.
 */
const withoutOptionalAdditions = (checker: Checker, before: Type, after: Type): Types | undefined => {
  if (!after.isIntersectionType()) return undefined
  const countBefore = operandsOf(before).length
  const others = after.getTypes().filter((operand) => !addsOnlyOptionalMembers(checker, operand, before))
  const hasAdditions = others.length < after.getTypes().length
  return hasAdditions && others.length === countBefore ? others : undefined
}

/** Whether all that `operand` contributes to an intersection is optional members which `before` lacks. */
const addsOnlyOptionalMembers = (checker: Checker, operand: Type, before: Type): boolean =>
  operand.isObjectType() &&
  hasMembers(checker, operand) &&
  !hasSignatures(checker, operand) &&
  checker
    .getPropertiesOfType(operand)
    .every((member) => isOptional(member) && checker.getPropertyOfType(before, member.name) === undefined)

/** The operands of an intersection. Any other type counts as its own single operand. */
const operandsOf = (type: Type): Types => (type.isIntersectionType() ? type.getTypes() : [type])
