/**
 * The protocol of the socket: a contract as an RpcGroup, in JSON. Pages load this file, so it imports nothing
 * of a node.
 *
 * A command carries its idempotency key and its caller, and may name the command that must run before it. The
 * call of a query adds it to the socket's live queries until the page interrupts the call, and has no result
 * of its own. The results of all queries arrive together, in the stream {@link states}.
 */
import type { Contract, Method } from "@effect-raft/core/Contract"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import { ApiError } from "../ApiError.ts"
import type { Patch } from "./Patches.ts"

type Codec = Schema.Codec<unknown, unknown>

/** The first call on a socket. */
export const hello = "~hello"

const CallerId = Schema.NullOr(Schema.String)

const Hello = Schema.Struct({
  /** The id of the socket's caller. A page cannot read it from its cookie. */
  caller: CallerId,
  /** When the page should replace the socket, which is shortly before the server ends it. */
  renewAfterMillis: Schema.Finite
})
export type Hello = typeof Hello.Type

/** The method that asks a query once. */
export const toOnce = (query: string) => `~once ${query}`

/**
 * How far a page may be ahead of its oldest pending command. A query set watches a few more keys than that.
 */
export const maxSentCommands = 100

/** Only a call up to this size may wait in a server, as a command does for the one before it. */
export const maxWaitingBytes = 16 * 1024

/**
 * The status of a command that was not started, because the command before it has not run. The page sends it
 * again.
 */
export const skippedStatus = 424

/**
 * Whether the machine has run a command and refused it: a declared error, a violated constraint, or a reply
 * that is too large.
 */
export const hasRun = (error: unknown): boolean =>
  !Predicate.isTagged(error, "ApiError") || [409, 410].includes((error as ApiError).status)

/**
 * The states of the socket's live queries. A socket has one such stream at a time; its queries outlast a
 * stream that fails.
 */
export const states = "~states"

export const StatesRequest = Schema.Struct({
  /** The `index` of the latest state that the page has shown, or 0. No state of the stream is older. */
  after: Schema.Natural,
  /**
   * The idempotency keys of the commands that the page has sent before, and of which it does not know whether
   * they have run.
   */
  keys: Schema.optionalKey(Schema.Array(Schema.String).check(Schema.isMaxLength(maxSentCommands)))
})

/** A page trusts its server, and decodes the patched answer anyway. */
const AnyPatch: Schema.Codec<Patch> = Schema.Any

/**
 * What has changed since the previous state. Together, the latest results of all queries describe the machine
 * at `index`.
 */
export const State = Schema.Struct({
  index: Schema.Natural,
  /** The earlier results no longer count. Each query gets a new one, in this state or a later one. */
  isFirst: Schema.optionalKey(Schema.Boolean),
  /** One of the queries is slow, and has held this state back. */
  isSlow: Schema.optionalKey(Schema.Boolean),
  /** The keys of the page's commands that this state is the first to include. */
  includedKeys: Schema.optionalKey(Schema.Array(Schema.String)),
  results: Schema.Array(
    Schema.Union([
      Schema.Struct({ id: Schema.Int, value: Schema.Any }),
      // A `Patch` for the previous answer of this query in this stream.
      Schema.Struct({ id: Schema.Int, patch: AnyPatch }),
      // A denial or a declared error is a part of the state. After any other error, the query has ended.
      Schema.Struct({ id: Schema.Int, error: Schema.Any, hasEnded: Schema.Boolean })
    ])
  )
})
export type State = typeof State.Type

/**
 * The page chooses `id`, under which the results of this call arrive. Each `input` is the JSON of a payload.
 */
export const Query = Schema.Struct({ id: Schema.Int, input: Schema.Any })

export const Once = Schema.Struct({ input: Schema.Any })

export const Command = Schema.Struct({
  key: Schema.String,
  /**
   * The id under which the command was made; the server refuses it on a socket of anyone else. Only a client
   * whose credentials cannot change may leave it out.
   */
  caller: Schema.optionalKey(CallerId),
  /**
   * The key of the previous command on this socket. This one runs when that one has, and is skipped if that
   * one does not.
   */
  follows: Schema.optionalKey(Schema.String),
  input: Schema.Any
})

/**
 * Only the server adds constructor defaults, so that a retry has the same input. `suspend` hides them from
 * the client.
 */
export const toInput = ({ payload = {} }: Method) =>
  Schema.Struct(
    Record.map(
      (Schema.isSchema(payload) ? payload.fields : payload) as Record<string, Codec>,
      (field): Codec =>
        field.ast.context?.constructorDefault === undefined
          ? field
          : Schema.optionalKey(Schema.suspend(() => field))
    )
  )

export const toResults = ({ error = Schema.Never, success = Schema.Void }: Method) => ({
  success: success as Codec,
  error: Schema.Union([ApiError, error as Codec])
})

/** The server has its states as JSON text, and replaces their Schema. */
export const make = ({ commands = {}, queries = {} }: Contract, state: Codec = State) =>
  RpcGroup.make(
    Rpc.make(hello, { payload: {}, success: Hello }),
    Rpc.make(states, { payload: StatesRequest, success: state, error: ApiError, stream: true }),
    ...Object.entries(commands).map(([name, method]) =>
      Rpc.make(name as "command", { payload: Command, ...toResults(method) })
    ),
    ...Object.entries(queries).flatMap(([name, method]) => [
      Rpc.make(name as "query", { payload: Query, error: ApiError }),
      Rpc.make(toOnce(name) as "once", { payload: Once, ...toResults(method) })
    ])
  )
