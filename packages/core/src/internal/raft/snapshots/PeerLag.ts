/**
 * Estimates, on the leader, how many bytes each peer is missing. `CatchUpFibers` uses the estimate to choose
 * between sending entries and sending a snapshot. The leader also shows it in its status, and warns when a
 * peer is not catching up.
 *
 * A node _retains_ compacted entries on disk for its peers, up to `maxRetainedBytes`. Such entries are
 * _obsolete_ if a peer may be unable to apply them, for example because their state machine has been removed
 * since. Obsolete entries are never sent.
 */
import * as Effect from "effect/Effect"
import * as CatchUp from "../consensus/CatchUp.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { Progress } from "../consensus/Progress.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { PeerStatuses } from "../model/NodeStatus.ts"
import type { SnapshotReader, StoredEntries } from "../ports/RaftStorage.ts"
import type { Snapshotter } from "./Snapshotter.ts"

/**
 * A peer that is so far behind that it gets entries or a snapshot from the leader's disk. Only its fiber in
 * `CatchUpFibers` changes this record.
 */
export interface CatchingUp {
  readonly peer: NodeId
  /** `Snapshot` from the decision to send one until the peer has installed it, or gets entries after all. */
  readonly receiving: "Entries" | "Snapshot"
  /** The snapshot that is being sent; `undefined` if there is none, or if it is still being made. */
  readonly sending: SnapshotReader | undefined
  /**
   * The last entry of the snapshot that the peer has installed during this catch-up, if any. `missingBytes`
   * is how much the peer was still missing once its state machine had loaded that snapshot.
   */
  readonly installed: (EntryId & { readonly missingBytes?: number | undefined }) | undefined
}

/** A peer that has not come closer to the leader within this time causes a warning. */
const progressPeriodMillis = 30_000

/** The least time between two warnings about a peer during one catch-up. */
const warningIntervalMillis = 30_000

/** A peer that has been in the same {@link Wait} for this long causes a warning. */
const longWaitMinutes = 5

/**
 * A phase in which a peer gets no data, so that it can't come closer however fast its link is:
 *
 * - `Copy`: the peer needs a snapshot, but the leader has none ready to send yet.
 * - `Install`: the peer is loading its snapshot, and has asked for no more entries until it is done.
 */
type Wait = "Copy" | "Install"

/** What `watch` saw of a peer at one time. */
interface Sample {
  readonly atMillis: number
  readonly missingBytes: number
  readonly wait: Wait | undefined
}

const longWaitReasons: Readonly<Record<Wait, string>> = {
  Copy: `it has waited ${longWaitMinutes} minutes for a copy of the state. Unless the state is that large, or another peer is receiving a copy, check this node's database and disk`,
  Install: `it has been installing a snapshot for ${longWaitMinutes} minutes. Unless the state is that large, check its log, its database and its disk`
}

const tooLittleRetainedReason =
  "it needs another snapshot, because this leader could not retain all that was written since the last one began. " +
  "Raise maxRetainedBytes, free up space on this node's volume, give the peer a faster link, or slow the writers down"

const slowPeerReason = (missingBytes: number): string =>
  `it is missing ${formatMiB(missingBytes)}, and is gaining no ground. ` +
  "Check its log, and its link, disk and CPU, or slow the writers down"

const docsLink = "(docs/concepts/catching-up.md)"

const formatMiB = (bytes: number): string => `${Math.ceil(bytes / 2 ** 20)} MiB`

export type PeerLag = ReturnType<typeof make>

export const make = (
  { nowMillis, state }: { readonly nowMillis: () => number; readonly state: () => NodeState },
  entries: StoredEntries,
  { isSizeKnown, stateBytes }: Pick<Snapshotter, "isSizeKnown" | "stateBytes">
) => {
  /** The peers that are catching up at the moment. */
  const tracked = new Map<NodeId, CatchingUp>()
  /** When the last warning was logged for each catch-up. */
  const lastWarningMillis = new WeakMap<CatchingUp, number>()

  /**
   * The size of the entries after `index`, in memory or on disk. `undefined` if they can't be sent, because
   * they are obsolete or no longer retained.
   */
  const bytesAfter = (index: LogIndex.LogIndex): number | undefined => {
    const { log } = state()
    const from = LogIndex.plus(index, 1)
    if (from > log.base.index) return RaftLog.bytesBetween(log, from, log.lastIndex)
    return CatchUp.isObsolete(state(), from) ? undefined : entries.bytesFrom(from)
  }

  /**
   * Estimates how much the peer has yet to receive: the rest of a snapshot if it needs one, and the entries
   * after that.
   */
  const missingBytesOf = (peer: NodeId, { matchIndex, mode, nextIndex }: Progress): number => {
    const { receiving, sending } = tracked.get(peer) ?? {}
    /** The estimate for a peer that needs a snapshot which is not on its way yet. */
    const bytesWithNewSnapshot =
      stateBytes() + (bytesAfter(state().snapshot?.lastIndex ?? LogIndex.zero) ?? 0)
    if (sending !== undefined) {
      const { meta, sizeBytes } = sending
      // There is no transfer progress once the peer needs no more of the snapshot.
      const receivedBytes = Snapshotting.transferProgressOf(state(), peer, meta)?.offset ?? sizeBytes
      return Math.max(0, sizeBytes - receivedBytes) + (bytesAfter(meta.lastIndex) ?? bytesWithNewSnapshot)
    }
    if (receiving === "Snapshot") return bytesWithNewSnapshot
    // Until a probe succeeds, `matchIndex` may be far too low, for example just after the peer has installed
    // a snapshot. For a peer that gets entries from disk, the place where the probe begins is the better
    // guess.
    const isProbingFromDisk = mode === "Probe" && receiving === "Entries"
    const peerLastIndex = isProbingFromDisk ? LogIndex.plus(nextIndex, -1) : matchIndex
    return bytesAfter(peerLastIndex) ?? bytesWithNewSnapshot
  }

  /**
   * Samples a peer every second, and at the end of each period warns if the peer is not catching up. A period
   * is much longer while the peer is in a {@link Wait}, because it can't come closer then.
   */
  const watch = Effect.fnUntraced(function* (catchingUp: CatchingUp) {
    const { peer } = catchingUp
    /**
     * The first sample of the current period. A broken connection or a change of `wait` begins a new period.
     */
    let periodStart: Sample | undefined
    while (true) {
      yield* Effect.sleep("1 second")
      const progress = CatchUp.progressOf(state(), peer)
      if (progress === undefined || progress.isLost) {
        periodStart = undefined
        continue
      }
      const sample: Sample = {
        atMillis: nowMillis(),
        missingBytes: missingBytesOf(peer, progress),
        wait: waitOf(catchingUp, progress)
      }
      if (periodStart === undefined || periodStart.wait !== sample.wait) periodStart = sample
      const periodMillis = sample.wait === undefined ? progressPeriodMillis : 60_000 * longWaitMinutes
      if (sample.atMillis - periodStart.atMillis < periodMillis) continue
      const reason = whyNotCatchingUp(catchingUp, periodStart, sample)
      if (reason !== undefined) yield* warn(peer, reason)
      periodStart = sample
    }
  })

  /** The reason for a warning about a whole period, or `undefined` if the peer is doing well. */
  const whyNotCatchingUp = ({ sending }: CatchingUp, start: Sample, end: Sample): string | undefined => {
    if (end.wait !== undefined) return longWaitReasons[end.wait]
    if (sending !== undefined && isTooLittleRetainedAfter(sending.meta.lastIndex))
      return tooLittleRetainedReason
    if (end.missingBytes < start.missingBytes) return undefined
    // Even a peer that keeps up may be missing as much as the leader allows to be in flight.
    const isFarBehind = sending !== undefined || end.missingBytes > state().config.maxInflightBytes
    return isFarBehind ? slowPeerReason(end.missingBytes) : undefined
  }

  /**
   * Whether the entries after `index` can't be sent because the store has deleted them. Obsolete entries
   * don't count, because retaining more would not help.
   */
  const isTooLittleRetainedAfter = (index: LogIndex.LogIndex): boolean =>
    bytesAfter(index) === undefined && !CatchUp.isObsolete(state(), index + 1)

  const warn = (peer: NodeId, reason: string): Effect.Effect<void> => {
    const catchingUp = tracked.get(peer)!
    const sinceLastWarningMillis = nowMillis() - (lastWarningMillis.get(catchingUp) ?? -Infinity)
    if (sinceLastWarningMillis < warningIntervalMillis) return Effect.void
    lastWarningMillis.set(catchingUp, nowMillis())
    return Effect.logWarning(`${peer} is not catching up: ${reason} ${docsLink}`)
  }

  return {
    bytesAfter,

    /** Counts the peer as catching up, and watches its progress, until the Scope closes. */
    track: (catchingUp: CatchingUp) =>
      Effect.acquireRelease(
        Effect.sync(() => tracked.set(catchingUp.peer, catchingUp)),
        () => Effect.sync(() => tracked.delete(catchingUp.peer))
      ).pipe(Effect.andThen(Effect.forkScoped(watch(catchingUp))), Effect.asVoid),

    /** Whether the peer should get its next entries rather than a snapshot. */
    shouldSendEntries: ({ appliedIndex, nextIndex }: Progress, { installed }: CatchingUp): boolean => {
      const missingBytes = bytesAfter(LogIndex.plus(nextIndex, -1))
      if (missingBytes === undefined) return false
      const knownStateBytes = isSizeKnown() ? stateBytes() : undefined

      // The peer has had no snapshot in this catch-up, or has lost it again.
      if (installed === undefined || nextIndex <= installed.index) {
        const isWithinTrailingEntries = nextIndex > CatchUp.lastBeforeTrailing(state())
        return isWithinTrailingEntries && !CatchUp.isSnapshotCheaper(missingBytes, knownStateBytes)
      }

      // What was written while the peer received and loaded its snapshot is no reason to send another one,
      // which would leave it just as far behind. Only the ground that it has lost since then counts.
      if (appliedIndex < installed.index || installed.missingBytes === undefined) return true
      const lostGroundBytes = missingBytes - installed.missingBytes
      return !CatchUp.isSnapshotCheaper(lostGroundBytes, knownStateBytes)
    },

    /**
     * Call this before sending a snapshot. If the peer has already installed one in this catch-up, it logs
     * why that was not enough. It logs nothing if the peer has lost that snapshot or its next entry is
     * obsolete, because then neither the peer's speed nor the retained amount is to blame.
     */
    warnOfRepeatedSnapshot: ({ installed, peer }: CatchingUp): Effect.Effect<void> => {
      const nextIndex = CatchUp.progressOf(state(), peer)?.nextIndex ?? LogIndex.zero
      if (installed === undefined || nextIndex <= installed.index || CatchUp.isObsolete(state(), nextIndex))
        return Effect.void
      const missingBytes = entries.bytesFrom(nextIndex)
      return warn(peer, missingBytes === undefined ? tooLittleRetainedReason : slowPeerReason(missingBytes))
    },

    /**
     * The peer's fields in the leader's status. This node must be the leader, and must replicate to `peer`.
     */
    describe: (peer: NodeId): Pick<PeerStatuses[number], "missingBytes" | "receiving"> => {
      const progress = CatchUp.progressOf(state(), peer)!
      const missingBytes = Math.ceil(missingBytesOf(peer, progress))
      if (progress.isLost) return { missingBytes, receiving: null }
      // A peer is not tracked if all that it lacks is still in memory, but it may be far behind all the same.
      const isFarBehind = progress.mode === "Replicate" && missingBytes > state().config.maxInflightBytes
      return { missingBytes, receiving: tracked.get(peer)?.receiving ?? (isFarBehind ? "Entries" : null) }
    }
  }
}

const waitOf = (
  { installed, receiving, sending }: CatchingUp,
  { appliedIndex, isFull }: Progress
): Wait | undefined => {
  if (receiving === "Snapshot") return sending === undefined ? "Copy" : undefined
  const isLoadingSnapshot = appliedIndex < (installed?.index ?? 0)
  return isFull && isLoadingSnapshot ? "Install" : undefined
}
