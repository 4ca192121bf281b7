/**
 * Finds the _members_ (methods and crons) that a feature declares, but that a state machine has lost. A
 * feature is a result of `implement`, or a `Contract.merge` of such results. `FeatureChecks.ts` refuses such
 * a state machine.
 *
 * The usual cause is a spread: in `{ ...Members, ...Billing }`, the commands of `Billing` replace all those
 * of `Members`. The definition still carries the manifest of `Members`, which lists what it should have (see
 * `Manifest.ts`).
 */
import * as Equal from "effect/Equal"
import * as Manifest from "../model/Manifest.ts"
import type { WrittenDefinition } from "./Machine.ts"

export const methodKinds = ["commands", "queries", "jobs"] as const

/** A method as a feature declares it. */
interface DeclaredMethod {
  readonly kind: (typeof methodKinds)[number]
  readonly tag: string
  /** The feature whose manifest lists the method. It may be a merged one. */
  readonly feature: Manifest.Manifest
  /** The `implement` that has made the method; `undefined` if a hand-written one was merged in. */
  readonly origin: Manifest.Manifest | undefined
}

/**
 * Returns the lost members of the features that a version's `own` definition uses, as in "commands.Join".
 *
 * A member that one of the `earlier` versions has is not lost. The new version inherits it, unless a version
 * has replaced or dropped it on purpose.
 */
export const find = (
  own: WrittenDefinition,
  earlier: ReadonlyArray<WrittenDefinition>
): ReadonlyArray<string> => {
  const definitions = [own, ...earlier]
  const lost: Array<string> = []
  for (const feature of Manifest.findAll(own).values()) {
    for (const method of listMethods(feature)) {
      const isKept = definitions.some((definition) => hasMethod(definition, method))
      const isOverridden = definitions.some((definition) => overridesByHand(definition, method))
      if (!isKept && !isOverridden) lost.push(`${method.kind}.${method.tag}`)
    }
    for (const [label, cron] of Object.entries(feature.crons)) {
      const isKept = definitions.some((definition) => hasCron(definition, label, cron))
      if (!isKept) lost.push(`crons.${label}`)
    }
  }
  return lost
}

const listMethods = (feature: Manifest.Manifest): ReadonlyArray<DeclaredMethod> => {
  // These are the methods as an application gets them, with the manifests that `originOf` reads.
  const methods = Manifest.toFeature(feature)
  return methodKinds.flatMap((kind) =>
    Object.entries(methods[kind]).map(([tag, method]) => ({
      kind,
      tag,
      feature,
      origin: Manifest.originOf(method)
    }))
  )
}

/**
 * A definition holds copies of methods, so they are recognized by their name and origin. A hand-written one
 * has only its name.
 */
const hasMethod = (definition: WrittenDefinition, { kind, origin, tag }: DeclaredMethod): boolean => {
  const method = definition[kind]?.[tag]
  return method !== undefined && Manifest.originOf(method) === origin
}

/**
 * Whether the definition uses the method's feature, and has a hand-written method in its place, as in
 * `commands: { ...Members.commands, Join }`.
 *
 * Both must be in one definition. If version 0 has a hand-written `Join`, and only version 1 uses `Members`,
 * the feature's `Join` was probably meant to replace the old one.
 */
const overridesByHand = (
  definition: WrittenDefinition,
  { feature, kind, origin, tag }: DeclaredMethod
): boolean => {
  const method = definition[kind]?.[tag]
  const isHandWritten = method !== undefined && Manifest.originOf(method) === undefined
  if (!isHandWritten) return false
  const usedFeatures = Manifest.findAll(definition).values()
  // The definition may use the merged feature, or only the part of it that has the method.
  return usedFeatures.some((used) => used === feature || used === origin)
}

/** A cron is only data, so any cron with the same label and fields counts, whoever has written it. */
const hasCron = ({ crons }: WrittenDefinition, label: string, declared: object): boolean => {
  const cron = crons?.[label]
  return cron !== undefined && Equal.equals(Manifest.removeFrom(cron), Manifest.removeFrom(declared))
}
