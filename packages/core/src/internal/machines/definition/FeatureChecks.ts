/**
 * Checks how a version of a state machine uses its features (the results of `implement`), for `Inheritance`.
 * A check throws when the class is defined, with a message that begins with the state machine's `name`.
 *
 * A version _lists_ a feature by spreading it into its `own` definition, which is what the version defines
 * without inheriting it. Each of the feature's members (methods and crons) remembers its origin: the call of
 * `implement` that made it. A hand-written member has no origin (see `Manifest.ts`).
 */
import * as Equal from "effect/Equal"
import * as Manifest from "../model/Manifest.ts"
import * as LostMembers from "./LostMembers.ts"
import type { AnyDefinition, WrittenDefinition } from "./Machine.ts"

type Cron = NonNullable<WrittenDefinition["crons"]>[string]

interface EarlierVersion {
  readonly version: number
  /** The complete definition, with what it has inherited. */
  readonly definition: AnyDefinition
}

/** The versions before the one that is being checked. The previous version comes first. */
type History = ReadonlyArray<EarlierVersion>

/**
 * Throws if a version lists a feature that would erase fields of its state, undo what an earlier version has
 * changed, or is incomplete.
 */
export const checkUse = (name: string, own: WrittenDefinition): void => {
  const history = listEarlierVersions(own)
  checkSameState(name, own, history)
  checkNothingRevived(name, own, history)
  checkNothingLost(name, own, history)
}

const listEarlierVersions = (own: WrittenDefinition): History => {
  const history: Array<EarlierVersion> = []
  let machine = own.previous?.internals.machine
  while (machine !== undefined) {
    // `unchecked` is the definition as a later version inherits it, without the run-time checks of handlers.
    history.push({ version: machine.version, definition: machine.unchecked })
    machine = machine.previous
  }
  return history
}

const listOnlyNewFeatures = "A version inherits the features of the previous one, so list only the new ones"

/**
 * A handler returns the whole state, so one that was written for a state with fewer fields could erase the
 * others. The compiler accepts such a handler, because the larger state fits its parameter.
 */
const checkSameState = (name: string, own: WrittenDefinition, history: History): void => {
  const [previous] = history
  const state = own.state ?? previous?.definition.state
  for (const [tag, command] of Object.entries(own.commands ?? {})) {
    const featureState = Manifest.originOf(command)?.state
    // A command that was written by hand, or for a SQL machine, names no state.
    if (featureState === undefined || featureState === state) continue
    const problem =
      `${name}: ${tag} was implemented for a different state, and could erase fields of this one. ` +
      "Pass the same Schema object to implement and to this version's state"
    throw new Error(previous === undefined ? problem : `${problem}. ${listOnlyNewFeatures}`)
  }
}

/**
 * Suppose that version 0 lists a feature, and version 1 fixes one of its commands. If version 2 listed the
 * feature again, that would silently bring the old command back.
 */
const checkNothingRevived = (name: string, own: WrittenDefinition, history: History): void => {
  const [previous] = history
  for (const { kind, origin, tag } of listFeatureMembers(own)) {
    const hasMember = ({ definition }: EarlierVersion): boolean =>
      Manifest.originOf(definition[kind]?.[tag]) === origin
    const newestWithMember = history.find(hasMember)
    const isNew = newestWithMember === undefined
    const isInheritedAnyway = newestWithMember === previous
    if (isNew || isInheritedAnyway) continue
    const versionWithoutIt = newestWithMember.version + 1
    throw new Error(
      `${name}: a feature would bring back the ${tag} that version ${versionWithoutIt} has replaced or dropped. ${listOnlyNewFeatures}`
    )
  }
}

const memberKinds = [...LostMembers.methodKinds, "crons"] as const

interface FeatureMember {
  readonly kind: (typeof memberKinds)[number]
  readonly tag: string
  readonly origin: Manifest.Manifest
}

/** The members of a definition that come from a feature, and so were not written by hand. */
const listFeatureMembers = (own: WrittenDefinition): ReadonlyArray<FeatureMember> => {
  const members: Array<FeatureMember> = []
  for (const kind of memberKinds) {
    for (const [tag, member] of Object.entries<object>(own[kind] ?? {})) {
      const origin = Manifest.originOf(member)
      if (origin !== undefined) members.push({ kind, tag, origin })
    }
  }
  return members
}

/** Throws if a version has taken anything from a feature, but lacks another of its members. */
const checkNothingLost = (name: string, own: WrittenDefinition, history: History): void => {
  const earlierDefinitions = history.map(({ definition }) => definition)
  const [lost] = LostMembers.find(own, earlierDefinitions)
  if (lost === undefined) return
  throw new Error(
    `${name}: a feature declares ${lost}, but the definition has lost it. ` +
      "Spread one whole feature, or combine several with Contract.merge. If you don't want it, delete it from the feature"
  )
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
 * Ignores when the crons fire, so that a feature can reschedule an inherited cron. An absent payload is the
 * same as an empty one.
 */
const doSameWork = (a: Cron, b: Cron): boolean =>
  a.run === b.run && Equal.equals({ ...a.payload }, { ...b.payload })
