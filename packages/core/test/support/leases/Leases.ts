/**
 * The state machine with which `LeaseRuns` tests `StateMachine.hasLeaseEnded`. Clients acquire, renew and
 * release leases on named resources, and a lease that is not renewed expires.
 *
 * Every command replies with the holder of its resource after the command, or with `null` if the resource is
 * free. From these replies, `LeaseWorkload` works out how long each lease has lasted.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"

/**
 * The fields that all commands have. Clients invent a new `holder` for each acquisition, so a delayed
 * duplicate of a command has no effect on a later lease.
 */
const resourceAndHolder = { resource: Schema.String, holder: Schema.String }

const Lease = Schema.Struct({
  holder: Schema.String,
  /** The `meta.uptimeMillis` of the command that has granted or last renewed the lease. */
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Int
})
type Lease = typeof Lease.Type

/** The lease of each resource. An expired one stays until the next command for its resource. */
export type State = Readonly<Record<string, Lease>>

/**
 * Replaces the lease of a resource with the result of `change`, and replies with the new holder. `undefined`
 * stands for a free resource, and `change` also gets it in place of a lease that has expired.
 */
const update = (
  leases: State,
  resource: string,
  meta: StateMachine.ApplyMeta,
  change: (current: Lease | undefined) => Lease | undefined
) => {
  const { [resource]: stored, ...others } = leases
  const isHeld = stored !== undefined && !StateMachine.hasLeaseEnded(stored, meta)
  const next = change(isHeld ? stored : undefined)
  return {
    state: next === undefined ? others : { ...others, [resource]: next },
    success: next?.holder ?? null
  }
}

const HolderOrNull = Schema.NullOr(Schema.String)

export class Leases extends StateMachine.Service<Leases>()("test/Leases", {
  state: Schema.Record(Schema.String, Lease),
  initial: {},
  commands: {
    Acquire: {
      payload: { ...resourceAndHolder, ttlMillis: Schema.Int },
      success: HolderOrNull,
      apply: (leases, { holder, resource, ttlMillis }, meta) =>
        update(
          leases,
          resource,
          meta,
          (current) => current ?? { holder, renewedMillis: meta.uptimeMillis, ttlMillis }
        )
    },
    Renew: {
      payload: resourceAndHolder,
      success: HolderOrNull,
      apply: (leases, { holder, resource }, meta) =>
        update(leases, resource, meta, (current) =>
          current?.holder === holder ? { ...current, renewedMillis: meta.uptimeMillis } : current
        )
    },
    Release: {
      payload: resourceAndHolder,
      success: HolderOrNull,
      apply: (leases, { holder, resource }, meta) =>
        update(leases, resource, meta, (current) => (current?.holder === holder ? undefined : current))
    }
  }
}) {}

export type Command = StateMachine.CommandOf<typeof Leases>
