/**
 * Validates the arguments of public methods. Types do not protect a node from plain JavaScript, a cast, or a
 * gateway that passes on whatever it receives, and the actor trusts the values in its mailbox. So each method
 * has a Schema that lists its parameters in order. The fuzzer derives its calls from these Schemas.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as OptionSchema from "../../util/OptionSchema.ts"
import { InvalidArgument } from "../errors/CallErrors.ts"
import { LogIndex } from "../model/LogIndex.ts"
import { MembershipChange } from "../model/Membership.ts"
import { NodeId } from "../model/NodeId.ts"

/** The methods that both kinds of nodes have. */
export const administration = {
  changeMembership: Schema.Struct({ change: MembershipChange }),
  transferLeadership: Schema.Struct({
    options: Schema.UndefinedOr(Schema.Struct({ to: Schema.optional(NodeId) }))
  })
}

/**
 * The validator returns a copy of the arguments, so that the caller cannot change them after the check.
 * `method` appears in the error message.
 */
export const makeValidate =
  <Methods extends Record<string, Schema.ConstraintDecoder<object>>, E>(
    methods: Methods,
    toError: (reason: InvalidArgument) => E
  ) =>
  <Name extends keyof Methods & string>(
    name: Name,
    given: Record<keyof Methods[Name]["Type"], unknown>,
    method: string = name
  ): Effect.Effect<Methods[Name]["Type"], E> =>
    Effect.mapErrorEager(OptionSchema.decode(methods[name]!, given), ({ message }) =>
      toError(new InvalidArgument({ method, detail: message }))
    )

/** The methods of `Raft` and `OnDiskRaft`. */
export const parameters = {
  ...administration,
  start: Schema.Struct({ command: Schema.Uint8Array }),
  snapshot: Schema.Struct({ index: LogIndex, snapshot: Schema.Uint8Array }),
  propose: Schema.Struct({ command: Schema.Uint8Array }),
  read: Schema.Struct({
    query: Schema.declare(Effect.isEffect, { expected: "an Effect" }),
    options: Schema.UndefinedOr(
      Schema.Struct({ consistency: Schema.optional(Schema.Literals(["linearizable", "stale"])) })
    )
  })
}

export const validate = makeValidate(parameters, (reason) => reason)
