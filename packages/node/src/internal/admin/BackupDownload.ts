/**
 * Implements `Admin.backup`: it asks the endpoints for a backup, one after the other, and streams the first
 * that begins. A backup that is interrupted after that is not retried. `Backups.ts` is the node's side.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { AdminError } from "./AdminError.ts"
import type { api } from "./Api.ts"
import type * as Endpoint from "./Endpoint.ts"
import type { LeaderSearch } from "./LeaderSearch.ts"
import { isDeclared, type RequestError, toNoEffectError } from "./Retries.ts"
import { failWhenSilent } from "./Statuses.ts"

/**
 * How long a backup may take to begin. A node copies its database before it sends the first chunk. It must
 * keep answering status requests in the meantime.
 */
const firstChunkTimeout = "5 minutes"

/** The longest pause between two chunks of a backup. */
const nextChunkSeconds = 60

/** Any node can make a backup, so this needs no leader. The survey only determines the cluster's id. */
export const attemptBackup = (
  { nodeAt, surveyEndpoints }: LeaderSearch,
  endpoints: ReadonlyArray<string>,
  deadlineMillis: number
): Effect.Effect<Stream.Stream<Uint8Array, AdminError>, AdminError> =>
  Effect.flatMap(surveyEndpoints(deadlineMillis), ({ clusterId }) =>
    Effect.firstSuccessOf(endpoints.map((url) => Effect.flatMap(nodeAt(url, clusterId), beginBackup)))
  )

/** Requests a backup from one node, and returns the stream of its bytes as soon as the response begins. */
const beginBackup = (source: Endpoint.Endpoint<typeof api>) => {
  const { request, url } = source
  const interrupted = (detail: string) =>
    new AdminError({
      kind: "Refused",
      message: `The backup from ${url} was interrupted: ${detail}. See that node's log`
    })
  const response = Effect.raceFirst(
    request(({ node }) => node.backup({}), firstChunkTimeout),
    failWhenSilent(source)
  )
  return Effect.mapBoth(response, {
    onFailure: (error) => toBackupError(url, error),
    onSuccess: (bytes) =>
      bytes.pipe(
        Stream.mapError(({ message }) => interrupted(message)),
        Stream.timeoutOrElse({
          duration: Duration.seconds(nextChunkSeconds),
          orElse: () => Stream.fail(interrupted(`no data for ${nextChunkSeconds} s`))
        })
      )
  })
}

/**
 * The error for a backup that has not begun. Its message speaks of all nodes, because the caller sees it only
 * if no other endpoint could make a backup either.
 */
const toBackupError = (url: string, error: RequestError): AdminError => {
  if (isDeclared(error)) {
    const kind = error.error === "OperationRefused" ? "Refused" : "Unavailable"
    return new AdminError({ kind, message: `No node can make a backup: ${url}: ${error.message}` })
  }
  const isAccessDenied = error.status === 401 || error.status === 403
  if (isAccessDenied) return new AdminError({ kind: "Invalid", message: error.message })
  return toNoEffectError({ kind: error.kind, message: `No node can make a backup: ${error.message}` })
}
