/**
 * What a node does when it cannot write a snapshot, for example because the disk is full: it logs and counts
 * the failure, and continues. The log still has all entries that the snapshot covers. Only a log failure
 * stops a node: all nodes have about the same data, so they would otherwise all stop at the same snapshot.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { SnapshotPurpose } from "../ports/RaftStorage.ts"

/** The backoff after the first failure. It doubles with each further failure. */
const initialBackoffMillis = 10_000

const maxBackoffMillis = 300_000

/** "Send" means copying the application's own files for a peer. */
type Purpose = SnapshotPurpose | "Send"

export const make = (purpose: Purpose) => {
  const failed = Metric.withAttributes(RaftMetrics.snapshotsFailed, { purpose })
  let backoffMillis = initialBackoffMillis
  return {
    /** Counts and logs a failure. Completes when the next attempt may begin. */
    onFailure: Effect.fnUntraced(function* (error: Error) {
      const thisMillis = backoffMillis
      backoffMillis = Math.min(2 * backoffMillis, maxBackoffMillis)
      yield* Metric.update(failed, 1)
      yield* Effect.logWarning(
        `${consequence[purpose]}: ${error.message}. The node keeps running and will try again in ${thisMillis / 1000} s`
      )
      yield* Effect.sleep(thisMillis)
    }),
    /** A snapshot was written, so the backoff is reset. */
    onSuccess: () => {
      backoffMillis = initialBackoffMillis
    }
  }
}

const consequence: Readonly<Record<Purpose, string>> = {
  Take: "No snapshot was written, so the log keeps growing",
  Receive: "The leader's snapshot was not written, so this node stays behind",
  Send: "No copy of the state was sent, so a follower stays behind"
}
