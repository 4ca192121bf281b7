/**
 * Makes one attempt at a time to store a snapshot of this node's own state, for `Snapshotter` or
 * `SuppliedSnapshots`, and tells the rest of the node how it ended. A failure does not stop the node. The
 * caller waits for `backoffMillis`, and tries again (see `FailedSnapshots`).
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Problems from "../../util/Problems.ts"
import type { SnapshotTaken } from "../consensus/Event.ts"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { CapturedSnapshot } from "./CapturedSnapshot.ts"
import * as FailedSnapshots from "./FailedSnapshots.ts"
import type { SnapshotPolicy } from "./SnapshotPolicy.ts"
import * as SnapshotWriting from "./SnapshotWriting.ts"

export interface Options extends SnapshotWriting.Options {
  readonly policy: SnapshotPolicy
  /** Called when a snapshot is durable, so that the actor can compact the log. */
  readonly onTaken: (event: SnapshotTaken) => void
}

export type SnapshotAttempts = ReturnType<typeof make>

export const make = (options: Options) => {
  const { onTaken, policy } = options
  const failures = FailedSnapshots.make("Take")

  /**
   * Makes a snapshot durable, and only then tells the policy and the actor. By the time that it fails, the
   * error is already in the node's log, metrics and status. `applyMillis` is for `SnapshotPolicy.Written`.
   */
  const write = Effect.fnUntraced(
    function* (snapshot: CapturedSnapshot, applyMillis: number) {
      const sizeBytes = yield* SnapshotWriting.write(snapshot, options)
      policy.onWritten({ lastIndex: snapshot.meta.lastIndex, sizeBytes, applyMillis })
      failures.onSuccess()
      onTaken({ _tag: "SnapshotTaken", snapshot: snapshot.meta, stateBytes: policy.stateBytes() })
    },
    Effect.scoped,
    Effect.trackDuration(RaftMetrics.snapshotSeconds, Duration.toSeconds),
    Effect.tapError((error) => reportFailure(error))
  )

  const reportFailure = Effect.fnUntraced(function* (error: SnapshotWriting.WriteError) {
    yield* failures.record(error)
    const problems = yield* Problems.Current
    const text = SnapshotWriting.toStatusText(error)
    problems?.add({ topic: "snapshot", text, isLasting: true, isOver: () => !failures.isFailing() })
  })

  return {
    write,
    /** Whether the latest attempt has failed. */
    isFailing: failures.isFailing,
    /** How long to wait before the next attempt, while `isFailing`. */
    backoffMillis: failures.backoffMillis,
    /** Ends `isFailing` without a write, because the failed snapshot is no longer needed. */
    forgetFailures: failures.onSuccess
  }
}
