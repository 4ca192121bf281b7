/**
 * Runs the functions of a version on the state of the next one, if that state only has more top-level fields.
 *
 * Such a function sees the old fields alone, so it does exactly what it did in its own version. After a
 * command, the old fields come only from the handler's result, and the new ones from the state before. So a
 * handler that builds its state without a spread loses no new field, and one that leaves out an optional
 * field still removes it.
 */
import * as Record from "effect/Record"
import * as Signature from "../model/Signature.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import * as Classes from "./Classes.ts"
import type { AnyStruct } from "./Definition.ts"
import type { AnyCommand, AnyDefinition } from "./Machine.ts"
import * as Results from "./Results.ts"

type State = AnyDefinition["state"]

/**
 * Describes how `later` differs from `earlier` other than by added top-level fields; `undefined` if it does
 * not.
 */
export const findOtherChange = (earlier: State, later: State): string | undefined => {
  if (!Classes.hasFields(earlier) || !Classes.hasFields(later))
    return "the old or the new state is not a Schema.Struct or Schema.Class"
  // Old handlers create instances of the old classes. A node that restores a snapshot would have those of the
  // new ones.
  const nameClass = Classes.makeNamer()
  const toSignature = (state: AnyStruct): Signature.Signature => ({
    ...SchemaSignature.of(
      Record.mapKeys(pick(state.fields, Object.keys(earlier.fields)), (field) => `state.${field}`),
      nameClass
    ),
    // The checks that concern several fields.
    state: SchemaSignature.of({ state: Classes.structOf(state) })["state"]!
  })
  const difference = Signature.difference(toSignature(earlier), toSignature(later))
  return difference && `${difference.path} has a different Schema`
}

const pick = <A>(from: Readonly<Record<string, A>>, fields: ReadonlyArray<string>): Record<string, A> => {
  const picked: Record<string, A> = {}
  for (const field of fields) if (Object.hasOwn(from, field)) picked[field] = from[field]!
  return picked
}

const listFields = (state: State) => (Classes.hasFields(state) ? Object.keys(state.fields) : [])

type Fields = Readonly<Record<string, unknown>>

/**
 * The definition `before` with functions that take the state `later`. {@link findOtherChange} must have found
 * nothing.
 */
export const adapt = (before: AnyDefinition, later: State): AnyDefinition => {
  const { allow, commands, queries = {}, state: earlier } = before
  const oldFields = listFields(earlier)
  const newFields = listFields(later).filter((field) => !oldFields.includes(field))
  const constructOld = Classes.makeConstructor(earlier)
  const constructNew = Classes.makeConstructor(later)
  const toOldState = (state: unknown) => constructOld(pick(state as Fields, oldFields))

  const onOldState =
    <Args extends Array<unknown>, A>(run: (state: unknown, ...args: Args) => A) =>
    (state: unknown, ...args: Args): A =>
      run(toOldState(state), ...args)

  /**
   * A handler must not change its state in place, but here it would change only a copy. Passing the change on
   * keeps the effect that it has in its own version, and in a binary without that version. It also lets the
   * test layers report the mistake.
   */
  const passOnMutations = (oldState: Fields, before: Fields, state: Record<string, unknown>): void => {
    for (const field of oldFields)
      if (!Object.hasOwn(oldState, field)) {
        if (Object.hasOwn(before, field)) delete state[field]
      } else if (!Object.is(oldState[field], before[field])) state[field] = oldState[field]
  }

  const adaptCommand = (command: AnyCommand, tag: string): typeof command => {
    const { apply, checkOutcome } = Results.prepareHandler(tag, command, earlier)
    return {
      ...command,
      ...(command.allow && { allow: onOldState(command.allow) }),
      apply: (state, payload, meta) => {
        const oldState = toOldState(state)
        const before = { ...oldState }
        let outcome: ReturnType<typeof apply>
        try {
          outcome = checkOutcome(oldState, apply(oldState, payload, meta))
        } finally {
          passOnMutations(oldState as Fields, before, state as Fields)
        }
        if (outcome.error !== undefined) return { error: outcome.error }
        // An unchanged state keeps its identity, so that live queries do not run again.
        if (outcome.state === oldState) return { ...outcome, state }
        const fields = { ...pick(outcome.state as Fields, oldFields), ...pick(state as Fields, newFields) }
        return { ...outcome, state: constructNew(fields) }
      }
    }
  }

  // Only a Structure has streams, and it has no fields.
  return {
    ...before,
    state: later,
    ...(allow && {
      allow: {
        operate: onOldState(allow.operate),
        ...(allow.session && { session: onOldState(allow.session) })
      }
    }),
    commands: Record.map(commands, adaptCommand),
    queries: Record.map(queries, (query) => ({
      ...query,
      ...(query.allow && { allow: onOldState(query.allow) }),
      read: onOldState(query.read)
    }))
  }
}
