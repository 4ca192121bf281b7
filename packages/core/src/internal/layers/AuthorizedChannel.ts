/** Applies a machine's rules of access to the calls of the node's own process. `server/ClientGuard` does it for clients. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Caller from "../../Caller.ts"
import { fromReason } from "../../RaftError.ts"
import {
  type Channel,
  invalidCommand,
  type LocalState,
  type ProposeOptions,
  tryEager
} from "../calls/Channel.ts"
import * as CallerHeader from "../model/CallerHeader.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { LocalChannel } from "../server/LocalChannel.ts"
import type { Machine } from "../machine/Machine.ts"
import { checkAccess, checkProposal } from "../machine/Authorization.ts"

/**
 * Wraps the channel of a node's own process, so that its calls are made on behalf of the current `Caller`. `session` is
 * that channel with its session, which is the node's own and so needs no permission.
 */
export const withAuthorization = (machine: Machine, node: LocalChannel, session: Channel): Channel => {
  const { command: codec, hasGuard, needsCaller } = machine
  if (!hasGuard) return session

  const proposeAs = (caller: Caller.Caller, command: Uint8Array, options: ProposeOptions | undefined) => {
    const { read, view } = node.local()
    const check = (applied: AppliedState) =>
      tryEager(() => checkProposal(machine, applied, caller, () => codec.decode(command)), invalidCommand)
    const send = () =>
      Effect.flatMapEager(
        tryEager(() => (needsCaller ? CallerHeader.insert(caller, command) : command), invalidCommand),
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
  if (!needsCaller) return { ...session, propose }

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
            caller === undefined ? local.read(f, options) : readAs(machine, local, caller)(f, options)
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
  (machine: Machine, { read }: LocalState, caller: Caller.Caller): LocalState["read"] =>
  (f, options) =>
    Effect.flatten(
      read((applied) => {
        const denial = checkAccess(machine, applied.current, caller)
        return denial === undefined ? Effect.succeed(f(applied)) : Effect.fail(fromReason(denial))
      }, options)
    )
