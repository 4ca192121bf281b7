/**
 * The nodes' admin API, for the subcommands with which an operator manages a cluster, such as `member` and
 * `backup`. It builds an `Admin` client from a subcommand's flags, and turns its errors into `CommandFailed`,
 * whose exit code says whether a retry is safe.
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

/** How to reach a cluster, as the flags of a subcommand describe it. */
export interface Nodes {
  /** The HTTP URLs of the nodes to ask. All nodes that answer must belong to one cluster. */
  readonly endpoints: ReadonlyArray<string>
  /** The cluster that the nodes must belong to. */
  readonly clusterId?: string | undefined
  /** The time limit for an operation, including all of its attempts. */
  readonly timeoutMillis?: number | undefined
  /** The flags that name this client's certificate. */
  readonly tls?: TlsFlags.Flags
  /** The user to log in as, from `--user`. */
  readonly user?: UserFlag.Credentials | undefined
}

/** The default timeout of a request for one node's status. */
export const statusMillis = 1_000

/**
 * Runs `f` with a client of the admin API. If the outcome of a request is unknown, the error tells the user
 * to run `checkCommand`, which should show whether the request has taken effect.
 */
export const use = <A, R>(
  { clusterId, endpoints, timeoutMillis, tls, user }: Nodes,
  f: (admin: Admin.Admin) => Effect.Effect<A, Admin.AdminError | ExitCode.CommandFailed, R>,
  checkCommand = "effect-raft status"
) =>
  Admin.make({ endpoints, clusterId, timeout: timeoutMillis }).pipe(
    Effect.flatMap(f),
    Effect.mapError((error) => (error._tag === "CommandFailed" ? error : failureOf(error, checkCommand))),
    Effect.provide(Layer.provide(UserFlag.layer(user), ClientEndpoint.layerHttp(tls)))
  )

/** The exit code for each kind of `AdminError` after which nothing has changed. */
const exitCodes = { Invalid: ExitCode.usage, Refused: ExitCode.failed, Unavailable: ExitCode.unavailable }

/** Converts an error of the admin client to one for the user. `checkCommand` is as in {@link use}. */
export const failureOf = (
  error: Admin.AdminError | Admin.EndpointsInvalid | InvalidOptions,
  checkCommand = "effect-raft status"
): ExitCode.CommandFailed => {
  const { message } = error
  if (error._tag !== "AdminError") return ExitCode.misuse(message)
  if (error.kind === "OutcomeUnknown") {
    return new ExitCode.CommandFailed({
      message: `It is not known whether the request took effect: ${message}. Check \`${checkCommand}\` before you retry`,
      exitCode: ExitCode.outcomeUnknown
    })
  }
  return new ExitCode.CommandFailed({ message, exitCode: exitCodes[error.kind] })
}

/**
 * The status of the node at this URL, or `undefined` if the request fails. It sends neither a certificate nor
 * a password, so it is for the local clusters that the CLI has started itself.
 */
export const statusAt = (url: string): Effect.Effect<Admin.Status | undefined> =>
  fetchStatus(url).pipe(
    Effect.orElseSucceed(() => undefined),
    Effect.provide(FetchHttpClient.layer)
  )

/** The status of the leader, which includes the members. */
export const leaderStatus = (nodes: Nodes): Effect.Effect<Admin.Status, ExitCode.CommandFailed> =>
  use(nodes, ({ status }) => status)

/**
 * Polls the leader's status until `isWanted` accepts it, and returns that status, or `None` after the
 * timeout. Fails if a request for the status fails. Meanwhile it reports how far the learners have caught up,
 * which is visible if the caller uses `Progress.show`.
 */
export const waitFor = (
  nodes: Nodes & { readonly timeoutMillis: number },
  isWanted: (status: Admin.Status) => boolean
): Effect.Effect<Option.Option<Admin.Status>, ExitCode.CommandFailed> =>
  leaderStatus(nodes).pipe(
    Effect.tap(makeCatchUpReporter()),
    Effect.repeat({ until: isWanted, schedule: Schedule.spaced("200 millis") }),
    Effect.timeoutOption(nodes.timeoutMillis)
  )

/**
 * Returns a function that reports, from each new status of the leader, how far the learners have caught up.
 */
const makeCatchUpReporter = () => {
  /**
   * A status says only how many bytes are still missing, so the most that was missing so far serves as the
   * total.
   */
  let totalBytes = 0
  return (status: Admin.Status) => {
    const missingBytes = bytesMissingAtLearners(status)
    totalBytes = Math.max(totalBytes, missingBytes)
    if (missingBytes === 0)
      return Progress.report({ label: "waiting for the learner to load and check the state", doneBytes: 0 })
    return Progress.report({ label: "copying", doneBytes: totalBytes - missingBytes, totalBytes })
  }
}

const bytesMissingAtLearners = ({ members, peers }: Admin.Status): number =>
  peers
    .filter(({ nodeId }) => members.some(({ id, membership }) => id === nodeId && membership === "learner"))
    .reduce((sum, { missingBytes }) => sum + missingBytes, 0)
