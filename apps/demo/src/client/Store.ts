/**
 * The key-value store for the commands, over HTTP or the native protocol. Errors carry their exit code.
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { Kv } from "@effect-raft/kv/Kv"
import type { KvError } from "@effect-raft/kv/KvError"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Admin from "@effect-raft/node/Admin"
import type * as Endpoint from "@effect-raft/node/Endpoint"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as ClientEndpoint from "./ClientEndpoint.ts"
import * as ExitCode from "./ExitCode.ts"
import { failureOf, type Nodes, statusMillis } from "./Operator.ts"
import type * as TlsFlags from "./TlsFlags.ts"
import * as UserFlag from "./UserFlag.ts"

/** Calls the store at these nodes. */
export const use = <A>(
  nodes: Nodes,
  f: (kv: Kv["Service"]) => Effect.Effect<A, KvError>
): Effect.Effect<A, ExitCode.CommandFailed> => run(nodes, Kv.use(f))

/**
 * Runs an effect with the store at these nodes, unless they belong to several clusters. After the first node has named its
 * cluster, the others have `graceMillis` to do so. The default is short, so that a silent node does not slow every command.
 */
export const run = <A, R>(
  nodes: Nodes,
  effect: Effect.Effect<A, KvError | ExitCode.CommandFailed, R | Kv>,
  graceMillis = 50
): Effect.Effect<A, ExitCode.CommandFailed, Exclude<R, Kv>> =>
  Effect.gen(function* () {
    yield* requireHttpForUser(nodes)
    const { timeoutMillis } = nodes
    const askMillis = Math.min(statusMillis, Math.floor((timeoutMillis ?? Infinity) / 2))
    const [took, clusterId] = yield* Effect.timed(commonCluster(nodes, askMillis, graceMillis))
    // The wait for silent nodes is a part of the timeout. A timer may be a millisecond early.
    const isSilent = clusterId === undefined && askMillis > 1 && Duration.toMillis(took) >= askMillis - 1
    const remainingMillis =
      isSilent && timeoutMillis !== undefined ? timeoutMillis - askMillis : timeoutMillis
    return yield* Effect.provide(effect, layer({ ...nodes, clusterId, timeoutMillis: remainingMillis })).pipe(
      Effect.mapError(commandFailed),
      Effect.mapError((error) => (isSilent ? withSilence(error, askMillis) : error))
    )
  }).pipe(Effect.mapError((error) => withTlsHint(commandFailed(error), nodes.tls)))

const withSilence = (error: ExitCode.CommandFailed, millis: number): ExitCode.CommandFailed =>
  error.exitCode === ExitCode.unavailable
    ? new ExitCode.CommandFailed({
        message: `${error.message}. Before that, no endpoint named its cluster within ${millis} ms`,
        exitCode: error.exitCode
      })
    : error

const requireHttpForUser = ({ endpoints, user }: Nodes): Effect.Effect<void, ExitCode.CommandFailed> =>
  user !== undefined && endpoints.every(ClientEndpoint.is)
    ? Effect.fail(
        ExitCode.misuse(
          "the native protocol identifies a user only by a certificate: give --tls-cert instead of --user, or an HTTP endpoint"
        )
      )
    : Effect.void

const layer = ({
  clusterId,
  endpoints,
  timeoutMillis,
  tls,
  user
}: Nodes): Layer.Layer<Kv, Endpoint.EndpointsInvalid | InvalidOptions | ExitCode.CommandFailed> =>
  Kv.layer.pipe(
    Layer.provide(
      endpoints.every(ClientEndpoint.is)
        ? // A command of the command line is a single call, for which a session would triple the log entries.
          ClientEndpoint.layerNative(KvMachine, {
            endpoints,
            clusterId,
            timeoutMillis,
            tls,
            exactlyOnce: false
          })
        : KvHttp.layerClient({ endpoints, clusterId, timeout: timeoutMillis }).pipe(
            Layer.provide(UserFlag.layer(user)),
            Layer.provide(ClientEndpoint.layerHttp(tls))
          )
    )
  )

/** The configured cluster, or else that of all endpoints that answer. */
const commonCluster = Effect.fnUntraced(function* (nodes: Nodes, askMillis: number, graceMillis: number) {
  const { clusterId, endpoints, tls } = nodes
  if (clusterId !== undefined || endpoints.length === 1) return clusterId
  const answered = yield* Latch.make()
  const late = Effect.as(answered.whenOpen(Effect.sleep(graceMillis)), [])
  const ask = Effect.fnUntraced(function* (endpoint: string) {
    const answer = yield* ClientEndpoint.clusterAt(endpoint, tls, askMillis)
    if (answer.clusterId !== null) yield* answered.open
    return [answer]
  })
  const answers = yield* Effect.forEach(endpoints, (endpoint) => Effect.raceFirst(ask(endpoint), late), {
    concurrency: 16
  })
  return yield* Effect.mapError(Admin.clusterOf(answers.flat()), (error) => failureOf(error))
})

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
  error: KvError | Endpoint.EndpointsInvalid | InvalidOptions | ExitCode.CommandFailed
): ExitCode.CommandFailed => {
  switch (error._tag) {
    case "CommandFailed":
      return error
    case "EndpointsInvalid":
    case "InvalidOptions":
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
  FutureRevision: ExitCode.failed,
  LeaseInvalid: ExitCode.usage,
  LeaseIdInvalid: ExitCode.usage,
  LeaseExists: ExitCode.failed,
  LeaseNotFound: ExitCode.failed,
  LeaseFull: ExitCode.failed,
  TooManyLeases: ExitCode.failed,
  LeaseLost: ExitCode.failed,
  LockBusy: ExitCode.failed,
  TooManyOperations: ExitCode.usage,
  DuplicateKey: ExitCode.usage,
  KeyNotFound: ExitCode.failed,
  RangeTooLarge: ExitCode.failed,
  ResultTooLarge: ExitCode.failed,
  StoreFull: ExitCode.failed,
  SchemaMismatch: ExitCode.failed,
  Forbidden: ExitCode.usage,
  AccessDenied: ExitCode.usage,
  Refused: ExitCode.usage,
  Unavailable: ExitCode.unavailable,
  OutcomeUnknown: ExitCode.outcomeUnknown
}
