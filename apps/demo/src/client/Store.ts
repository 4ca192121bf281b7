/**
 * The key-value store for the commands, over HTTP or the native protocol. Errors carry their exit code.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvClient from "@effect-raft/kv/KvClient"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Endpoint from "@effect-raft/kv/http/Endpoint"
import type { Status } from "@effect-raft/kv/http/KvApi"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as ClientEndpoint from "./ClientEndpoint.ts"
import * as ExitCode from "./ExitCode.ts"
import type * as TlsFlags from "./TlsFlags.ts"

export type NodeStatus = typeof Status.Type

/** The nodes to ask, and the time limit for all attempts. */
export interface Nodes {
  readonly endpoints: ReadonlyArray<string>
  readonly timeoutMillis?: number
  /** The flags that name this client's certificate. */
  readonly tls?: TlsFlags.Flags
}

/** Calls the store at these nodes. */
export const use = <A>(
  nodes: Nodes,
  f: (kv: Kv["Service"]) => Effect.Effect<A, KvError>
): Effect.Effect<A, ExitCode.CommandFailed> => run(nodes, Kv.use(f))

/** Runs an effect with the store at these nodes. */
export const run = <A, R>(
  { endpoints, timeoutMillis, tls }: Nodes,
  effect: Effect.Effect<A, KvError | ExitCode.CommandFailed, R | Kv>
): Effect.Effect<A, ExitCode.CommandFailed, Exclude<R, Kv>> =>
  effect.pipe(
    Effect.provide(
      endpoints.every(ClientEndpoint.is)
        ? ClientEndpoint.layerNative({ endpoints, timeoutMillis, tls })
        : KvClient.layer({ endpoints, ...(timeoutMillis === undefined ? {} : { timeoutMillis }) }).pipe(
            Layer.provide(ClientEndpoint.layerHttp(tls))
          )
    ),
    Effect.mapError(commandFailed),
    Effect.mapError((error) => withTlsHint(error, tls))
  )

/** Commands trust only public authorities if no flag names another one. */
const withTlsHint = (
  error: ExitCode.CommandFailed,
  tls: TlsFlags.Flags | undefined
): ExitCode.CommandFailed =>
  /https:.*certificate/.test(error.message) && (tls === undefined || Option.isNone(tls.authority))
    ? new ExitCode.CommandFailed({
        message: `${error.message}. If the nodes have certificates of your own authority, give --tls-cert, --tls-key and --tls-ca`,
        exitCode: error.exitCode
      })
    : error

const commandFailed = (
  error: KvError | Endpoint.EndpointsInvalid | ExitCode.CommandFailed
): ExitCode.CommandFailed => {
  switch (error._tag) {
    case "CommandFailed":
      return error
    case "EndpointsInvalid":
      return ExitCode.misuse(error.message)
    case "KvError":
      return new ExitCode.CommandFailed({ message: error.message, exitCode: exitCodes[error.reason._tag] })
  }
}

const exitCodes: Readonly<Record<KvError["reason"]["_tag"], number>> = {
  ConditionFailed: ExitCode.failed,
  KeyInvalid: ExitCode.usage,
  RevisionInvalid: ExitCode.usage,
  LimitInvalid: ExitCode.usage,
  ValueTooLarge: ExitCode.usage,
  Compacted: ExitCode.failed,
  LeaseInvalid: ExitCode.usage,
  LeaseNotFound: ExitCode.failed,
  LeaseFull: ExitCode.failed,
  TooManyLeases: ExitCode.failed,
  LeaseLost: ExitCode.failed,
  TooManyOperations: ExitCode.usage,
  DuplicateKey: ExitCode.usage,
  KeyNotFound: ExitCode.failed,
  RangeTooLarge: ExitCode.failed,
  ResultTooLarge: ExitCode.failed,
  StoreFull: ExitCode.failed,
  SchemaMismatch: ExitCode.failed,
  Forbidden: ExitCode.usage,
  Unavailable: ExitCode.unavailable,
  OutcomeUnknown: ExitCode.outcomeUnknown
}

/** The timeout for a node's status. */
const statusMillis = 1_000

/** The status of the node at this URL; `undefined` if it does not answer. */
export const status = (url: string): Effect.Effect<NodeStatus | undefined> =>
  Endpoint.make(url).pipe(
    Effect.flatMap(statusOf),
    Effect.orElseSucceed(() => undefined),
    Effect.provide(FetchHttpClient.layer)
  )

/** The status of a node. */
export const statusOf = ({ request }: Endpoint.KvEndpoint) =>
  request<NodeStatus, never>(({ node }) => node.status({}), statusMillis)

/** The timeouts for the first piece of a backup, and between two pieces. */
const firstPieceMillis = 5_000
const nextPieceMillis = 60_000

/** The bytes of a backup, from the first of these nodes that can make one. They can be read until the scope closes. */
export const backup = Effect.fnUntraced(function* ({ endpoints, timeoutMillis = 10_000, tls }: Nodes) {
  // In the caller's scope: the connection with a certificate must not close before the bytes are read.
  const client = yield* Layer.build(ClientEndpoint.layerHttp(tls))
  const isWithin = yield* Monotonic.within(timeoutMillis)
  return yield* Effect.firstSuccessOf(endpoints.map(beginBackup)).pipe(
    Effect.retry({
      while: (error) => error.exitCode === ExitCode.unavailable && isWithin(),
      schedule: Schedule.spaced(250)
    }),
    Effect.provide(client)
  )
})

const beginBackup = Effect.fnUntraced(function* (endpoint: string) {
  const { request, url } = yield* Effect.mapError(Endpoint.make(endpoint), ({ message }) =>
    ExitCode.misuse(message)
  )
  const bytes = yield* Effect.mapError(
    request(({ node }) => node.backup({}), firstPieceMillis),
    (error) =>
      new ExitCode.CommandFailed({
        message: `No node can make a backup: ${"error" in error ? `${url}: ${error.message}` : error.message}`,
        exitCode: "kind" in error && error.kind === "Refused" ? ExitCode.failed : ExitCode.unavailable
      })
  )
  return bytes.pipe(
    Stream.mapError((error) => brokenOff(url, error.message)),
    Stream.timeoutOrElse({
      duration: nextPieceMillis,
      orElse: () => Stream.fail(brokenOff(url, `no data for ${nextPieceMillis / 1_000} s`))
    })
  )
})

const brokenOff = (endpoint: string, detail: string) =>
  ExitCode.fail(`The backup from ${endpoint} was interrupted: ${detail}. No file was written. Try again`)
