/**
 * Finds the user in the header `Authorization`: `Basic` with a password, or a token, with or without
 * `Bearer`.
 */
import * as Caller from "@effect-raft/core/Caller"
import type { AccessDenied } from "@effect-raft/core/RaftError"
import type { Consistency } from "@effect-raft/core/StateMachine"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Auth } from "../../Auth.ts"
import type { KvError } from "../../KvError.ts"
import { KvMachine, type KvState } from "../../KvMachine.ts"
import * as Errors from "../Errors.ts"
import * as CallerId from "../auth/CallerId.ts"
import { parseAuthorization } from "../auth/Logins.ts"
import * as Failures from "./Failures.ts"

export const layer = Layer.effectDiscard(
  Effect.gen(function* () {
    const auth = yield* Auth
    const node = yield* KvMachine.Node
    const server = yield* NodeHttp.Server
    /**
     * A password is checked once for each connection. A cache for all of them would let an attacker guess
     * faster.
     */
    const checked = new WeakMap<object, { readonly authorization: string; readonly caller: Caller.Caller }>()

    const isCurrent = ({ id }: Caller.Caller) => {
      const { epoch, name } = CallerId.parse(id ?? "")
      return Effect.mapError(
        node.read(({ store }) => store.auth.users.get(name)?.epoch === epoch, { consistency: "stale" }),
        Errors.ofRead
      )
    }

    const identify = Effect.fnUntraced(function* (asked: Parameters<NodeHttp.Authenticator>[0]) {
      const { address, authorization, connection, owner } = asked
      const before = checked.get(connection)
      if (before?.authorization === authorization && (yield* isCurrent(before.caller))) return before.caller
      const given = parseAuthorization(authorization)
      const caller = yield* auth.identify({
        ...given,
        address,
        certificateName: owner.id ?? undefined,
        role: owner.role
      })
      if (given.user !== undefined && caller.id !== owner.id)
        checked.set(connection, { authorization, caller })
      return caller
    })

    yield* server.authenticateWith((asked) => Effect.mapError(identify(asked), Failures.ofAccess))
  })
)

/** Reads the node's state if `checkAccess` allows it for the caller of the request. */
export const read = <A>(
  node: (typeof KvMachine.Node)["Service"],
  checkAccess: (state: KvState, caller: Caller.Caller) => AccessDenied | undefined,
  f: (state: KvState) => A,
  options?: { readonly consistency?: Consistency }
): Effect.Effect<A, KvError> =>
  Caller.Current.use((caller = Caller.anonymous) =>
    Effect.matchEffect(
      node.read((state) => {
        const denial = checkAccess(state, caller)
        return denial === undefined ? Effect.succeed(f(state)) : Effect.fail(Errors.denied(denial))
      }, options),
      { onSuccess: (result) => result, onFailure: (error) => Effect.fail(Errors.ofRead(error)) }
    )
  )
