/**
 * Carries crons from `implement` and `Contract.merge` to a state machine's definition, so that none is lost
 * unnoticed. The results of both are _parts_, which the application spreads into that definition.
 *
 * - A part keeps its crons under a symbol. If the key were `crons`, the spread would overwrite the
 *   definition's own crons, or be overwritten by them. `definition/Inheritance.ts` joins the two.
 * - Each part has its own symbol, so a second spread can't hide that there was a first.
 * - Each method of a part lists the part's crons as its _required crons_. If a definition takes only the
 *   methods, `definition/Feature.ts` can therefore tell which crons are missing.
 *
 * A part that is used wrongly makes the definition throw. We don't run its crons anyway, because a cron that
 * has never run in a cluster, such as one that deletes old rows, must not start just because the library was
 * upgraded.
 *
 * This file imports nothing, because `Contract` imports it, and web pages load that.
 */

/** A cron's name, and its definition. */
export type Entry = readonly [label: string, cron: object]

const description = "effect-raft/Feature/crons"

/** Returns the field in which a new part keeps these crons. */
export const toField = (crons: ReadonlyArray<Entry>): object => ({
  [Symbol(description)]: Object.fromEntries(crons)
})

/** The keys of such fields in a part or a definition. */
export const keysOf = (part: object): ReadonlyArray<symbol> =>
  Object.getOwnPropertySymbols(part).filter((key) => key.description === description)

/**
 * Returns the crons in a part's or a definition's field. Throws if two parts with crons were spread into it.
 * `where` begins the message.
 */
export const read = (where: string, part: object): ReadonlyArray<Entry> => {
  const fields = keysOf(part).map((key) => Object.entries(Reflect.get(part, key) as Record<string, object>))
  const crons = fields.flat()
  if (fields.length > 1)
    throw new Error(
      `${where}: several features with crons (${crons.map(([label]) => label).join(", ")}) are spread into one object, where the last one replaces the others. ` +
        "To run all their crons, combine them with Contract.merge. Otherwise delete the crons that you don't want"
    )
  return crons
}

/** The key of a method's required crons. */
export const requiredKey = Symbol.for("effect-raft/Feature/requiredCrons")

export const requiredBy = (method: object | undefined): ReadonlyArray<Entry> =>
  (method as { readonly [requiredKey]?: ReadonlyArray<Entry> } | undefined)?.[requiredKey] ?? []

/** Returns a command, query or job that also requires these crons. */
export const addRequired = (method: object, crons: ReadonlyArray<Entry>): object =>
  crons.length === 0 ? method : { ...method, [requiredKey]: [...requiredBy(method), ...crons] }
