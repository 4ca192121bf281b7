/**
 * A state machine with leases: clients acquire, renew and release resources, and a lease ends without a
 * renewal.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"

/** `holder` is new for each acquisition, so a late copy of a command has no effect on a later lease. */
const asked = { resource: Schema.String, holder: Schema.String }

const Lease = Schema.Struct({
  holder: Schema.String,
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Int
})
type Lease = typeof Lease.Type

export type State = Readonly<Record<string, Lease>>

/**
 * Replaces the lease of a resource, which `change` sees only if it has not ended. Replies with the holder
 * after that.
 */
const update = (
  leases: State,
  resource: string,
  meta: StateMachine.ApplyMeta,
  change: (current: Lease | undefined) => Lease | undefined
) => {
  const { [resource]: known, ...others } = leases
  const next = change(known === undefined || StateMachine.hasLeaseEnded(known, meta) ? undefined : known)
  return {
    state: next === undefined ? others : { ...others, [resource]: next },
    success: next?.holder ?? null
  }
}

const success = Schema.NullOr(Schema.String)

export class Leases extends StateMachine.Service<Leases>()("test/Leases", {
  state: Schema.Record(Schema.String, Lease),
  initial: {},
  commands: {
    Acquire: {
      payload: { ...asked, ttlMillis: Schema.Int },
      success,
      apply: (leases, { holder, resource, ttlMillis }, meta) =>
        update(
          leases,
          resource,
          meta,
          (current) => current ?? { holder, renewedMillis: meta.uptimeMillis, ttlMillis }
        )
    },
    Renew: {
      payload: asked,
      success,
      apply: (leases, { holder, resource }, meta) =>
        update(leases, resource, meta, (current) =>
          current?.holder === holder ? { ...current, renewedMillis: meta.uptimeMillis } : current
        )
    },
    Release: {
      payload: asked,
      success,
      apply: (leases, { holder, resource }, meta) =>
        update(leases, resource, meta, (current) => (current?.holder === holder ? undefined : current))
    }
  }
}) {}

export type Command = StateMachine.CommandOf<typeof Leases>
