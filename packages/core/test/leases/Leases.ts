/** A state machine with leases: clients acquire, renew and release resources, and a lease ends without a renewal. */
import * as Schema from "effect/Schema"
import { hasLeaseEnded } from "../../src/internal/model/Machine.ts"
import * as ReducerMachine from "../fixtures/ReducerMachine.ts"

/** `holder` is new for each acquisition, so a late copy of a command has no effect on a later lease. */
const asked = { resource: Schema.String, holder: Schema.String }

const Command = Schema.TaggedUnion({
  Acquire: { ...asked, ttlMillis: Schema.Int },
  Renew: asked,
  Release: asked
})
export type Command = typeof Command.Type

const Lease = Schema.Struct({
  holder: Schema.String,
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Int
})
type Lease = typeof Lease.Type

export type State = Readonly<Record<string, Lease>>

export class Leases extends ReducerMachine.Service("test/Leases", {
  command: Command,
  /** The holder of the resource after the command. */
  reply: Schema.NullOr(Schema.String),
  state: Schema.Record(Schema.String, Lease),
  initial: {},
  apply: (leases, command, meta) => {
    const { [command.resource]: known, ...others } = leases
    const current = known === undefined || hasLeaseEnded(known, meta) ? undefined : known
    const next = after(current, command, meta.uptimeMillis)
    return {
      state: next === undefined ? others : { ...others, [command.resource]: next },
      reply: next?.holder ?? null
    }
  }
}) {}

const after = (current: Lease | undefined, command: Command, renewedMillis: number): Lease | undefined => {
  const { holder } = command
  if (command._tag === "Acquire") return current ?? { holder, renewedMillis, ttlMillis: command.ttlMillis }
  if (current?.holder !== holder) return current
  return command._tag === "Renew" ? { ...current, renewedMillis } : undefined
}
