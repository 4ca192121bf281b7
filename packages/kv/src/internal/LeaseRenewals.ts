/**
 * Renews many leases with one log entry, for a server on a node that receives them in bursts, such as that of
 * etcd's API. Each lease gets the result that `leases.renew` would give it, except that a missing lease has
 * the TTL 0 instead of an error.
 */
import { specificOf } from "@effect-raft/core/RaftError"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { KvError } from "../KvError.ts"
import { KvMachine } from "../KvMachine.ts"
import * as Errors from "./Errors.ts"
import * as LeaseHolder from "./LeaseHolder.ts"
import type { LeaseId } from "./store/LeaseId.ts"

export { maxRenewals } from "./machine/LeaseCommand.ts"

/**
 * Renews up to `maxRenewals` leases as the current caller. Returns for each, in the same order, its TTL in
 * milliseconds or the reason why it was not renewed.
 */
export type RenewAll = (
  leases: ReadonlyArray<LeaseId>
) => Effect.Effect<ReadonlyArray<Result.Result<number, KvError>>>

/** The version of `KvMachine` that has introduced `LeaseKeepAliveAll`. */
const neededVersion = 1

/** The most renewals of one call that run at a time, if each needs a command of its own. */
const concurrency = 64

export const make: Effect.Effect<RenewAll, never, KvMachine | RaftNode.Of<KvMachine>> = Effect.gen(
  function* () {
    const machine = yield* KvMachine
    const node = yield* KvMachine.Node
    const { renew } = LeaseHolder.operations(machine)

    const renewEach: RenewAll = (leases) =>
      Effect.forEach(
        leases,
        (lease) => Effect.result(Effect.catchIf(renew(lease), isMissing, () => Effect.succeed(0))),
        { concurrency }
      )

    const renewTogether: RenewAll = (leases) =>
      Effect.matchEffect(Errors.write(machine.LeaseKeepAliveAll({ leases }, { exactlyOnce: false })), {
        onSuccess: (ttls) => Effect.succeed(ttls.map(Result.succeed)),
        onFailure: (error) =>
          // One forbidden lease or invalid id has the whole command refused, and must not cost the others
          // their renewal.
          error.reason._tag === "Denied" || error.reason._tag === "InvalidInput"
            ? renewEach(leases)
            : Effect.succeed(leases.map(() => Result.fail(error)))
      })

    /** The version that this node ran when it was last asked. It never decreases. */
    let version = 0
    return Effect.fnUntraced(function* (leases) {
      if (leases.length === 1) return yield* renewEach(leases)
      // Just trying the command would be unsafe. If this node expects a switch that the leader does not make,
      // the command would wait for it until the request timeout, while the leases run out.
      if (version < neededVersion) version = (yield* node.status).version
      return yield* version < neededVersion ? renewEach(leases) : renewTogether(leases)
    })
  }
)

/** Whether the lease has expired, was revoked or never granted, or its id is invalid. */
export const isMissing = ({ reason }: KvError): boolean =>
  reason._tag === "LeaseNotFound" || specificOf(reason)._tag === "InvalidLeaseId"
