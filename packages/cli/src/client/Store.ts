/**
 * Connects the CLI to the key-value store of a running cluster, for commands such as `get`, `put` and `lock`.
 *
 * The user names nodes by their HTTP URLs, the _endpoints_, but the store is called with the native client,
 * which speaks the library's own protocol over TCP. `Discovery` bridges the two, by reading a node's address
 * for native clients from its HTTP status.
 *
 * Every failure becomes a `CommandFailed`, which carries the message for the user and the exit code.
 */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { Kv } from "@effect-raft/kv/Kv"
import type { KvError } from "@effect-raft/kv/KvError"
import { makeClient } from "@effect-raft/kv/unstable-client"
import * as Admin from "@effect-raft/node/Admin"
import { checkSameCluster } from "@effect-raft/node/unstable"
import type { CredentialsInvalid } from "@effect-raft/transport-tcp/Tls"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as ClientEndpoint from "./ClientEndpoint.ts"
import * as Discovery from "./Discovery.ts"
import * as ExitCode from "../ExitCode.ts"
import { failureOf, type Nodes, statusMillis } from "./Operator.ts"
import * as UserFlag from "../flags/UserFlag.ts"

/**
 * Calls `f` with the store at these nodes. It fails before that call if the nodes report different clusters,
 * because a call would then go to whichever cluster answers first.
 *
 * Once one node has reported its cluster, the others have `graceMillis` to report theirs. The default is
 * short, so that a node that does not answer doesn't slow down every command.
 */
export const use = <A, R>(
  nodes: Nodes,
  f: (kv: Kv["Service"]) => Effect.Effect<A, KvError | ExitCode.CommandFailed, R>,
  graceMillis = 50
): Effect.Effect<A, ExitCode.CommandFailed, Exclude<R, Scope.Scope>> =>
  Effect.gen(function* () {
    const http = yield* Layer.build(ClientEndpoint.layerHttp(nodes.tls))
    const endpoints = yield* Effect.provideContext(Effect.forEach(nodes.endpoints, Admin.makeNode), http)
    const { timeoutMillis = 10_000 } = nodes

    // The survey of the nodes' clusters takes at most half of the timeout per node, to leave time for the
    // call.
    const surveyMillis = Math.min(statusMillis, Math.floor(timeoutMillis / 2))
    const [elapsed, { clusterId, ordered }] = yield* Effect.timed(
      surveyClusters(endpoints, nodes.clusterId, surveyMillis, graceMillis)
    )
    // If the survey has waited in vain, that wait counts towards the user's timeout. A timer may fire a
    // millisecond early, hence the `- 1`. With a limit of 1 ms or less, that test would always be true.
    const surveyTimedOut =
      clusterId === undefined && surveyMillis > 1 && Duration.toMillis(elapsed) >= surveyMillis - 1
    const remainingMillis = surveyTimedOut ? timeoutMillis - surveyMillis : timeoutMillis

    // The transport keeps in this map the client addresses from which it awaits a reply, by endpoint.
    const unanswered = new Map<string, string>()
    const explainWaits = (error: ExitCode.CommandFailed): ExitCode.CommandFailed =>
      explainUnavailable(error, [
        ...(unanswered.size > 0 ? [Discovery.describeUnanswered(unanswered)] : []),
        ...(surveyTimedOut ? [`Before that, no endpoint reported its cluster within ${surveyMillis} ms`] : [])
      ])
    return yield* connect(ordered, { ...nodes, clusterId }, remainingMillis, unanswered).pipe(
      Effect.flatMap(f),
      Effect.mapError((error) => explainWaits(commandFailed(error)))
    )
  }).pipe(
    Effect.scoped,
    Effect.mapError((error) => withTlsHint(commandFailed(error), nodes))
  )

/** Makes a native client of the store, which tries `endpoints` in the given order. */
const connect = Effect.fnUntraced(function* (
  endpoints: ReadonlyArray<Admin.Node>,
  { clusterId, tls, user }: Nodes,
  timeoutMillis: number,
  unanswered: Map<string, string>
) {
  const hasCertificate = tls !== undefined && Option.isSome(tls.certificate)
  const authorization = user && (yield* UserFlag.toAuthorization(user))
  const tcp = Context.get(
    yield* Layer.build(ClientEndpoint.layerTcp(tls, authorization)),
    RaftClientTransport
  )
  const transport = Discovery.makeTransport(endpoints, tcp, { hasCertificate, timeoutMillis, unanswered })
  return yield* makeClient({
    endpoints: endpoints.map(({ url }) => url),
    clusterId,
    timeout: timeoutMillis,
    // At least the client's default of 1 second, and usually more, because here connecting also includes
    // the request for the node's status and the check of a password.
    connectTimeout: Math.max(1_000, Math.ceil(timeoutMillis / 4)),
    // Queries are not redirected to the leader, so that a stale read shows the state of a node that the
    // user named.
    queryAt: "any",
    // Exactly-once commands need a session. Most CLI commands make a single call, for which a session
    // would triple the number of log entries. Without one, a lost reply ends in `OutcomeUnknown`.
    exactlyOnce: false
  }).pipe(Effect.provideService(RaftClientTransport, transport))
})

/**
 * Asks the endpoints concurrently which cluster they belong to, and fails if their answers differ. Nobody is
 * asked if the user has configured a cluster id, or if there is only one endpoint.
 *
 * Returns the cluster's id, if it is known, and the endpoints with those that have answered first, so that a
 * dead node does not delay the call that follows. An endpoint that doesn't answer is no error here. If that
 * call needs it, the call reports what is wrong.
 */
const surveyClusters = Effect.fnUntraced(function* (
  endpoints: ReadonlyArray<Admin.Node>,
  configuredId: string | undefined,
  timeoutMillis: number,
  graceMillis: number
) {
  if (configuredId !== undefined || endpoints.length === 1)
    return { clusterId: configuredId, ordered: endpoints }
  const firstAnswer = yield* Latch.make()
  const giveUpAfterGrace = Effect.as(firstAnswer.whenOpen(Effect.sleep(graceMillis)), [])
  // Returns one answer, or none if the node has no cluster yet, fails, or is too slow.
  const ask = (node: Admin.Node) =>
    Discovery.readStatus(node, timeoutMillis).pipe(
      Effect.map(({ clusterId }) => (clusterId === null ? [] : [{ url: node.url, clusterId }])),
      Effect.tap((found) => (found.length > 0 ? firstAnswer.open : Effect.void)),
      Effect.orElseSucceed(() => []),
      Effect.raceFirst(giveUpAfterGrace)
    )
  const answers = (yield* Effect.forEach(endpoints, ask, { concurrency: 16 })).flat()
  const hasAnswered = ({ url }: Admin.Node) => answers.some((answer) => answer.url === url)
  return {
    clusterId: yield* Effect.mapError(checkSameCluster(answers), (error) => failureOf(error)),
    ordered: [...endpoints.filter(hasAnswered), ...endpoints.filter((node) => !hasAnswered(node))]
  }
})

/** Appends the sentences to the message if the error says that no node could be reached. */
const explainUnavailable = (
  error: ExitCode.CommandFailed,
  sentences: ReadonlyArray<string>
): ExitCode.CommandFailed => {
  if (error.exitCode !== ExitCode.unavailable || sentences.length === 0) return error
  return new ExitCode.CommandFailed({
    message: [error.message, ...sentences].join(". "),
    exitCode: error.exitCode
  })
}

/**
 * Suggests the TLS flags if no node could be reached, an endpoint uses HTTPS, and `--tls-ca` is missing.
 * Without those flags, the CLI trusts only public CAs, and has no client certificate for the native
 * protocol.
 */
const withTlsHint = (error: ExitCode.CommandFailed, { endpoints, tls }: Nodes): ExitCode.CommandFailed => {
  const usesHttps = endpoints.some((url) => url.startsWith("https:"))
  const hasCa = tls !== undefined && Option.isSome(tls.authority)
  if (!usesHttps || hasCa) return error
  return explainUnavailable(error, [
    "If the nodes use certificates from your own CA, give --tls-cert, --tls-key and --tls-ca"
  ])
}

/** Gives an error its exit code. An error in setting up the client counts as wrong usage. */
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

/** The exit code for an error of the store. As a rule, an error that can be retried means `unavailable`. */
const exitCodeOf = ({ isRetryable, reason }: KvError): number => {
  switch (reason._tag) {
    case "OutcomeUnknown":
      return ExitCode.outcomeUnknown
    case "Compacted":
      return ExitCode.failed
    // If a retry can't help with one of these, the user has to change the request, the credentials or the
    // nodes.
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
