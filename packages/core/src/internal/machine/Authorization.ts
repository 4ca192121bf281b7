/** Decides what a caller may do, by the `authorize` functions and the roles in a state machine's definition. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Caller from "../../Caller.ts"
import * as CertificateRole from "../../CertificateRole.ts"
import { type AccessDenied, Forbidden, fromReason, type RaftError } from "../../RaftError.ts"
import * as CallerHeader from "../model/CallerHeader.ts"
import type { Guard } from "../model/Machine.ts"
import type { Tagged } from "./Codecs.ts"
import type { History, StateAt } from "./History.ts"
import type { AnyDefinition, Implementation } from "./Implementation.ts"

/** Why a caller may not use a method, or without one, the whole node. The rules are those of the state's version. */
export const denialOf = (
  { at, variants }: Implementation,
  { state, version }: Omit<StateAt<unknown>, "index">,
  caller: Caller.Caller,
  method?: () => Tagged | undefined
): AccessDenied | undefined => {
  const { authorize, commands, queries, streams } = at(version).definition
  const denial = authorize?.(state, caller)
  const asked = denial && method?.()
  if (asked === undefined) return denial
  const { _tag } = asked
  const variant = variants.command.get(_tag) ?? variants.query.get(_tag) ?? variants.stream.get(_tag)
  // The rule of another version would not understand the payload.
  if (variant === undefined || version < variant.since || version > variant.until) return denial
  const rule = (commands[variant.name] ?? queries?.[variant.name] ?? streams?.[variant.name])?.authorize
  return rule === undefined ? denial : rule(state, asked, caller)
}

/** `undefined` for a machine that lets every client do everything. */
export const guardOf = (
  { authorize, commands }: AnyDefinition,
  implementation: () => Implementation
): Guard<Tagged, History<unknown>> | undefined => {
  if (authorize === undefined && Object.values(commands).every(({ role }) => role === undefined))
    return undefined
  return (history, caller, command) => {
    const { role } = caller
    if (command !== undefined && role !== undefined) {
      const name = implementation().variants.command.get(command()._tag)?.name ?? ""
      const needed = commands[name]?.role ?? "writer"
      if (!CertificateRole.includes(role, needed)) return new Forbidden({ role, needed })
    }
    return denialOf(implementation(), history.current, caller, command)
  }
}

/** Calls `f` with the current caller, or with `undefined` if there is nothing to check. */
export const withCaller = <A, E>(
  { machine }: Implementation,
  f: (caller: Caller.Caller | undefined) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Effect.withFiber((fiber) => {
    const caller = machine.guard && fiber.getRef(Caller.Current)
    return f(CallerHeader.isChecked(caller) ? caller : undefined)
  })

export const streamWithCaller = <A, E>(
  implementation: Implementation,
  f: (caller: Caller.Caller | undefined) => Stream.Stream<A, E>
): Stream.Stream<A, E> => Stream.unwrap(withCaller(implementation, (caller) => Effect.sync(() => f(caller))))

type Read<Options> = <A>(
  look: (history: History<unknown>) => A,
  options: Options
) => Effect.Effect<A, RaftError>

/** A `read` that checks the caller against the state that it reads. */
export const checkedRead = <Options>(
  implementation: Implementation,
  read: Read<Options>,
  caller: Caller.Caller | undefined,
  query?: Tagged
): Read<Options> =>
  caller === undefined
    ? read
    : (look, options) =>
        Effect.flatten(
          read((history) => {
            const denial = denialOf(implementation, history.current, caller, () => query)
            return denial === undefined ? Effect.succeed(look(history)) : Effect.fail(fromReason(denial))
          }, options)
        )
