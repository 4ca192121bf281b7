/**
 * Validates the arguments of public methods. Types do not protect a node from plain JavaScript, from a cast,
 * or from a gateway that passes on whatever it receives. And the actor, the fiber that runs Raft's rules,
 * trusts the values that are sent to it. So a call with invalid arguments must fail here, with
 * `InvalidArgument`.
 *
 * Each method has a struct Schema with one field for each of its parameters. Keep the fields in the order of
 * the parameters, because the fuzzer (`tests/security/fuzz/Library.ts`) derives its calls from these
 * Schemas.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as OptionSchema from "../../util/OptionSchema.ts"
import { InvalidArgument } from "../errors/CallErrors.ts"
import { LogIndex } from "../model/LogIndex.ts"
import { MembershipChange } from "../model/Membership.ts"
import { NodeId } from "../model/NodeId.ts"

/** The parameters of the methods that all nodes have, with or without state machines. */
export const administration = {
  changeMembership: Schema.Struct({ change: MembershipChange }),
  transferLeadership: Schema.Struct({
    options: Schema.UndefinedOr(Schema.Struct({ to: Schema.optional(NodeId) }))
  })
}

/**
 * Creates a function that validates the arguments of one call, as in `validate("start", { command })`. It
 * takes the key of the method in `schemas`, the arguments by name, and optionally another name for the method
 * in the error message.
 *
 * That function returns a copy of the arguments, so that the caller cannot change them after the check. The
 * bytes of a `Uint8Array` are not copied.
 */
export const makeValidate =
  <Schemas extends Record<string, Schema.ConstraintDecoder<object>>, E>(
    schemas: Schemas,
    toError: (reason: InvalidArgument) => E
  ) =>
  <Key extends keyof Schemas & string>(
    key: Key,
    args: Record<keyof Schemas[Key]["Type"], unknown>,
    nameInError: string = key
  ): Effect.Effect<Schemas[Key]["Type"], E> =>
    Effect.mapErrorEager(OptionSchema.decode(schemas[key]!, args), ({ message }) =>
      toError(new InvalidArgument({ method: nameInError, detail: message }))
    )

/** The parameters of the methods of `Raft` and `OnDiskRaft`. */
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

/** The validator for `Raft` and `OnDiskRaft`. Its callers wrap the reason in a `RaftError` themselves. */
export const validate = makeValidate(parameters, (reason) => reason)
