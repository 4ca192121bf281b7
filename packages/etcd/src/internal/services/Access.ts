/** What the client of a call may do. Every service reaches the store through it. */
import * as Caller from "@effect-raft/core/Caller"
import type { Auth } from "@effect-raft/kv/Auth"
import type { Bounds, Kv } from "@effect-raft/kv/Kv"
import type { KvError } from "@effect-raft/kv/KvError"
import type { KvState } from "@effect-raft/kv/KvMachine"
import * as Effect from "effect/Effect"
import type { EtcdError } from "../protocol/EtcdError.ts"
import type { Call } from "../server/Handlers.ts"
import { ofKv } from "./Backend.ts"

export interface Access {
  /** Runs `use` with the store as this client may use it. */
  readonly withKv: <A>(
    call: Call,
    use: (kv: Kv["Service"]) => Effect.Effect<A, KvError | EtcdError>
  ) => Effect.Effect<A, EtcdError>
  /**
   * `withKv` for the requests of a stream, whose token must be valid only when it opens. They still fail once
   * the user is deleted or has another password.
   */
  readonly openStream: (
    call: Call
  ) => Effect.Effect<
    <A>(use: (kv: Kv["Service"]) => Effect.Effect<A, KvError>) => Effect.Effect<A, EtcdError>,
    EtcdError
  >
  /** Runs methods of `Auth` on behalf of this client. */
  readonly asCaller: <A>(call: Call, effect: Effect.Effect<A, EtcdError>) => Effect.Effect<A, EtcdError>
  /** For calls that show the cluster, but no keys. */
  readonly requireUser: (call: Call) => Effect.Effect<void, EtcdError>
  /** For calls that change the cluster. */
  readonly requireRoot: (call: Call) => Effect.Effect<void, EtcdError>
  /** For watches, which ask before each response: why the client may not read a range in this state. */
  readonly readCheck: (
    call: Call
  ) => Effect.Effect<(state: KvState, range: Bounds) => EtcdError | undefined, EtcdError>
}

export const make = (auth: Auth["Service"]): Access => {
  const identify = ({ owner, token }: Call) =>
    auth.identify({
      // An empty header counts as none.
      token: token?.replace(/^Bearer /, "") || undefined,
      certificateName: owner?.id ?? undefined,
      role: owner?.role
    })
  const withCaller = <A>(call: Call, use: (caller: Caller.Caller) => Effect.Effect<A, KvError | EtcdError>) =>
    Effect.mapError(Effect.flatMap(identify(call), use), (error) =>
      error._tag === "KvError" ? ofKv(error) : error
    )

  return {
    withKv: (call, use) => withCaller(call, (caller) => use(auth.kvFor(caller))),
    openStream: (call) =>
      withCaller(call, (opener) => {
        // Each request identifies the client again, because that extends its token.
        const caller = Effect.orElseSucceed(identify(call), () => opener)
        return Effect.succeed(<A>(use: (kv: Kv["Service"]) => Effect.Effect<A, KvError>) =>
          Effect.mapError(
            Effect.flatMap(caller, (current) => use(auth.kvFor(current))),
            ofKv
          )
        )
      }),
    asCaller: (call, effect) =>
      withCaller(call, (caller) => Effect.provideService(effect, Caller.Current, caller)),
    requireUser: (call) => withCaller(call, auth.requireUser),
    requireRoot: (call) => withCaller(call, auth.requireRoot),
    readCheck: (call) =>
      Effect.matchEffect(identify(call), {
        onSuccess: (caller) =>
          Effect.succeed((state: KvState, range: Bounds) => {
            const error = auth.checkRead(state, caller, range)
            return error && ofKv(error)
          }),
        // As in etcd, each watch is canceled. Then the client gets a new token, and opens another stream.
        onFailure: (error) =>
          error.reason._tag === "Denied" ? Effect.succeed(() => ofKv(error)) : Effect.fail(ofKv(error))
      })
  }
}
