/**
 * Which errors a session (`Session.ts`) retries, for how long, and which error its caller gets in the end.
 *
 * An _attempt_ is one sending of a message to the group's session table. An attempt's error says only what
 * became of that attempt. If the first one times out and the second finds no leader, the command may still
 * have been applied, so the caller must get an unknown outcome, and not `NoLeader`.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { fromReason, type Outcome, OutcomeUnknown, RaftError, SessionExpired } from "../../../RaftError.ts"
import type { Maintenance } from "../../raft/model/Maintenance.ts"
import { migrationOf, withMigration } from "../errors/Migrations.ts"
import type { SessionId } from "../model/SessionId.ts"
import type { Deadline } from "./Deadline.ts"

const initialBackoffMillis = 10
/** The delays between attempts. They double each time, up to about half a second. */
const backoff = Schedule.jittered(
  Schedule.min([Schedule.exponential(initialBackoffMillis), Schedule.spaced(500)])
)

/**
 * Runs `call`, and retries its transient errors while the next delay ends before the deadline. `earlierError`
 * is the error of an attempt that the caller has already made.
 *
 * The final error speaks for all attempts. If an earlier one may have taken effect, the outcome is unknown,
 * unless the last error settles it (see `coversEarlierAttempts`). If a running migration was the cause, the
 * error names it.
 */
export const retry = <A>(
  call: Effect.Effect<A, RaftError>,
  deadline: Deadline,
  earlierError?: RaftError
): Effect.Effect<A, RaftError> =>
  Effect.suspend(() => {
    let mayHaveTakenEffect = earlierError?.outcome === "unknown"
    let migration = earlierError && migrationOf(earlierError.reason)
    const backoffUntilDeadline = Schedule.while(
      backoff,
      ({ duration }) => Duration.toMillis(duration) < deadline.remainingMillis
    )
    return call.pipe(
      Effect.tapError((error) =>
        Effect.sync(() => {
          mayHaveTakenEffect ||= error.outcome === "unknown"
          migration = latestMigration(error, migration)
        })
      ),
      Effect.retry({ schedule: backoffUntilDeadline, while: shouldRetry }),
      Effect.mapError((error) => deadline.withTotalWait(error)),
      Effect.mapError((error) =>
        mayHaveTakenEffect && !coversEarlierAttempts(error) ? unknownOutcome(error) : error
      ),
      Effect.mapError((error) =>
        migration === undefined ? error : new RaftError({ reason: withMigration(error.reason, migration) })
      )
    )
  })

/**
 * The migration that is holding up a command, after another attempt has failed. An attempt that ends without
 * an answer, as a remote client's last one does at its deadline, says nothing new about the cause. So in that
 * case the `earlier` migration still applies.
 */
export const latestMigration = ({ reason }: RaftError, earlier: Maintenance | undefined) =>
  migrationOf(reason) ?? (reason._tag === "OutcomeUnknown" ? earlier : undefined)

/**
 * Continues a call whose first attempt has failed with `error`. It retries after a short delay, if the error
 * is transient and there is time left.
 */
export const retryAfterFailure = <A>(
  error: RaftError,
  call: Effect.Effect<A, RaftError>,
  deadline: Deadline
): Effect.Effect<A, RaftError> =>
  shouldRetry(error) && initialBackoffMillis < deadline.remainingMillis
    ? Effect.delay(retry(call, deadline, error), initialBackoffMillis)
    : Effect.fail(deadline.withTotalWait(error))

/**
 * Whether a session retries after this error. It retries what is retryable, except where that would need:
 *
 * - another node, because this one has stopped or was removed;
 * - a long wait for a rollout, which would hold up the session's later commands;
 * - another session, because this one has expired.
 */
export const shouldRetry = ({ reason }: RaftError): boolean =>
  reason.isRetryable &&
  reason._tag !== "NodeStopped" &&
  (reason._tag !== "NoLeader" || reason.isRemoved !== true) &&
  // This wait is short: a leader that cannot decode a command soon transfers leadership to a release that
  // can.
  (reason._tag !== "RolloutPending" || reason.cause._tag === "ApiMismatch") &&
  reason._tag !== "SessionExpired"

/**
 * Whether this error also settles the outcome of all earlier attempts. The session table remembers that a
 * command has failed, and it reports a stale token only if no attempt was applied.
 */
const coversEarlierAttempts = ({ reason }: RaftError): boolean =>
  reason._tag === "StaleToken" || reason._tag === "CommandFailed"

/** Converts the last attempt's error for a call in which an earlier attempt may have taken effect. */
const unknownOutcome = (error: RaftError): RaftError => {
  if (error.outcome === "unknown") return error
  if (error.reason._tag === "SessionExpired") return sessionExpired(error.reason.session, "unknown")
  // The message of a migration's error advises to try again, which is unsafe here, so it is not quoted.
  // `retry` adds the migration to the result instead.
  const last = migrationOf(error.reason) === undefined ? `failed: ${error.message}` : "was refused"
  const detail = `an earlier attempt may have taken effect; the last one ${last}`
  return fromReason(new OutcomeUnknown({ detail }))
}

export const sessionExpired = (session: SessionId, outcome: Outcome) =>
  fromReason(new SessionExpired({ session, outcome }))
