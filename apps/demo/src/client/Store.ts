/**
 * The key-value store for the commands, over HTTP or the native protocol. Errors carry their exit code.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvClient from "@effect-raft/kv/KvClient"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Endpoint from "@effect-raft/kv/internal/http/Endpoint"
import type { Status } from "@effect-raft/kv/internal/http/KvApi"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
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
  /** The cluster that the nodes must belong to. */
  readonly clusterId?: string | undefined
  readonly timeoutMillis?: number
  /** The flags that name this client's certificate. */
  readonly tls?: TlsFlags.Flags
}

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
  commonCluster(nodes, graceMillis).pipe(
    Effect.flatMap((clusterId) => Effect.provide(effect, layer({ ...nodes, clusterId }))),
    Effect.mapError((error) => withTlsHint(commandFailed(error), nodes.tls))
  )

const layer = ({
  clusterId,
  endpoints,
  timeoutMillis,
  tls
}: Nodes): Layer.Layer<Kv, Endpoint.EndpointsInvalid | ExitCode.CommandFailed> =>
  Kv.layer.pipe(
    Layer.provide(
      endpoints.every(ClientEndpoint.is)
        ? ClientEndpoint.layerNative({ endpoints, clusterId, timeoutMillis, tls })
        : KvClient.layer({ endpoints, clusterId, timeout: timeoutMillis }).pipe(
            Layer.provide(ClientEndpoint.layerHttp(tls))
          )
    )
  )

/** The configured cluster, or else that of all endpoints that answer. */
const commonCluster = Effect.fnUntraced(function* (nodes: Nodes, graceMillis: number) {
  const { clusterId, endpoints, timeoutMillis = statusMillis, tls } = nodes
  if (clusterId !== undefined || endpoints.length === 1) return clusterId
  const answered = yield* Latch.make()
  const late = Effect.as(answered.whenOpen(Effect.sleep(graceMillis)), [])
  const ask = Effect.fnUntraced(function* (endpoint: string) {
    const { url, ...status } = yield* ClientEndpoint.clusterAt(
      endpoint,
      tls,
      Math.min(timeoutMillis, statusMillis)
    )
    if (status.clusterId !== null) yield* answered.open
    return [{ url, status }]
  })
  const answers = yield* Effect.forEach(endpoints, (endpoint) => Effect.raceFirst(ask(endpoint), late), {
    concurrency: 16
  })
  return yield* clusterOf(answers.flat())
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
  LockBusy: ExitCode.failed,
  TooManyOperations: ExitCode.usage,
  DuplicateKey: ExitCode.usage,
  KeyNotFound: ExitCode.failed,
  RangeTooLarge: ExitCode.failed,
  ResultTooLarge: ExitCode.failed,
  StoreFull: ExitCode.failed,
  SchemaMismatch: ExitCode.failed,
  Forbidden: ExitCode.usage,
  Refused: ExitCode.usage,
  Unavailable: ExitCode.unavailable,
  OutcomeUnknown: ExitCode.outcomeUnknown
}

/** The default timeout for a node's status. */
export const statusMillis = 1_000

/** The status of the node at this URL; `undefined` if it does not answer. */
export const status = (url: string): Effect.Effect<NodeStatus | undefined> =>
  Endpoint.make(url).pipe(
    Effect.flatMap((endpoint) => statusOf(endpoint)),
    Effect.orElseSucceed(() => undefined),
    Effect.provide(FetchHttpClient.layer)
  )

/** The status of a node. */
export const statusOf = ({ request }: Endpoint.KvEndpoint, timeoutMillis = statusMillis) =>
  request<NodeStatus, never>(({ node }) => node.status({}), timeoutMillis, { preflight: false })

/** The endpoint at a URL of the user. With a `clusterId`, nodes of other clusters refuse its requests. */
export const endpointAt = (url: string, clusterId?: string) =>
  Effect.mapError(Endpoint.make(url, clusterId === undefined ? undefined : { clusterId }), ({ message }) =>
    ExitCode.misuse(message)
  )

/** The cluster of these nodes, if one of them has one. Fails if they belong to several, or to another than `expected`. */
export const clusterOf = (
  nodes: ReadonlyArray<{ readonly url: string; readonly status: Pick<NodeStatus, "clusterId"> }>,
  expected?: string
): Effect.Effect<string | undefined, ExitCode.CommandFailed> => {
  const members = nodes.flatMap(({ status: { clusterId }, url }) =>
    clusterId === null ? [] : [{ clusterId, url }]
  )
  const wanted = expected ?? members[0]?.clusterId
  if (members.every(({ clusterId }) => clusterId === wanted)) return Effect.succeed(wanted)
  const found = members.map(({ clusterId, url }) => `${url} belongs to ${clusterId}`).join(", ")
  const problem =
    expected === undefined ? "belong to different clusters" : `do not all belong to cluster ${expected}`
  return Effect.fail(ExitCode.misuse(`The nodes ${problem}: ${found}. Check --endpoint`))
}

/** Asks all endpoints for their status, and checks that they belong to one cluster. */
export const survey = Effect.fnUntraced(function* ({ clusterId, endpoints }: Nodes) {
  const problems: Array<string> = []
  const asked = yield* Effect.forEach(
    endpoints,
    (text) =>
      Effect.flatMap(endpointAt(text), (endpoint) =>
        Effect.match(statusOf(endpoint), {
          onSuccess: (status) => [{ text, url: endpoint.url, status }],
          onFailure: ({ message }) => {
            problems.push(message)
            return []
          }
        })
      ),
    { concurrency: 16 }
  )
  const answers = asked.flat()
  return { answers, problems, clusterId: yield* clusterOf(answers, clusterId) }
})

/** The timeouts for the first piece of a backup, and between two pieces. */
const firstPieceMillis = 5_000
const nextPieceMillis = 60_000

/** The bytes of a backup, from the first of these nodes that can make one. They can be read until the scope closes. */
export const backup = Effect.fnUntraced(function* (nodes: Nodes) {
  const { endpoints, timeoutMillis = 10_000, tls } = nodes
  // In the caller's scope: the connection with a certificate must not close before the bytes are read.
  const client = yield* Layer.build(ClientEndpoint.layerHttp(tls))
  const isWithin = yield* Monotonic.within(timeoutMillis)
  return yield* survey(nodes).pipe(
    Effect.flatMap(({ clusterId }) =>
      Effect.firstSuccessOf(endpoints.map((url) => beginBackup(url, clusterId)))
    ),
    Effect.retry({
      while: (error) => error.exitCode === ExitCode.unavailable && isWithin(),
      schedule: Schedule.spaced(250)
    }),
    Effect.provide(client)
  )
})

const beginBackup = Effect.fnUntraced(function* (endpoint: string, clusterId: string | undefined) {
  const { request, url } = yield* endpointAt(endpoint, clusterId)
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
