/**
 * What a node does when it cannot write a snapshot, for example because its disk is full: it logs and counts
 * the failure, waits, and tries again. `Snapshotter`, `SnapshotReceiver` and `CatchUpFibers` each keep a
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
  /** How long the next failure will wait. */
  let nextBackoffMillis = initialBackoffMillis
  /** Counts and logs a failure, and returns the backoff in milliseconds. */
  const record = Effect.fnUntraced(function* (error: Error) {
    const backoffMillis = nextBackoffMillis
    nextBackoffMillis = Math.min(2 * backoffMillis, maxBackoffMillis)
    yield* Metric.update(failed, 1)
    yield* Effect.logWarning(
      `${consequence[purpose]}: ${error.message}. The node keeps running and will try again in ${backoffMillis / 1000} s`
    )
    return backoffMillis
  })
  return {
    record,
    /** Counts and logs a failure. Completes when the next attempt may begin. */
    onFailure: (error: Error) => Effect.flatMap(record(error), Effect.sleep),
    /** Whether the latest attempt has failed. */
    isFailing: (): boolean => nextBackoffMillis > initialBackoffMillis,
    /** A snapshot was written, so the backoff is reset. */
    onSuccess: () => {
      nextBackoffMillis = initialBackoffMillis
    }
  }
}

export const consequence: Readonly<Record<Purpose, string>> = {
  Take: "No snapshot was written, so the log keeps growing",
  Receive: "The leader's snapshot was not written, so this node stays behind",
  Send: "No copy of the state was sent, so a follower stays behind"
}
