/**
 * The admin API for the commands. Errors carry their exit code.
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as Admin from "@effect-raft/node/Admin"
import { fetchStatus } from "@effect-raft/node/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as ClientEndpoint from "./ClientEndpoint.ts"
import * as ExitCode from "../ExitCode.ts"
import * as Progress from "../output/Progress.ts"
import type * as TlsFlags from "../flags/TlsFlags.ts"
import * as UserFlag from "../flags/UserFlag.ts"

/**
 * The nodes to ask, and the time limit for all attempts. All nodes that answer must belong to one cluster.
 */
export interface Nodes {
  readonly endpoints: ReadonlyArray<string>
  /** The cluster that the nodes must belong to. */
  readonly clusterId?: string | undefined
  readonly timeoutMillis?: number | undefined
  /** The flags that name this client's certificate. */
  readonly tls?: TlsFlags.Flags
  readonly user?: UserFlag.Credentials | undefined
}

/** The default timeout for a node's status. */
export const statusMillis = 1_000

/**
 * Calls the admin API. `lookAt` is the command that shows whether a request with a lost answer has taken
 * effect.
 */
export const use = <A, R>(
  { clusterId, endpoints, timeoutMillis, tls, user }: Nodes,
  f: (admin: Admin.Admin) => Effect.Effect<A, Admin.AdminError | ExitCode.CommandFailed, R>,
  lookAt = "effect-raft status"
) =>
  Admin.make({ endpoints, clusterId, timeout: timeoutMillis }).pipe(
    Effect.flatMap(f),
    Effect.mapError((error) => (error._tag === "CommandFailed" ? error : failureOf(error, lookAt))),
    Effect.provide(Layer.provide(UserFlag.layer(user), ClientEndpoint.layerHttp(tls)))
  )

const exitCodes = { Invalid: ExitCode.usage, Refused: ExitCode.failed, Unavailable: ExitCode.unavailable }

export const failureOf = (
  error: Admin.AdminError | Admin.EndpointsInvalid | InvalidOptions,
  lookAt = "effect-raft status"
): ExitCode.CommandFailed => {
  const { message } = error
  if (error._tag !== "AdminError") return ExitCode.misuse(message)
  return error.kind === "OutcomeUnknown"
    ? new ExitCode.CommandFailed({
        message: `It is not known whether the request took effect: ${message}. Check \`${lookAt}\` before you retry`,
        exitCode: ExitCode.outcomeUnknown
      })
    : new ExitCode.CommandFailed({ message, exitCode: exitCodes[error.kind] })
}

/** The status of the node at this URL; `undefined` if it does not answer. */
export const statusAt = (url: string): Effect.Effect<Admin.Status | undefined> =>
  fetchStatus(url).pipe(
    Effect.orElseSucceed(() => undefined),
    Effect.provide(FetchHttpClient.layer)
  )

/** The status of the leader, with the members. */
export const leaderStatus = (nodes: Nodes): Effect.Effect<Admin.Status, ExitCode.CommandFailed> =>
  use(nodes, ({ status }) => status)

/** Waits until the members are as wanted; `None` after the timeout. */
export const waitFor = (
  nodes: Nodes & { readonly timeoutMillis: number },
  isWanted: (status: Admin.Status) => boolean
): Effect.Effect<Option.Option<Admin.Status>, ExitCode.CommandFailed> =>
  leaderStatus(nodes).pipe(
    Effect.tap(reportLearners()),
    Effect.repeat({ until: isWanted, schedule: Schedule.spaced("200 millis") }),
    Effect.timeoutOption(nodes.timeoutMillis)
  )

/** The total is the most that the learners have lacked so far. */
const reportLearners = () => {
  let totalBytes = 0
  return ({ members, peers }: Admin.Status) => {
    const missing = peers
      .filter(({ nodeId }) => members.some(({ id, membership }) => id === nodeId && membership === "learner"))
      .reduce((sum, { missingBytes }) => sum + missingBytes, 0)
    totalBytes = Math.max(totalBytes, missing)
    const label = missing === 0 ? "waiting for it to load and check the state" : "copying"
    return Progress.report(
      missing === 0 ? { label, doneBytes: 0 } : { label, doneBytes: totalBytes - missing, totalBytes }
    )
  }
}
