/**
 * Lets a state machine's definition notice that it has lost a part of a feature.
 *
 * An application spreads a feature (a result of `implement`, or a `Contract.merge` of such results) into its
 * definition. A spread can lose things without a trace: in `{ ...Members, ...Billing }`, the commands of
 * `Billing` replace those of `Members`. So each feature carries a _manifest_, which lists all that it has
 * declared, and `definition/FeatureChecks.ts` throws if the definition lacks any of that.
 *
 * The manifest is stored under a new symbol for each feature, which no other spread can overwrite. Each of
 * the feature's methods has it too, in case the application takes only `Billing.commands`.
 *
 * This file imports nothing, because `Contract` imports it, and web pages load that.
 */

/** Methods or crons, by name. */
type Members = Readonly<Record<string, object>>

interface Methods {
  readonly commands: Members
  readonly queries: Members
  readonly jobs: Members
}

export interface Manifest extends Methods {
  readonly crons: Members
}

/** All symbols of manifests have this description. */
const description = "effect-raft/Feature/manifest"

/**
 * The key of a feature's crons. If it were `crons`, the spread would overwrite the definition's own crons, or
 * be overwritten by them. `definition/Inheritance.ts` joins the two.
 */
export const cronsKey = Symbol.for("effect-raft/Feature/crons")

/** Returns the feature with these methods and crons, ready to be spread into a definition. */
export const toFeature = (manifest: Manifest): Methods => {
  const manifestField = { [Symbol(description)]: manifest }
  const addManifest = (methods: Members): Members =>
    Object.fromEntries(
      Object.entries(methods).map(([name, method]) => [name, { ...method, ...manifestField }])
    )
  const hasCrons = Object.keys(manifest.crons).length > 0
  return {
    commands: addManifest(manifest.commands),
    queries: addManifest(manifest.queries),
    jobs: addManifest(manifest.jobs),
    ...(hasCrons && { [cronsKey]: manifest.crons }),
    ...manifestField
  }
}

/** The crons of the feature that was spread into this object. */
export const cronsOf = (owner: object): Members => (owner as { [cronsKey]?: Members })[cronsKey] ?? {}

/** The symbols under which a feature, a definition or a method has manifests. */
export const keysOf = (owner: object): ReadonlyArray<symbol> =>
  Object.getOwnPropertySymbols(owner).filter((key) => key.description === description)

/** The manifests of all features from which a definition has taken anything, by their symbols. */
export const findAll = (definition: Partial<Methods>): ReadonlyMap<symbol, Manifest> => {
  const { commands, jobs, queries } = definition
  const methods = [commands, queries, jobs].flatMap((members) => Object.values(members ?? {}))
  const manifests = new Map<symbol, Manifest>()
  for (const owner of [definition, ...methods])
    for (const key of keysOf(owner)) manifests.set(key, Reflect.get(owner, key) as Manifest)
  return manifests
}
