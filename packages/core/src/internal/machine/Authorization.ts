/** Decides what a caller may do, by the `authorize` hook and the roles in a state machine's definition. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Caller from "../../Caller.ts"
import * as CertificateRole from "../../CertificateRole.ts"
import { type AccessDenied, Forbidden, fromReason } from "../../RaftError.ts"
import {
  type Channel,
  invalidCommand,
  type LocalState,
  type ProposeOptions,
  tryEager
} from "../calls/Channel.ts"
import * as CallerHeader from "../model/CallerHeader.ts"
import { type Guard, sessionCall, type Tagged } from "../model/Machine.ts"
import type { AppliedState, StateAt } from "../model/AppliedState.ts"
import type { LocalChannel } from "../server/LocalChannel.ts"
import type { AnyDefinition, Implementation } from "./Implementation.ts"

/** Why a caller may not use a method, or without one, the whole node. The hook is that of the state's version. */
export const checkAccess = (
  { at, variants }: Implementation,
  { state, version }: Omit<StateAt<unknown>, "index">,
  caller: Caller.Caller,
  method?: () => Tagged | undefined
): AccessDenied | undefined => {
  const { authorize } = at(version).definition
  // Without the call first, so that it need not be decoded for a caller who may do everything.
  const denial = authorize?.(state, caller)
  const asked = denial && method?.()
  if (asked === undefined) return denial
  if (asked === sessionCall) return authorize?.(state, caller, asked)
  const { _tag } = asked
  const variant = variants.command.get(_tag) ?? variants.query.get(_tag) ?? variants.stream.get(_tag)
  // The hook of another version would not understand the payload.
  if (variant === undefined || version < variant.since || version > variant.until) return denial
  return authorize?.(state, caller, _tag === variant.name ? asked : { ...asked, _tag: variant.name })
}

/** `undefined` for a machine that lets every client do everything. */
export const makeGuard = (
  { authorize, commands, previous }: AnyDefinition,
  implementation: () => Implementation
): Guard | undefined => {
  const hasRoles = Object.values(commands).some(({ role }) => role !== undefined)
  if (authorize === undefined && !hasRoles && previous?.internals.implementation.machine.guard === undefined)
    return undefined
  return (applied, caller, command) => {
    const { role } = caller
    if (role !== undefined) {
      const { at, variants } = implementation()
      const variant = variants.command.get(command()._tag)
      // A command that this version has dropped still runs until the switch.
      const called =
        variant && (commands[variant.name] ?? at(variant.until).definition.commands[variant.name])
      const needed = called?.role ?? "writer"
      if (!CertificateRole.includes(role, needed)) return new Forbidden({ role, needed })
    }
    return checkAccess(implementation(), applied.current, caller, command)
  }
}

/**
 * Wraps the channel of a node's own process, so that its calls are made on behalf of the current `Caller`. `session` is
 * that channel with its session, which is the node's own and so needs no permission.
 */
export const around = (implementation: Implementation, node: LocalChannel, session: Channel): Channel => {
  const { command: codec, guard, hasAuthorize } = implementation.machine
  if (guard === undefined) return session

  const proposeAs = (caller: Caller.Caller, command: Uint8Array, options: ProposeOptions | undefined) => {
    const { read, view } = node.local()
    const check = (applied: AppliedState) =>
      tryEager(() => guard(applied, caller, () => codec.decode(command)), invalidCommand)
    const send = () =>
      Effect.flatMapEager(
        tryEager(() => (hasAuthorize ? CallerHeader.insert(caller, command) : command), invalidCommand),
        (bytes) => session.propose(bytes, options)
      )
    // A denial is confirmed by a linearizable read, because this node may be behind.
    const confirm = () =>
      Effect.flatMap(Effect.flatten(read(check)), (denial) =>
        denial === undefined ? send() : Effect.fail(fromReason(denial))
      )
    return Effect.flatMapEager(check(view()), (denial) => (denial === undefined ? send() : confirm()))
  }

  const propose: Channel["propose"] = (command, options) =>
    withCaller((caller) =>
      caller === undefined ? session.propose(command, options) : proposeAs(caller, command, options)
    )
  if (!hasAuthorize) return { ...session, propose }

  return {
    ...session,
    propose,
    query: (query, options) => withCaller((caller) => node.query(query, options, caller)),
    subscribe: ({ request }) =>
      Stream.unwrap(
        withCaller((caller) =>
          Effect.succeed(
            node.subscribe({
              request: caller === undefined ? request : () => CallerHeader.insert(caller, request())
            })
          )
        )
      ),
    local: () => {
      const local = node.local()
      return {
        ...local,
        follow: (query) => Stream.unwrap(withCaller((caller) => Effect.succeed(local.follow(query, caller)))),
        read: (f, options) =>
          withCaller((caller) =>
            caller === undefined ? local.read(f, options) : readAs(implementation, local, caller)(f, options)
          )
      }
    }
  }
}

/** Calls `f` with the current caller, or with `undefined` if there is nothing to check. */
const withCaller = <A, E>(
  f: (caller: Caller.Caller | undefined) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Effect.withFiber((fiber) => {
    const caller = fiber.getRef(Caller.Current)
    return f(CallerHeader.isChecked(caller) ? caller : undefined)
  })

/** A `read` that checks the caller against the state that it reads. */
export const readAs =
  (implementation: Implementation, { read }: LocalState, caller: Caller.Caller): LocalState["read"] =>
  (f, options) =>
    Effect.flatten(
      read((applied) => {
        const denial = checkAccess(implementation, applied.current, caller)
        return denial === undefined ? Effect.succeed(f(applied)) : Effect.fail(fromReason(denial))
      }, options)
    )
