/**
 * The key-value store for the commands, on the native client. Errors carry their exit code.
 */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { Kv } from "@effect-raft/kv/Kv"
import type { KvError } from "@effect-raft/kv/KvError"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Admin from "@effect-raft/node/Admin"
import { checkSameCluster } from "@effect-raft/node/unstable"
import type { CredentialsInvalid } from "@effect-raft/transport-tcp/Tls"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as ClientEndpoint from "./ClientEndpoint.ts"
import * as Discovery from "./Discovery.ts"
import * as ExitCode from "../ExitCode.ts"
import { failureOf, type Nodes, statusMillis } from "./Operator.ts"
import * as UserFlag from "../flags/UserFlag.ts"

/** Calls the store at these nodes. */
export const use = <A>(
  nodes: Nodes,
  f: (kv: Kv["Service"]) => Effect.Effect<A, KvError>
): Effect.Effect<A, ExitCode.CommandFailed> => run(nodes, Kv.use(f))

/**
 * Runs an effect with the store at these nodes, unless they belong to several clusters. After the first node
 * has named its cluster, the others have `graceMillis` to do so. The default is short, so that a silent node
 * does not slow every command.
 */
export const run = <A, R>(
  nodes: Nodes,
  effect: Effect.Effect<A, KvError | ExitCode.CommandFailed, R | Kv>,
  graceMillis = 50
): Effect.Effect<A, ExitCode.CommandFailed, Exclude<R, Kv>> =>
  Effect.gen(function* () {
    const http = yield* Layer.build(ClientEndpoint.layerHttp(nodes.tls))
    const given = yield* Effect.provideContext(Effect.forEach(nodes.endpoints, Admin.makeNode), http)
    const { timeoutMillis = 10_000 } = nodes
    const askMillis = Math.min(statusMillis, Math.floor(timeoutMillis / 2))
    const [took, { clusterId, ordered }] = yield* Effect.timed(
      survey(given, nodes.clusterId, askMillis, graceMillis)
    )
    // The wait for silent nodes is a part of the timeout. A timer may be a millisecond early.
    const isSilent = clusterId === undefined && askMillis > 1 && Duration.toMillis(took) >= askMillis - 1
    const remainingMillis = isSilent ? timeoutMillis - askMillis : timeoutMillis
    const unanswered = new Map<string, string>()
    return yield* Effect.provide(
      effect,
      layer(ordered, { ...nodes, clusterId }, remainingMillis, unanswered)
    ).pipe(
      Effect.mapError(commandFailed),
      Effect.mapError((error) =>
        unanswered.size > 0 ? explainUnavailable(error, Discovery.describeUnanswered(unanswered)) : error
      ),
      Effect.mapError((error) =>
        isSilent
          ? explainUnavailable(error, `Before that, no endpoint reported its cluster within ${askMillis} ms`)
          : error
      )
    )
  }).pipe(
    Effect.scoped,
    Effect.mapError((error) => withTlsHint(commandFailed(error), nodes))
  )

const explainUnavailable = (error: ExitCode.CommandFailed, detail: string): ExitCode.CommandFailed =>
  error.exitCode === ExitCode.unavailable
    ? new ExitCode.CommandFailed({
        message: `${error.message}. ${detail}`,
        exitCode: error.exitCode
      })
    : error

const layer = (
  nodes: ReadonlyArray<Admin.Node>,
  { clusterId, tls, user }: Nodes,
  timeoutMillis: number,
  unanswered: Map<string, string>
) =>
  Layer.unwrap(
    Effect.gen(function* () {
      const hasCertificate = tls !== undefined && Option.isSome(tls.certificate)
      const transport = Effect.map(RaftClientTransport, (tcp) =>
        Discovery.makeTransport(nodes, tcp, { hasCertificate, timeoutMillis, unanswered })
      )
      const client = KvMachine.layerClient({
        endpoints: nodes.map(({ url }) => url),
        clusterId,
        timeout: timeoutMillis,
        // Longer than the client's default, because it includes the status and the check of a password.
        connectTimeout: Math.max(1_000, Math.ceil(timeoutMillis / 4)),
        // A stale read shows the state of the node that was given.
        queryAt: "any",
        // Most commands make a single call, for which a session would triple the log entries.
        exactlyOnce: false
      })
      const authorization = user && (yield* UserFlag.toAuthorization(user))
      return Kv.layer.pipe(
        Layer.provide(client),
        Layer.provide(Layer.effect(RaftClientTransport, transport)),
        Layer.provide(ClientEndpoint.layerTcp(tls, authorization))
      )
    })
  )

/**
 * Asks all nodes at once for their cluster, unless one is configured: they must agree. Those that have
 * answered come first in `ordered`, so that a dead node does not delay the call. Why a node does not answer
 * is left to that call.
 */
const survey = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<Admin.Node>,
  configured: string | undefined,
  askMillis: number,
  graceMillis: number
) {
  if (configured !== undefined || nodes.length === 1) return { clusterId: configured, ordered: nodes }
  const answered = yield* Latch.make()
  const late = Effect.as(answered.whenOpen(Effect.sleep(graceMillis)), [])
  const ask = (node: Admin.Node) =>
    Discovery.readStatus(node, askMillis).pipe(
      Effect.map(({ clusterId }) => (clusterId === null ? [] : [{ url: node.url, clusterId }])),
      Effect.tap((found) => (found.length > 0 ? answered.open : Effect.void)),
      Effect.orElseSucceed(() => []),
      Effect.raceFirst(late)
    )
  const answers = (yield* Effect.forEach(nodes, ask, { concurrency: 16 })).flat()
  const rank = ({ url }: Admin.Node) => (answers.some((answer) => answer.url === url) ? 0 : 1)
  return {
    clusterId: yield* Effect.mapError(checkSameCluster(answers), (error) => failureOf(error)),
    ordered: nodes.toSorted((one, other) => rank(one) - rank(other))
  }
})

/**
 * Without the flags for TLS, commands trust only public authorities, and have no certificate for the native
 * protocol.
 */
const withTlsHint = (error: ExitCode.CommandFailed, { endpoints, tls }: Nodes): ExitCode.CommandFailed =>
  error.exitCode === ExitCode.unavailable &&
  endpoints.some((url) => url.startsWith("https:")) &&
  (tls === undefined || Option.isNone(tls.authority))
    ? new ExitCode.CommandFailed({
        message: `${error.message}. If the nodes use certificates from your own CA, give --tls-cert, --tls-key and --tls-ca`,
        exitCode: error.exitCode
      })
    : error

export const commandFailed = (
  error: KvError | CredentialsInvalid | Admin.EndpointsInvalid | InvalidOptions | ExitCode.CommandFailed
): ExitCode.CommandFailed => {
  switch (error._tag) {
    case "CommandFailed":
      return error
    case "CredentialsInvalid":
    case "EndpointsInvalid":
    case "InvalidOptions":
      return ExitCode.misuse(error.message)
    case "KvError":
      return new ExitCode.CommandFailed({ message: error.message, exitCode: exitCodeOf(error) })
  }
}

const exitCodeOf = ({ isRetryable, reason }: KvError): number => {
  switch (reason._tag) {
    case "OutcomeUnknown":
      return ExitCode.outcomeUnknown
    case "Compacted":
      return ExitCode.failed
    case "InvalidInput":
    case "Denied":
    case "Unreachable":
    case "RolloutPending":
    case "CommandFailed":
    case "InvalidReply":
    case "AnswerTooLarge":
      return isRetryable ? ExitCode.unavailable : ExitCode.usage
    default:
      return isRetryable ? ExitCode.unavailable : ExitCode.failed
  }
}
