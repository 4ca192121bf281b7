/**
 * Writes the snapshots of an application that takes them itself, whenever it chooses. Such a node runs this
 * module's fiber instead of that of `Snapshotter`.
 *
 * Only the newest snapshot matters, so at most one waits to be written. Raft can't ask the application for
 * another, so after a failed write it tries the same one again, unless a newer one has arrived.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { MachineSnapshot } from "../model/Snapshot.ts"
import type { SnapshotAttempts } from "./SnapshotAttempts.ts"

export type SuppliedSnapshots = Effect.Success<ReturnType<typeof make>>

/** The chunks are an array, and not a lazy `Iterable`, because each retry reads them again. */
export interface RereadableSnapshot extends MachineSnapshot {
  readonly chunks: ReadonlyArray<Uint8Array>
}

/** The time spent applying entries only decides when a snapshot is due, which nobody asks on such a node. */
const unmeasuredApplyMillis = 0

export const make = Effect.fnUntraced(function* (attempts: SnapshotAttempts) {
  const waiting = yield* Queue.sliding<RereadableSnapshot>(1)

  const writeNext = Effect.flatMap(Queue.take(waiting), (snapshot) =>
    Effect.catch(attempts.write(snapshot, unmeasuredApplyMillis), () => retryAfterBackoff(snapshot))
  )

  const retryAfterBackoff = Effect.fnUntraced(function* (snapshot: RereadableSnapshot) {
    yield* Effect.sleep(attempts.backoffMillis())
    const hasNewer = Queue.sizeUnsafe(waiting) > 0
    if (!hasNewer) Queue.offerUnsafe(waiting, snapshot)
  })

  return {
    /** The background fiber. */
    run: Effect.forever(writeNext, { disableYield: true }),
    /** Has a snapshot written in the background. It replaces any that is still waiting. */
    save: (snapshot: RereadableSnapshot): void => {
      Queue.offerUnsafe(waiting, snapshot)
    }
  }
})
