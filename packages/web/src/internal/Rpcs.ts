/**
 * The protocol of the socket: a contract as an RpcGroup, in JSON. Pages load this file, so it imports nothing of a node.
 *
 * A command carries its idempotency key and its caller. The call of a query adds it to the socket's live queries until the page
 * interrupts the call, and has no result of its own. The results of all queries arrive together, in the stream {@link states}.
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

/** The states of the socket's live queries. A socket has one such stream at a time; its queries outlast a stream that fails. */
export const states = "~states"

export const StatesRequest = Schema.Struct({
  /** The `index` of the latest state that the page has shown, or 0. No state of the stream is older. */
  after: Schema.Natural,
  /** The idempotency key of a pending command that the page has sent before. The socket's own commands replace it. */
  key: Schema.optionalKey(Schema.String)
})

/** What has changed since the previous state. Together, the latest results of all queries describe the machine at `index`. */
export const State = Schema.Struct({
  index: Schema.Natural,
  /** The earlier results no longer count. Each query gets a new one, in this state or a later one. */
  isFirst: Schema.optionalKey(Schema.Boolean),
  /** The key of the page's pending command, in the first state that includes it. */
  includedKey: Schema.optionalKey(Schema.String),
  results: Schema.Array(
    Schema.Union([
      Schema.Struct({ id: Schema.Int, value: Schema.Any }),
      // A denial or a declared error is a part of the state. After any other error, the query has ended.
      Schema.Struct({ id: Schema.Int, error: Schema.Any, hasEnded: Schema.Boolean })
    ])
  )
})
export type State = typeof State.Type

/** The page chooses `id`, under which the results of this call arrive. */
export const toQuery = (input: Codec) => Schema.Struct({ id: Schema.Int, input })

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

export const toResults = ({ error = Schema.Never, success = Schema.Void }: Method) => ({
  success: success as Codec,
  error: Schema.Union([ApiError, error as Codec])
})

/** The server replaces both Schemas: it validates inputs itself, and has states as JSON text. */
export const make = (
  { commands = {}, queries = {} }: Contract,
  input: (method: Method) => Codec = toInput,
  state: Codec = State
) =>
  RpcGroup.make(
    Rpc.make(whoAmI, { payload: {}, success: CallerId }),
    Rpc.make(states, { payload: StatesRequest, success: state, error: ApiError, stream: true }),
    ...Object.entries(commands).map(([name, method]) =>
      Rpc.make(name as "command", {
        payload: toCommand(input(method)),
        ...toResults(method)
      })
    ),
    ...Object.entries(queries).map(([name, method]) =>
      Rpc.make(name as "query", { payload: toQuery(input(method)), error: ApiError })
    )
  )
