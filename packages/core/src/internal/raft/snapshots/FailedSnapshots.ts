/**
 * What a node does when it cannot write a snapshot, for example because its disk is full: it logs and counts
 * the failure, waits, and tries again. `SnapshotAttempts`, `SnapshotReceiver` and `CatchUpFibers` each keep a
 * backoff of their own.
 *
 * Continuing is safe, because no entries are removed from the log until a snapshot is durable. Stopping the
 * node, as a failed write to the log does, would be dangerous: all nodes have about the same data, so they
 * would all stop at the same snapshot.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { SnapshotPurpose } from "../ports/RaftStorage.ts"

/** The backoff after the first failure. It doubles with each further failure. */
const initialBackoffMillis = 10_000

const maxBackoffMillis = 300_000

/**
 * `Take` is for a snapshot of this node's state, `Receive` for one from the leader, and `Send` for a copy of
 * the application's own files that is made for a peer.
 */
type Purpose = SnapshotPurpose | "Send"

export const make = (purpose: Purpose) => {
  const failed = Metric.withAttributes(RaftMetrics.snapshotsFailed, { purpose })
  /** The number of attempts that have failed since the last success. */
  let failuresInARow = 0

  const backoffMillis = (): number =>
    Math.min(initialBackoffMillis * 2 ** (failuresInARow - 1), maxBackoffMillis)

  /** Counts and logs a failure. */
  const record = Effect.fnUntraced(function* (error: Error) {
    failuresInARow++
    yield* Metric.update(failed, 1)
    yield* Effect.logWarning(
      `${consequence[purpose]}: ${error.message}. The node keeps running and will try again in ${backoffMillis() / 1000} s`
    )
  })

  return {
    record,
    /** How long to wait after the latest failure. */
    backoffMillis,
    /** Counts and logs a failure. Completes when the next attempt may begin. */
    onFailure: (error: Error) => Effect.flatMap(record(error), () => Effect.sleep(backoffMillis())),
    /** Whether the latest attempt has failed. */
    isFailing: (): boolean => failuresInARow > 0,
    /** A snapshot was written, so the backoff is reset. */
    onSuccess: () => {
      failuresInARow = 0
    }
  }
}

export const consequence: Readonly<Record<Purpose, string>> = {
  Take: "No snapshot was written, so the log keeps growing",
  Receive: "The leader's snapshot was not written, so this node stays behind",
  Send: "No copy of the state was sent, so a follower stays behind"
}
