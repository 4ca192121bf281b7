/**
 * The handlers of leases.
 *
 * A `GET` must not add an entry to the log, because a client that may only read could fill it. So the remaining time of a lease is as of the
 * last command for leases, which is at most a second old (`LeaseExpiry`).
 */
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Kv } from "../../Kv.ts"
import { KvMachine } from "../../KvMachine.ts"
import * as Rules from "../auth/Rules.ts"
import * as LeaseCommand from "../machine/LeaseCommand.ts"
import type { Leases } from "../store/Leases.ts"
import * as Authentication from "./Authentication.ts"
import * as Failures from "./Failures.ts"
import { KvApi } from "./KvApi.ts"

export const layer = HttpApiBuilder.group(
  KvApi,
  "leases",
  Effect.fnUntraced(function* (handlers) {
    const { leases } = yield* Kv
    const node = yield* KvMachine.Node
    const read = <Payload, A>(rule: Rules.Rule<Payload>, payload: Payload, f: (leases: Leases) => A) =>
      Authentication.read(
        node,
        (state, caller) => rule(state, payload, caller),
        ({ store }) => f(store.leases)
      ).pipe(Effect.mapError(Failures.ofAccess))
    return handlers.handleAll({
      grant: ({ payload: { ttlMillis } }) =>
        Effect.mapBoth(leases.grant(ttlMillis), {
          onSuccess: (lease) => ({ lease }),
          onFailure: Failures.ofWrite
        }),
      list: () => read(Rules.onlyRoot, {}, (all) => ({ leases: Array.from(all.all(), ({ id }) => id) })),
      show: Effect.fnUntraced(function* ({ params }) {
        const found = yield* read(Rules.readLease, params, (all) => {
          const lease = all.get(params.lease)
          return lease && LeaseCommand.statusOf(lease, all.time)
        })
        return found ?? (yield* Effect.fail(Failures.leaseNotFound(params.lease)))
      }),
      renew: ({ params: { lease } }) =>
        Effect.mapError(Effect.as(leases.renew(lease), { lease }), Failures.ofWrite),
      revoke: ({ params: { lease } }) =>
        Effect.mapError(Effect.as(leases.revoke(lease), { lease }), Failures.ofWrite)
    })
  })
)
