/**
 * Checks how a version of a state machine uses its features (the results of `implement`), for `Inheritance`.
 * A check throws when the class is defined, with a message that begins with the state machine's `name`.
 *
 * The checks read the features' manifests, each of which lists one feature's members: its methods and crons.
 * A member's origin is the manifest of the `implement` that made it. A member that was written by hand has no
 * origin (see `Manifest.ts`).
 */
import * as Equal from "effect/Equal"
import * as Manifest from "../model/Manifest.ts"
import type { AnyDefinition, WrittenDefinition } from "./Machine.ts"

type Cron = NonNullable<WrittenDefinition["crons"]>[string]

/** The version that is being checked, and those before it. */
interface Versions {
  /** The version's definition, without what it inherits. */
  readonly own: WrittenDefinition
  /** The previous version comes first. */
  readonly earlier: ReadonlyArray<EarlierVersion>
}

interface EarlierVersion {
  readonly version: number
  /** The complete definition, with what it has inherited. */
  readonly definition: AnyDefinition
}

/**
 * Throws if a version lists a feature that would erase fields of its state, undo what an earlier version has
 * changed, or is incomplete.
 */
export const checkUse = (name: string, own: WrittenDefinition): void => {
  const versions: Versions = { own, earlier: listEarlierVersions(own) }
  checkSameState(name, versions)
  checkNothingRevived(name, versions)
  checkNothingLost(name, versions)
}

const listEarlierVersions = ({ previous }: WrittenDefinition): ReadonlyArray<EarlierVersion> => {
  const earlier: Array<EarlierVersion> = []
  // `unchecked` is the definition that a version passes on, before its handlers are wrapped in run-time
  // checks.
  for (let machine = previous?.internals.machine; machine !== undefined; machine = machine.previous)
    earlier.push({ version: machine.version, definition: machine.unchecked })
  return earlier
}

const methodKinds = ["commands", "queries", "jobs"] as const
const memberKinds = [...methodKinds, "crons"] as const

const listOnlyNewFeatures = "A version inherits the features of the previous one, so list only the new ones"

/**
 * A handler returns the whole state, so one that was written for a state with fewer fields could erase the
 * others. The compiler accepts such a handler, because the larger state fits its parameter.
 */
const checkSameState = (name: string, { earlier, own }: Versions): void => {
  const [previous] = earlier
  const state = own.state ?? previous?.definition.state
  for (const [tag, command] of Object.entries(own.commands ?? {})) {
    const featureState = Manifest.originOf(command)?.state
    // A command that was written by hand, or for a SQL machine, names no state.
    if (featureState === undefined) continue
    if (featureState !== state)
      throw new Error(
        `${name}: ${tag} was implemented for a different state, and could erase fields of this one. ` +
          `Pass the same Schema object to implement and to this version's state${previous ? `. ${listOnlyNewFeatures}` : ""}`
      )
  }
}

/**
 * Suppose that version 0 lists a feature, and version 1 fixes one of its commands. If version 2 listed the
 * feature again, that would silently bring the old command back.
 */
const checkNothingRevived = (name: string, { earlier, own }: Versions): void => {
  const [previous] = earlier
  for (const kind of memberKinds)
    for (const [tag, member] of Object.entries<object>(own[kind] ?? {})) {
      const origin = Manifest.originOf(member)
      if (origin === undefined) continue
      const lastWithMember = earlier.find(
        ({ definition }) => Manifest.originOf(definition[kind]?.[tag]) === origin
      )
      const isNew = lastWithMember === undefined
      const isInheritedAnyway = lastWithMember === previous
      if (isNew || isInheritedAnyway) continue
      throw new Error(
        `${name}: a feature would bring back the ${tag} that version ${lastWithMember.version + 1} has replaced or dropped. ${listOnlyNewFeatures}`
      )
    }
}

/**
 * Throws if a version has taken anything from a feature, but lacks another of its members. What an earlier
 * version has is not lost: this one inherits it, unless a version has replaced or dropped it on purpose.
 */
const checkNothingLost = (name: string, { earlier, own }: Versions): void => {
  const definitions = [own, ...earlier.map(({ definition }) => definition)]
  const lostError = (member: string): Error =>
    new Error(
      `${name}: a feature declares ${member}, but the definition has lost it. ` +
        "Spread one whole feature, or combine several with Contract.merge. If you don't want it, delete it from the feature"
    )
  for (const manifest of Manifest.findAll(own).values()) {
    for (const method of listMethods(manifest))
      if (
        !definitions.some((definition) => hasMethod(definition, method) || replacesByHand(definition, method))
      )
        throw lostError(`${method.kind}.${method.tag}`)
    for (const [label, cron] of Object.entries(manifest.crons))
      if (!definitions.some((definition) => hasCron(definition, label, cron)))
        throw lostError(`crons.${label}`)
  }
}

/** A method as a feature declares it. */
interface DeclaredMethod {
  readonly kind: (typeof methodKinds)[number]
  readonly tag: string
  readonly declaredBy: Manifest.Manifest
  /** Differs from `declaredBy` in a merged feature, which may also have methods without an origin. */
  readonly origin: Manifest.Manifest | undefined
}

const listMethods = (manifest: Manifest.Manifest): ReadonlyArray<DeclaredMethod> => {
  const feature = Manifest.toFeature(manifest)
  return methodKinds.flatMap((kind) =>
    Object.entries(feature[kind]).map(([tag, method]) => ({
      kind,
      tag,
      declaredBy: manifest,
      origin: Manifest.originOf(method)
    }))
  )
}

/** A definition holds copies of methods, so they are recognized by their name and origin. */
const hasMethod = (definition: WrittenDefinition, { kind, origin, tag }: DeclaredMethod): boolean => {
  const method = definition[kind]?.[tag]
  return method !== undefined && Manifest.originOf(method) === origin
}

/**
 * Whether the definition uses the method's feature, but has a hand-written method in its place. One that is
 * older than the feature does not count, because the feature was probably meant to replace it.
 */
const replacesByHand = (
  definition: WrittenDefinition,
  { declaredBy, kind, origin, tag }: DeclaredMethod
): boolean => {
  const method = definition[kind]?.[tag]
  if (method === undefined || Manifest.originOf(method) !== undefined) return false
  return Manifest.findAll(definition)
    .values()
    .some((used) => used === declaredBy || used === origin)
}

/** A cron is only data, so any cron with the same label and fields counts, whoever has written it. */
const hasCron = ({ crons }: WrittenDefinition, label: string, declared: object): boolean => {
  const cron = crons?.[label]
  return cron !== undefined && Equal.equals(Manifest.removeFrom(cron), Manifest.removeFrom(declared))
}

/**
 * Throws if a feature's cron has the name of an inherited cron that does something else, because it would
 * replace that cron. Features are written separately, so two of them can choose the same name by accident.
 */
export const checkCronLabels = (
  name: string,
  own: WrittenDefinition,
  inherited: WrittenDefinition["crons"] = {}
): void => {
  for (const [label, inheritedCron] of Object.entries(inherited)) {
    const cron = own.crons?.[label]
    if (cron === undefined || Manifest.originOf(cron) === undefined) continue
    if (!doSameWork(cron, inheritedCron))
      throw new Error(
        `${name}: a feature's cron ${label} would end the inherited cron of that name, which runs ${inheritedCron.run}. ` +
          "Give the new cron a different name. To replace the old one on purpose, move the new one to the crons of this version's class"
      )
  }
}

/**
 * Unlike `hasCron`, this ignores when the crons fire, so that a feature can reschedule an inherited cron. An
 * absent payload is the same as an empty one.
 */
const doSameWork = (a: Cron, b: Cron): boolean =>
  a.run === b.run && Equal.equals({ ...a.payload }, { ...b.payload })
