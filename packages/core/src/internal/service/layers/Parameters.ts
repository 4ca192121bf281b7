/**
 * The Schemas of the parameters of the public methods of nodes and state machines; see
 * `raft/layer/Arguments.ts`. The payloads of commands and queries have the Schemas of their state machine.
 */
import * as Schema from "effect/Schema"
import { maxIdBytes } from "../../../Caller.ts"
import { CertificateRole } from "../../../CertificateRole.ts"
import { fromReason } from "../../../RaftError.ts"
import * as Arguments from "../../raft/layer/Arguments.ts"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import { ScheduledItem } from "../../machines/model/RaftStatus.ts"
import { expectedKey, keyPattern } from "../../machines/model/IdempotencyKey.ts"
import { Callback } from "../../util/OptionSchema.ts"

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
  ...Arguments.administration,
  read: Schema.Struct({ f: Callback, ...query.fields }),
  requireOperator: Schema.Struct({ caller: Caller, ...query.fields }),
  committed: Schema.Struct({ options: Schema.Struct({ from: LogIndex }) }),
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

export const validate = Arguments.makeValidate(parameters, fromReason)
