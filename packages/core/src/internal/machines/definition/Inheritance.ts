/** A version of a state machine inherits from the previous one what it does not replace. */
import { identity } from "effect/Function"
import * as Record from "effect/Record"
import { cronsKey } from "../model/CronsKey.ts"
import type { AnyDefinition, WrittenDefinition } from "./Machine.ts"

/** The names of all functions that take the state as an argument. */
const listHandlers = ({ allow, commands, queries, streams }: WrittenDefinition): ReadonlyArray<string> =>
  Object.keys({ ...commands, ...queries, ...streams, ...(allow && { allow }) })

/** Adds the crons of the features that were spread into a definition to its own. */
const joinCrons = (
  name: string,
  { [cronsKey]: ofFeatures, ...own }: WrittenDefinition & { readonly [cronsKey]?: AnyDefinition["crons"] }
): WrittenDefinition => {
  if (ofFeatures === undefined) return own
  const repeated = Object.keys(own.crons ?? {}).find((label) => Object.hasOwn(ofFeatures, label))
  if (repeated !== undefined)
    throw new Error(
      `${name}: the cron ${repeated} is defined in a feature and in the class; rename one of them`
    )
  return { ...own, crons: { ...ofFeatures, ...own.crons } }
}

/** The complete definition. Throws if it would lose a handler that `without` does not name. */
export const resolve = (name: string, written: WrittenDefinition): AnyDefinition => {
  const { without = [], ...own } = joinCrons(name, written)
  if (own.previous === undefined) {
    if (written.without !== undefined)
      throw new Error(
        `${name}: without needs a previous version. Set previous to the class of that version, or remove without`
      )
    return { ...own, commands: own.commands ?? {} } as AnyDefinition
  }
  if (own.previous.internals === undefined)
    throw new Error(`${name}: previous must be the class of the previous version`)
  const before = own.previous.internals.machine.unchecked
  const { allow, commands, jobs = {}, queries = {}, streams = {} } = before
  const handlers = listHandlers(before)
  const known = [...handlers, ...Object.keys(jobs)]
  if (!Array.isArray(without) || without.some((each: string) => !known.includes(each)))
    throw new Error(
      `${name}: without is ${JSON.stringify(without)}, but must list names of the previous version: ${known.join(", ")}`
    )

  if (own.state !== undefined) {
    const lost = handlers.filter((each) => !listHandlers(own).includes(each) && !without.includes(each))
    if (own.migrate === undefined)
      throw new Error(
        `${name}: a version with a new state needs migrate, a function from the old state to the new one`
      )
    if (lost.length > 0)
      throw new Error(
        `${name}: a version with a new state inherits no handlers, so it would lose ${lost.join(", ")}. ` +
          `Define each again, or drop it with without: ${JSON.stringify(lost)}`
      )
  }

  const keep = <A>(methods: Readonly<Record<string, A>>) =>
    Record.filter(methods, (_, tag) => !without.includes(tag))
  // Otherwise the fix of a handler would open its command to every writer.
  const withRoles = Record.map(own.commands ?? {}, (command, tag) => {
    const role = commands[tag]?.role
    return role === undefined || command?.role !== undefined ? command : { ...command, role }
  })
  const rules = own.allow ?? (without.includes("allow") ? undefined : allow)
  return {
    ...own,
    state: own.state ?? before.state,
    migrate: own.migrate ?? identity,
    ...(rules && { allow: rules }),
    commands: { ...keep(commands), ...withRoles },
    jobs: { ...keep(jobs), ...own.jobs },
    crons: own.crons ?? before.crons ?? {},
    queries: { ...keep(queries), ...own.queries },
    streams: { ...keep(streams), ...own.streams }
  }
}
