/**
 * The Schemas of the parameters of all public methods, in their order. Types do not protect a node from JavaScript, from a
 * cast, or from a gateway that passes on what it has received, and a turn of the actor trusts the values in its mailbox. So
 * each method validates its arguments first. The fuzzer derives its calls from these Schemas.
 *
 * The payloads of commands and queries have the Schemas of their state machine.
 */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import { maxIdBytes } from "../../../Caller.ts"
import { CertificateRole } from "../../../CertificateRole.ts"
import { fromReason, InvalidArgument, messageOf, type RaftError } from "../../../RaftError.ts"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import { MembershipChange } from "../../raft/model/Membership.ts"
import { NodeId } from "../../raft/model/NodeId.ts"
import { ScheduledItem } from "../../machines/model/RaftStatus.ts"
import { expectedKey, keyPattern } from "../../machines/model/IdempotencyKey.ts"

const Callback = Schema.declare(Predicate.isFunction, { expected: "a function" })

const options = <Fields extends Schema.Struct.Fields>(fields: Fields) =>
  Schema.UndefinedOr(Schema.Struct(fields))

const query = Schema.Struct({
  options: options({ consistency: Schema.optional(Schema.Literals(["linearizable", "lease", "stale"])) })
})

const command = Schema.Struct({
  options: options({
    // Not 0: a session record encodes "no token" as 0, so the command would be applied in any term.
    token: Schema.optional(Schema.Int.check(Schema.isGreaterThan(0))),
    exactlyOnce: Schema.optional(Schema.Boolean),
    failFast: Schema.optional(Schema.Boolean),
    idempotencyKey: Schema.optional(
      Schema.String.check(Schema.isPattern(keyPattern, { expected: expectedKey }))
    )
  })
}).check(
  Schema.makeFilter(({ options }) =>
    options?.failFast === true && (options.token !== undefined || options.exactlyOnce === true)
      ? "failFast sends a command without a session, which a token and exactlyOnce need: leave out one of them"
      : undefined
  )
)

const Caller = Schema.Struct({
  kind: Schema.Literals(["web", "client"]),
  id: Schema.NullOr(Schema.String.check(Schema.isMaxLength(maxIdBytes))),
  role: Schema.optional(CertificateRole)
})

const scheduleSelector = { machine: Schema.optional(Schema.String), name: Schema.optional(Schema.String) }
const itemId = Schema.Struct({ id: Schema.String.check(Schema.isMaxLength(100)) })

export const parameters = {
  // RaftNode and MachineNode
  read: Schema.Struct({ f: Callback, ...query.fields }),
  requireOperator: Schema.Struct({ caller: Caller, ...query.fields }),
  submit: Schema.Struct({ command: Schema.ObjectKeyword }),
  committed: Schema.Struct({ options: Schema.Struct({ from: LogIndex }) }),
  changeMembership: Schema.Struct({ change: MembershipChange }),
  transferLeadership: Schema.Struct({ options: options({ to: Schema.optional(NodeId) }) }),
  scheduled: Schema.Struct({
    options: options({
      ...scheduleSelector,
      state: Schema.optional(ScheduledItem.fields.state),
      limit: Schema.optional(Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 10_000 })))
    })
  }),
  scheduledItem: itemId,
  cancelScheduled: itemId,
  retryScheduled: itemId,
  pauseSchedule: Schema.Struct({ options: options(scheduleSelector) }),
  resumeSchedule: Schema.Struct({ options: options(scheduleSelector) }),
  retryMigration: Schema.Struct({ machine: Schema.String }),
  removeMachine: Schema.Struct({ name: Schema.String }),

  // The methods of a state machine
  command,
  query,
  stream: Schema.Struct({ payload: Callback, options: options({ isMiss: Schema.optional(Callback) }) })
}

type Kind = keyof typeof parameters
type Arguments<K extends Kind> = (typeof parameters)[K]["Type"]

/** Returns a copy of the arguments, so that the caller cannot change them after the check. `method` is for the message. */
export const validate = <K extends Kind>(
  kind: K,
  given: Record<keyof Arguments<K>, unknown>,
  method: string = kind
): Effect.Effect<Arguments<K>, RaftError> =>
  Effect.mapErrorEager(Schema.decodeUnknownEffect(parameters[kind])(given), (error) =>
    fromReason(new InvalidArgument({ method, detail: messageOf(error).replaceAll(/\s*\n\s*/g, " ") }))
  )
