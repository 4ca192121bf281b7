/**
 * The protocol of the socket: a contract as an RpcGroup, in JSON. A command carries its idempotency key and its
 * caller, and a query is a stream of answers. Pages load this file, so it imports nothing of a node.
 */
import type { Contract, Method } from "@effect-raft/core/Contract"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import { ApiError } from "../ApiError.ts"

type Codec = Schema.Codec<unknown, unknown>

/** Returns the id of the socket's caller. A page cannot read it from its cookie. */
export const whoAmI = "~whoAmI"

const CallerId = Schema.NullOr(Schema.String)

/**
 * `caller` is the id under which the command was made; the server refuses it on a socket of anyone else. Only a client whose
 * credentials cannot change may leave it out.
 */
export const toCommand = (input: Codec) =>
  Schema.Struct({ key: Schema.String, caller: Schema.optionalKey(CallerId), input })

/** Only the server adds constructor defaults, so that a retry has the same input. `suspend` hides them from the client. */
const toInput = ({ payload = {} }: Method): Codec =>
  Schema.Struct(
    Record.map((Schema.isSchema(payload) ? payload.fields : payload) as Record<string, Codec>, (field) =>
      field.ast.context?.constructorDefault === undefined
        ? field
        : Schema.optionalKey(Schema.suspend(() => field))
    )
  )

const toResults = ({ error = Schema.Never, success = Schema.Void }: Method) => ({
  success: success as Codec,
  error: Schema.Union([ApiError, error as Codec])
})

/** The server passes `input` to take payloads as they come, because it validates them itself. */
export const make = ({ commands = {}, queries = {} }: Contract, input: (method: Method) => Codec = toInput) =>
  RpcGroup.make(
    Rpc.make(whoAmI, { payload: {}, success: CallerId }),
    ...Object.entries(commands).map(([name, method]) =>
      Rpc.make(name as "command", {
        payload: toCommand(input(method)),
        ...toResults(method)
      })
    ),
    ...Object.entries(queries).map(([name, method]) =>
      Rpc.make(name as "query", { payload: input(method), ...toResults(method), stream: true })
    )
  )
