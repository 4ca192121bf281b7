/**
 * The phase `Replaying` of `StartCheck`. In its last run, the node has recorded the digests (hashes) of its
 * states after some log entry (see `DigestRecorder`). When the replay of the log reaches that entry, the
 * states must have the same digests. Otherwise the check fails with `HistoryChanged`.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { HistoryChanged } from "../../../RaftError.ts"
import type { EntryId } from "../../raft/model/LogEntry.ts"
import * as LogIndex from "../../raft/model/LogIndex.ts"
import * as Platform from "../model/Platform.ts"
import type { Captured, MachineDigests, RecordedDigests } from "../model/StateDigest.ts"
import type { Replicas } from "../replica/Replicas.ts"
import type { CheckedNode } from "./CheckedNode.ts"
import * as ConsistencyCheck from "./ConsistencyCheck.ts"
import * as DigestComparison from "./DigestComparison.ts"

/**
 * The applier calls the two hooks, which capture the states when the replay reaches the recorded index.
 * `checkReplay` runs in the check's own fiber, and computes and compares their digests.
 */
export const make = (node: CheckedNode, replicas: Replicas, savedIndex: (machine: string) => number) => {
  const { recovered } = node
  const recorded = recovered.history === "Accept" ? undefined : recovered.digests
  // A machine whose saved state already covers the recorded index does not replay that entry.
  const expected = recorded?.digests.filter(({ machine }) => savedIndex(machine) < recorded.index) ?? []
  /**
   * The states at the recorded index, until `checkReplay` takes them out. If they were the value of
   * `reached`, they would never be freed.
   */
  const captured: Array<Captured[number]> = []
  const takeCaptured = (): Captured => captured.splice(0)
  const reached = Deferred.makeUnsafe<void>()
  return {
    /** Call it for every entry that is applied or replayed. */
    onApplied: ({ index }: EntryId) => {
      if (index === recorded?.index && expected.length > 0)
        captured.push(...replicas.digest(expected.map(({ machine }) => machine)))
    },
    /**
     * Call it after each batch of entries. It resumes `checkReplay`, whose fiber would see a half-updated
     * node if `onApplied` did that in the middle of a batch.
     */
    onBatchEnd: () => {
      if (captured.length > 0) Deferred.doneUnsafe(reached, Effect.void)
    },
    checkReplay: Effect.gen(function* () {
      if (recorded === undefined || expected.length === 0) return
      // A leader's snapshot may replace the state before the replay reaches the recorded index. Then nothing
      // is captured, and there is nothing to compare.
      const skipped = node.untilApplied((applied) => applied >= recorded.index)
      yield* Effect.raceFirst(Deferred.await(reached), skipped)
      const found = yield* ConsistencyCheck.compute(takeCaptured(), node.nowMillis)
      yield* compareReplay(found, recorded, savedIndex, node.platform)
    })
  }
}

/**
 * Fails unless the digests that a replay has `found` are the `recorded` ones. `savedIndex` gives the index of
 * the saved state from which a machine's replay began, so that the error can name the entries in question.
 */
export const compareReplay = (
  found: MachineDigests,
  recorded: RecordedDigests,
  savedIndex: (machine: string) => number,
  platform: Platform.Platform
): Effect.Effect<void, HistoryChanged> => {
  const machine = DigestComparison.findDifference(found, recorded.digests)
  if (machine === undefined) return Effect.void
  const fromIndex = LogIndex.LogIndex.make(savedIndex(machine) + 1)
  return new HistoryChanged({
    machine,
    fromIndex,
    toIndex: recorded.index,
    others: [],
    isOutvoted: false,
    ...Platform.compare(platform, [recorded])
  })
}
