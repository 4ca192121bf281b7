/**
 * Checks how a version of a state machine uses its features (the results of `implement`), for `Inheritance`.
 * A check throws when the class is defined, with a message that begins with the state machine's `name`.
 *
 * The checks read the features' manifests, each of which lists one feature's members: its methods and crons.
 * A member's origin is the manifest of the `implement` that made it. A member that was written by hand has no
 * origin (see `Manifest.ts`).
 */
import * as Equal from "effect/Equal"
import type { Contract } from "../../../Contract.ts"
import * as Manifest from "../model/Manifest.ts"
import type { AnyDefinition, WrittenDefinition } from "./Machine.ts"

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

const memberKinds = ["commands", "queries", "jobs", "crons"] as const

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
const checkNothingLost = (name: string, versions: Versions): void => {
  for (const manifest of Manifest.findAll(versions.own).values())
    for (const kind of memberKinds)
      for (const tag of Object.keys(manifest[kind])) {
        const isKept =
          kind === "crons" ? hasCron(versions, manifest, tag) : hasMethod(versions, manifest, kind, tag)
        if (!isKept)
          throw new Error(
            `${name}: a feature declares ${kind}.${tag}, but the definition has lost it. ` +
              "Spread one whole feature, or combine several with Contract.merge. If you don't want it, delete it from the feature"
          )
      }
}

/** Whether the manifest's method is in any version, or is replaced on purpose by a hand-written one. */
const hasMethod = (
  versions: Versions,
  manifest: Manifest.Manifest,
  kind: keyof Contract,
  tag: string
): boolean => {
  const ownMethod = versions.own[kind]?.[tag]
  const hasHandWritten = ownMethod !== undefined && Manifest.originOf(ownMethod) === undefined
  if (hasHandWritten) return true

  const origin = manifest.madeBy === "implement" ? manifest : Manifest.originOf(manifest[kind][tag])
  // `Contract.merge` also accepts hand-written methods. If this version had kept one, it was found above.
  const wasHandWritten = origin === undefined
  if (wasHandWritten) return false
  return listDefinitions(versions).some((definition) => Manifest.originOf(definition[kind]?.[tag]) === origin)
}

/** Whether the manifest's cron is in any version. A cron is only data, so an equal one counts too. */
const hasCron = (versions: Versions, manifest: Manifest.Manifest, label: string): boolean => {
  const declared = Manifest.removeFrom({ ...manifest.crons[label] })
  return listDefinitions(versions).some(({ crons }) =>
    Equal.equals(Manifest.removeFrom({ ...crons?.[label] }), declared)
  )
}

const listDefinitions = ({ earlier, own }: Versions): ReadonlyArray<WrittenDefinition> => [
  own,
  ...earlier.map(({ definition }) => definition)
]

/**
 * Throws if a feature's cron has the name of an inherited cron that does something else, because it would
 * replace that cron. Features are written separately, so two of them can choose the same name by accident.
 */
export const checkCronLabels = (
  name: string,
  own: WrittenDefinition,
  inherited: WrittenDefinition["crons"] = {}
): void => {
  for (const [label, { payload, run }] of Object.entries(inherited)) {
    const cron = own.crons?.[label]
    if (cron === undefined || Manifest.originOf(cron) === undefined) continue
    if (cron.run !== run || !Equal.equals({ ...cron.payload }, { ...payload }))
      throw new Error(
        `${name}: a feature's cron ${label} would end the inherited cron of that name, which runs ${run}. ` +
          "Give the new cron a different name. To replace the old one on purpose, move the new one to the crons of this version's class"
      )
  }
}
