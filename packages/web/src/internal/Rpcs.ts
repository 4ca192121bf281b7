/**
 * The protocol between a page and its server: an RpcGroup that is made from a contract, and sent as JSON over
 * a WebSocket. `SocketHandler` implements it, and the files in `page` call it. It has these RPCs:
 *
 * - {@link hello} tells the page whose login the socket has.
 * - Each command has an RPC with its name, whose result is the command's reply.
 * - Each query has an RPC with its name, which adds it to the socket's live queries until the page interrupts
 *   the call. That call has no result of its own.
 * - {@link states} streams the results of all these live queries together. Each of its items is a _state_,
 *   after which all results describe the state machine at the same log index.
 * - Each query has a second RPC, named by {@link toOnce}, which answers it a single time.
 *
 * Pages load this file, so it must not import any server code.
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

/** The name of the first call that a page makes on a socket. */
export const hello = "~hello"

/** The id of a web user, or `null` for an anonymous visitor. */
const CallerId = Schema.NullOr(Schema.String)

const Hello = Schema.Struct({
  /**
   * The id of the socket's caller. The page has to ask for it, because it cannot read its own login cookie.
   */
  caller: CallerId,
  /** When the page should replace the socket, which is shortly before the server ends it. */
  renewAfterMillis: Schema.Finite
})
export type Hello = typeof Hello.Type

/** The name of the RPC that answers a query a single time. */
export const toOnce = (query: string) => `~once ${query}`

/**
 * A page sends a command only if it is fewer than this many ahead of its oldest pending one. The server
 * watches the idempotency key of each, to tell the page which state includes it. So this must stay below
 * `QuerySet.maxWatchedKeys` of the core, beyond which the oldest key is dropped.
 */
export const maxSentCommands = 100

/**
 * The largest call that may wait in the server, either in an overload queue or for the command before it. A
 * larger call starts at once. If it is a command that `follows` another one, it is skipped instead.
 */
export const maxWaitingBytes = 16 * 1024

/**
 * The status of a command that was _skipped_: the server did not start it, because the command that it
 * `follows` has not run. The page sends it again. In HTTP, 424 is "Failed Dependency".
 */
export const skippedStatus = 424

/**
 * Whether a command that has failed with this error was nevertheless run by the state machine, so that its
 * result is final and the next command may follow. That is so for a declared error, for a violated constraint
 * (409), and for a reply that is too large (410).
 */
export const hasRun = (error: unknown): boolean =>
  !Predicate.isTagged(error, "ApiError") || [409, 410].includes((error as ApiError).status)

/**
 * The name of the RPC that streams the states of the socket's live queries. A socket has one such stream at a
 * time. If it fails, the queries stay, and the page can open another stream for them.
 */
export const states = "~states"

/** The payload of the call that opens the stream `states`. */
export const StatesRequest = Schema.Struct({
  /** The `index` of the latest state that the page has shown, or 0. No state of the stream is older. */
  after: Schema.Natural,
  /**
   * The idempotency keys of the commands that the page has already sent, but does not know to have run. The
   * stream reports each in `includedKeys` once it has been applied.
   */
  keys: Schema.optionalKey(Schema.Array(Schema.String).check(Schema.isMaxLength(maxSentCommands)))
})

/**
 * A patch is not validated. A page trusts its server, and decodes the patched answer with the query's Schema
 * anyway.
 */
const AnyPatch: Schema.Codec<Patch> = Schema.Any

/**
 * An item of the stream `states`. It has only what has changed since the previous one. Together, the latest
 * results of all queries describe the state machine at the log index `index`.
 */
export const State = Schema.Struct({
  index: Schema.Natural,
  /**
   * The stream begins, or has started over at another node, so the page must forget the earlier results. Each
   * query gets a new one, in this state or a later one.
   */
  isFirst: Schema.optionalKey(Schema.Boolean),
  /** One of the queries is slow, and has held this state back. */
  isSlow: Schema.optionalKey(Schema.Boolean),
  /** The idempotency keys of the page's commands that this state is the first to include. */
  includedKeys: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The new results. Each has the `id` that the page gave its query. */
  results: Schema.Array(
    Schema.Union([
      // The whole answer.
      Schema.Struct({ id: Schema.Int, value: Schema.Any }),
      // A `Patch` for the previous answer of this query in this stream.
      Schema.Struct({ id: Schema.Int, patch: AnyPatch }),
      // After a denial or a declared error, the query stays live, and a later state may bring an answer.
      // After any other error, `hasEnded` is true, and the page must add the query again.
      Schema.Struct({ id: Schema.Int, error: Schema.Any, hasEnded: Schema.Boolean })
    ])
  )
})
export type State = typeof State.Type

/**
 * The payload of the call that adds a live query. The page chooses the `id`, under which the results arrive.
 * Here and below, `input` is the JSON of the method's own payload, which `WebCalls` validates.
 */
export const Query = Schema.Struct({ id: Schema.Int, input: Schema.Any })

/** The payload of a query that is answered a single time. */
export const Once = Schema.Struct({ input: Schema.Any })

/** The payload of a command. */
export const Command = Schema.Struct({
  /** The idempotency key, which is the same in each attempt. */
  key: Schema.String,
  /**
   * The id of the user who made the command. The server refuses it on anyone else's socket, so that a retry
   * after a change of login does not run as the new user. Only a client whose credentials cannot change may
   * leave it out.
   */
  caller: Schema.optionalKey(CallerId),
  /**
   * The key of the previous command on this socket. This command starts only when that one has run, and is
   * skipped if that one ends without having run.
   */
  follows: Schema.optionalKey(Schema.String),
  input: Schema.Any
})

/**
 * The Schema with which a page builds and encodes the `input` of a method. A field with a constructor default
 * becomes optional, and `suspend` hides that default from the Schema's constructor. Only the server fills it
 * in, so that a retry has the same input even if the default differs each time.
 */
export const toInput = ({ payload = {} }: Method) => {
  const fields = (Schema.isSchema(payload) ? payload.fields : payload) as Record<string, Codec>
  const hideDefault = (field: Codec): Codec =>
    field.ast.context?.constructorDefault === undefined
      ? field
      : Schema.optionalKey(Schema.suspend(() => field))
  return Schema.Struct(Record.map(fields, hideDefault))
}

/**
 * The Schemas of a method's results. Besides its declared errors, each method can fail with an `ApiError`.
 */
export const toResults = ({ error = Schema.Never, success = Schema.Void }: Method) => ({
  success: success as Codec,
  error: Schema.Union([ApiError, error as Codec])
})

/**
 * Makes the RpcGroup of a contract. The server passes `Schema.String` as `stateSchema`, because it has
 * already rendered its states as JSON text.
 *
 * The names of the methods are known only at run time. They are cast to "command", "query" and "once", so
 * that each kind of RPC still has its own type.
 */
export const make = ({ commands = {}, queries = {} }: Contract, stateSchema: Codec = State) =>
  RpcGroup.make(
    Rpc.make(hello, { payload: {}, success: Hello }),
    Rpc.make(states, { payload: StatesRequest, success: stateSchema, error: ApiError, stream: true }),
    ...Object.entries(commands).map(([name, method]) =>
      Rpc.make(name as "command", { payload: Command, ...toResults(method) })
    ),
    ...Object.entries(queries).flatMap(([name, method]) => [
      Rpc.make(name as "query", { payload: Query, error: ApiError }),
      Rpc.make(toOnce(name) as "once", { payload: Once, ...toResults(method) })
    ])
  )
