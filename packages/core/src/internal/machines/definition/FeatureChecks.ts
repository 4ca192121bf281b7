/**
 * Checks how a version of a state machine uses its features (the results of `implement`), for `Inheritance`.
 * A check throws when the class is defined, with a message that begins with the state machine's `name`.
 *
 * Each method and cron of a feature has a marker, which says from which feature it comes (see `Feature.ts`).
 * A feature also has a manifest, which lists all that it declares (see `Manifest.ts`).
 */
import * as Equal from "effect/Equal"
import type { Contract } from "../../../Contract.ts"
import * as Manifest from "../model/Manifest.ts"
import { markerOf, unmark } from "./Feature.ts"
import type { WrittenDefinition } from "./Machine.ts"

/**
 * Throws if a version lists a feature that would erase fields of its state, undo what an earlier version has
 * changed, or is incomplete. `own` is the version's definition without what it inherits.
 */
export const checkUse = (name: string, own: WrittenDefinition): void => {
  checkSameState(name, own)
  checkNothingRevived(name, own)
  checkNothingLost(name, own)
}

const memberKinds = ["commands", "queries", "jobs", "crons"] as const

const listOnlyNewFeatures = "A version inherits the features of the previous one, so list only the new ones"

/**
 * A handler returns the whole state, so one that was written for a state with fewer fields could erase the
 * others. The compiler accepts such a handler, because the larger state fits its parameter.
 */
const checkSameState = (name: string, own: WrittenDefinition): void => {
  const previous = own.previous?.internals.machine
  const state = own.state ?? previous?.unchecked.state
  for (const [tag, command] of Object.entries(own.commands ?? {})) {
    const implementedFor = markerOf(command)?.state ?? state
    if (implementedFor !== state)
      throw new Error(
        `${name}: ${tag} was implemented for a different state, and could erase fields of this one. ` +
          `Pass the same Schema object to implement and to this version's state${previous ? `. ${listOnlyNewFeatures}` : ""}`
      )
  }
}

/**
 * Suppose that version 0 lists a feature, and version 1 fixes one of its commands. If version 2 listed the
 * feature again, that would silently bring the old command back. Listing it again is harmless only if the
 * previous version still has the feature's own part.
 */
const checkNothingRevived = (name: string, own: WrittenDefinition): void => {
  const previous = own.previous?.internals.machine
  for (const kind of memberKinds)
    for (const [tag, part] of Object.entries<object>(own[kind] ?? {})) {
      const marker = markerOf(part)
      if (marker === undefined || marker === markerOf(previous?.unchecked[kind]?.[tag])) continue
      for (let earlier = previous; earlier !== undefined; earlier = earlier.previous)
        if (marker === markerOf(earlier.unchecked[kind]?.[tag]))
          throw new Error(
            `${name}: a feature would bring back the ${tag} that version ${earlier.version + 1} has replaced or dropped. ${listOnlyNewFeatures}`
          )
    }
}

/** Throws if a version has taken anything from a feature, but lacks another of its methods or crons. */
const checkNothingLost = (name: string, own: WrittenDefinition): void => {
  for (const manifest of Manifest.findAll(own).values())
    for (const kind of memberKinds)
      for (const [tag, declared] of Object.entries(manifest[kind])) {
        const isKept = kind === "crons" ? hasCron(own, tag, declared) : hasMethod(own, kind, tag, declared)
        if (!isKept)
          throw new Error(
            `${name}: a feature declares ${kind}.${tag}, but the definition has lost it. ` +
              "Spread one whole feature, or combine several with Contract.merge. If you don't want it, delete it from the feature"
          )
      }
}

/**
 * A method that is written in the class replaces the feature's on purpose. One of another feature does not.
 */
const hasMethod = (own: WrittenDefinition, kind: keyof Contract, tag: string, declared: object): boolean => {
  const ownMethod = own[kind]?.[tag]
  const isWrittenInClass = ownMethod !== undefined && markerOf(ownMethod) === undefined
  if (isWrittenInClass) return true
  const marker = markerOf(declared)
  if (marker === undefined) return false
  return listVersions(own).some((version) => markerOf(version[kind]?.[tag]) === marker)
}

/** A cron is only data, so an equal one in the class counts too. */
const hasCron = (own: WrittenDefinition, label: string, declared: object): boolean =>
  listVersions(own).some(({ crons }) => Equal.equals(unmark({ ...crons?.[label] }), unmark({ ...declared })))

/**
 * This version and all earlier ones. What an earlier version has is not lost: this one inherits it, unless a
 * version has replaced or dropped it on purpose.
 */
const listVersions = (own: WrittenDefinition): ReadonlyArray<WrittenDefinition> => {
  const versions = [own]
  for (let earlier = own.previous?.internals.machine; earlier !== undefined; earlier = earlier.previous)
    versions.push(earlier.unchecked)
  return versions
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
  for (const [label, { payload, run }] of Object.entries(inherited)) {
    const cron = own.crons?.[label]
    if (cron === undefined || markerOf(cron) === undefined) continue
    if (cron.run !== run || !Equal.equals({ ...cron.payload }, { ...payload }))
      throw new Error(
        `${name}: a feature's cron ${label} would end the inherited cron of that name, which runs ${run}. ` +
          "Give the new cron a different name. To replace the old one on purpose, move the new one to the crons of this version's class"
      )
  }
}
