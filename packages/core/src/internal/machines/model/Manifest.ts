/**
 * Lets a state machine's definition tell which features it was put together from, and what they declared.
 *
 * An application spreads a feature (a result of `implement`, or a `Contract.merge` of such results) into its
 * definition. A spread can lose things without a trace: in `{ ...Members, ...Billing }`, the commands of
 * `Billing` replace those of `Members`. So each feature carries a _manifest_, which lists all of its
 * _members_: its methods and crons. `definition/LostMembers.ts` compares the definition with that list.
 *
 * The manifest is stored under a new symbol for each feature, which no other spread can overwrite. Each
 * member carries it too, in case the application takes only `Billing.commands`. So a member of a merged
 * feature carries several manifests. That of the `implement` which made the member is its _origin_.
 *
 * This file imports nothing, because `Contract` imports it, and web pages load that.
 */

/** Methods or crons, by name. */
export type Members = Readonly<Record<string, object>>

/** The fields of a feature, without the types of its contract. */
export interface AnyFeature {
  readonly commands: Members
  readonly queries: Members
  readonly jobs: Members
}

export interface Manifest extends AnyFeature {
  readonly crons: Members
  readonly madeBy: "implement" | "merge"
  /** The option `state` of `StateMachine.implement`. Other features have none. */
  readonly state?: unknown
}

/** All symbols of manifests have this description. */
const description = "effect-raft/Feature/manifest"

/**
 * The key of a feature's crons. If it were `crons`, the spread would overwrite the definition's own crons, or
 * be overwritten by them. `definition/Inheritance.ts` joins the two.
 */
export const cronsKey = Symbol.for("effect-raft/Feature/crons")

/** Returns the feature that a manifest describes, ready to be spread into a definition. */
export const toFeature = (manifest: Manifest): AnyFeature => {
  const manifestField = { [Symbol(description)]: manifest }
  const addManifest = (members: Members): Members =>
    Object.fromEntries(
      Object.entries(members).map(([name, member]) => [name, { ...member, ...manifestField }])
    )
  const hasCrons = Object.keys(manifest.crons).length > 0
  return {
    commands: addManifest(manifest.commands),
    queries: addManifest(manifest.queries),
    jobs: addManifest(manifest.jobs),
    ...(hasCrons && { [cronsKey]: addManifest(manifest.crons) }),
    ...manifestField
  }
}

/** The crons of the feature that was spread into this object. */
export const cronsOf = (owner: object): Members => (owner as { [cronsKey]?: Members })[cronsKey] ?? {}

/** The manifests of all features from which a definition has taken anything, by their symbols. */
export const findAll = (definition: Partial<AnyFeature>): ReadonlyMap<symbol, Manifest> => {
  const { commands, jobs, queries } = definition
  const methods = [commands, queries, jobs].flatMap((members) => Object.values(members ?? {}))
  return new Map([definition, ...methods].flatMap(entriesOf))
}

/** Returns `undefined` if the member does not exist, or was written by hand, without `implement`. */
export const originOf = (member: object | undefined): Manifest | undefined =>
  entriesOf(member ?? {})
    .map(([, manifest]) => manifest)
    .findLast(({ madeBy }) => madeBy === "implement")

/** Returns a copy of a job or a cron without its manifests, which would otherwise be taken for options. */
export const removeFrom = <Member extends object>(member: Member): Member => {
  const copy = { ...member }
  for (const [key] of entriesOf(member)) Reflect.deleteProperty(copy, key)
  return copy
}

/** The manifests that a feature, a definition or a member carries, with their symbols, oldest first. */
const entriesOf = (owner: object): ReadonlyArray<readonly [symbol, Manifest]> =>
  Object.getOwnPropertySymbols(owner)
    .filter((key) => key.description === description)
    .map((key) => [key, Reflect.get(owner, key) as Manifest])
