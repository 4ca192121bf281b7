/**
 * Sends operators' requests to the leader, which it finds from any endpoint. A request is retried only if it has not taken
 * effect.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import type * as Endpoint from "@effect-raft/kv/internal/http/Endpoint"
import type { MemberStatus } from "@effect-raft/kv/internal/http/KvApi"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as ClientEndpoint from "./ClientEndpoint.ts"
import * as ExitCode from "./ExitCode.ts"
import * as Store from "./Store.ts"

/** The nodes to ask. All that answer must belong to one cluster. */
export type Nodes = Store.Nodes & { readonly timeoutMillis: number }

/** A member, as its leader sees it. */
export type Member = typeof MemberStatus.Type

/** The timeout of one request. Nodes answer sooner. */
const attemptMillis = 30_000

/** The pause between two attempts, and between two requests for the members. */
const pauseMillis = 200

/** The request had no effect; `again` says whether a retry can help. */
class Refusal extends Data.TaggedError("Refusal")<{
  readonly message: string
  readonly reason: string
  readonly again: boolean
}> {}

/** Refusals that end by themselves soon. */
const passing: ReadonlySet<string> = new Set(["NothingCommittedYet", "ChangeInFlight", "TransferInProgress"])

export interface Options {
  /** More refusals after which to retry. */
  readonly waitingOut?: ReadonlyArray<string>
  /** The command that shows whether a request with a lost answer has taken effect. */
  readonly lookAt: string
}

/** Retries for `millis` while `canHelp`. */
const retryFor =
  <E>(millis: number, canHelp: (error: E) => boolean) =>
  <A, R>(attempt: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.flatMap(Monotonic.within(millis), (isWithin) =>
      Effect.retry(attempt, {
        while: (error) => canHelp(error) && isWithin(),
        schedule: Schedule.spaced(pauseMillis)
      })
    )

/** Runs `operation` on the leader. */
export const atLeader = <A>(
  nodes: Nodes,
  operation: (client: Endpoint.Api["operator"]) => Effect.Effect<A, OperationFailure>,
  { lookAt, waitingOut = [] }: Options
): Effect.Effect<A, ExitCode.CommandFailed> =>
  findLeader(nodes).pipe(
    Effect.flatMap(({ request }) =>
      Effect.mapError(
        request(({ operator }) => operation(operator), attemptMillis),
        (error) => understand(error, lookAt)
      )
    ),
    retryFor(
      nodes.timeoutMillis,
      (error) => error._tag === "Refusal" && (error.again || waitingOut.includes(error.reason))
    ),
    Effect.mapError(toFailure),
    Effect.provide(ClientEndpoint.layerHttp(nodes.tls))
  )

type OperationFailure = Effect.Error<ReturnType<Endpoint.Api["operator"]["changeMembership"]>>

const understand = (
  error: Exclude<OperationFailure, Endpoint.Undeclared> | Endpoint.RequestFailed,
  lookAt: string
): Refusal | ExitCode.CommandFailed => {
  const { message } = error
  if (!("error" in error))
    return error.kind === "NoAnswer"
      ? unknown(message, lookAt)
      : new Refusal({ message, reason: error.kind, again: error.kind === "NotSent" })
  switch (error.error) {
    case "OutcomeUnknown":
      return unknown(message, lookAt)
    case "OperationRefused":
      return new Refusal({ message, reason: error.reason, again: passing.has(error.reason) })
    case "NotLeader":
    case "Unavailable":
      return new Refusal({ message, reason: error.error, again: true })
    case "BadRequest":
    case "Forbidden":
      return ExitCode.misuse(message)
  }
}

const unknown = (detail: string, lookAt: string) =>
  new ExitCode.CommandFailed({
    message: `It is not known whether the request has taken effect: ${detail}. Check \`${lookAt}\` before you retry`,
    exitCode: ExitCode.outcomeUnknown
  })

const toFailure = (error: Refusal | ExitCode.CommandFailed) =>
  error._tag === "CommandFailed"
    ? error
    : new ExitCode.CommandFailed({
        message: error.message,
        exitCode: error.again ? ExitCode.unavailable : ExitCode.failed
      })

/**
 * Finds the leader. An endpoint of the user is preferred to the URL that other nodes know, because that may be reachable only
 * for them.
 */
const findLeader = Effect.fnUntraced(function* (nodes: Nodes) {
  const { answers, clusterId, problems } = yield* Store.survey(nodes)
  let advertised: string | undefined
  for (const { status, text, url } of answers) {
    const { leader, members, nodeId } = status
    if (leader === nodeId) return yield* Store.endpointAt(text, clusterId)
    const http = members.find(({ id }) => id === leader)?.http
    if (typeof http === "string") advertised ??= http
    else problems.push(`${url} ${leader === null ? "knows no leader" : `does not know the URL of ${leader}`}`)
  }
  if (advertised !== undefined) return yield* Store.endpointAt(advertised, clusterId)
  return yield* new Refusal({
    message: `No leader found: ${problems.join("; ")}`,
    reason: "NoLeader",
    again: true
  })
})

/** The status of the leader, with the members. */
export const leaderStatus = (nodes: Nodes): Effect.Effect<Store.NodeStatus, ExitCode.CommandFailed> =>
  findLeader(nodes).pipe(
    Effect.flatMap((leader) =>
      Effect.mapError(
        Store.statusOf(leader),
        ({ kind, message }) => new Refusal({ message, reason: kind, again: kind !== "Refused" })
      )
    ),
    retryFor(nodes.timeoutMillis, (error) => error._tag === "Refusal" && error.again),
    Effect.mapError(toFailure),
    Effect.provide(ClientEndpoint.layerHttp(nodes.tls))
  )

/** Waits until the members are as wanted; `None` after the timeout. */
export const waitFor = (
  nodes: Nodes,
  isWanted: (members: ReadonlyArray<Member>) => boolean
): Effect.Effect<Option.Option<Store.NodeStatus>, ExitCode.CommandFailed> =>
  leaderStatus(nodes).pipe(
    Effect.repeat({
      until: ({ members }) => isWanted(members),
      schedule: Schedule.spaced(pauseMillis)
    }),
    Effect.timeoutOption(nodes.timeoutMillis)
  )
