/**
 * How many bytes a leader's peers are missing. That decides between entries and a snapshot, is part of the
 * status, and shows when a peer cannot catch up.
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

/** A peer that is being served from the disk. Only its fiber in `CatchUpFibers` changes this record. */
export interface CatchingUp {
  readonly peer: NodeId
  readonly receiving: "Entries" | "Snapshot"
  /** The snapshot that is on its way; `undefined` while it is still being made. */
  readonly sending: SnapshotReader | undefined
  /**
   * The end of the snapshot that the peer has received, and how much it was missing once it had loaded that.
   */
  readonly installed: (EntryId & { readonly missingBytes?: number | undefined }) | undefined
}

/** A peer must gain on the leader within this time. It is also the least time between two warnings. */
const periodMillis = 30_000

const waitMinutes = 5

const longWaits = {
  Copy: `it has waited ${waitMinutes} minutes for a copy of the state. Unless the state is that large, or another peer is receiving a copy, check this node's database and disk`,
  Install: `it has been installing a snapshot for ${waitMinutes} minutes. Unless the state is that large, check its log, its database and its disk`
}

const tooLittleRetained =
  "it needs another snapshot, because this leader could not retain all that was written since the last one began. " +
  "Raise maxRetainedBytes, free up space on this node's volume, give the peer a faster link, or slow the writers down"

const guide = "(docs/concepts/catching-up.md)"

const formatMiB = (bytes: number): string => `${Math.ceil(bytes / 2 ** 20)} MiB`

export type PeerLag = ReturnType<typeof make>

export const make = (
  { nowMillis, state }: { readonly nowMillis: () => number; readonly state: () => NodeState },
  entries: StoredEntries,
  { isSizeKnown, stateBytes }: Pick<Snapshotter, "isSizeKnown" | "stateBytes">
) => {
  const tracked = new Map<NodeId, CatchingUp>()
  const warnedMillis = new WeakMap<CatchingUp, number>()

  /** The size of the entries after `index`; `undefined` if they cannot be sent. */
  const bytesAfter = (index: LogIndex.LogIndex): number | undefined => {
    const { log } = state()
    const from = LogIndex.plus(index, 1)
    if (from > log.base.index) return RaftLog.bytesBetween(log, from, log.lastIndex)
    return CatchUp.isObsolete(state(), from) ? undefined : entries.bytesFrom(from)
  }

  const missingBytesOf = (peer: NodeId, { matchIndex, mode, nextIndex }: Progress): number => {
    const { receiving, sending } = tracked.get(peer) ?? {}
    const withSnapshot = stateBytes() + (bytesAfter(state().snapshot?.lastIndex ?? LogIndex.zero) ?? 0)
    if (sending !== undefined) {
      const { meta, sizeBytes } = sending
      const { offset = sizeBytes } = Snapshotting.transferProgressOf(state(), peer, meta) ?? {}
      return Math.max(0, sizeBytes - offset) + (bytesAfter(meta.lastIndex) ?? withSnapshot)
    }
    if (receiving === "Snapshot") return withSnapshot
    const isLocated = mode === "Probe" && receiving === "Entries"
    return bytesAfter(isLocated ? LogIndex.plus(nextIndex, -1) : matchIndex) ?? withSnapshot
  }

  /** Warns of a peer that gains no ground. While a snapshot is being made or installed, it can't. */
  const watch = Effect.fnUntraced(function* (catchingUp: CatchingUp) {
    const { peer } = catchingUp
    let since: { readonly millis: number; readonly bytes: number; readonly wait: Wait } | undefined
    while (true) {
      yield* Effect.sleep("1 second")
      const progress = CatchUp.progressOf(state(), peer)
      if (progress === undefined || progress.isLost) {
        since = undefined
        continue
      }
      const now = {
        millis: nowMillis(),
        bytes: missingBytesOf(peer, progress),
        wait: waitOf(catchingUp, progress)
      }
      if (since === undefined || since.wait !== now.wait) since = now
      if (now.millis - since.millis < (now.wait === undefined ? periodMillis : 60_000 * waitMinutes)) continue
      const { sending } = catchingUp
      if (now.wait !== undefined) yield* warn(peer, longWaits[now.wait])
      else if (sending && !isRetainedAfter(sending.meta.lastIndex)) yield* warn(peer, tooLittleRetained)
      else if (now.bytes >= since.bytes && (sending || now.bytes > state().config.maxInflightBytes))
        yield* warnOfSlowPeer(peer, now.bytes)
      since = now
    }
  })

  /** Obsolete entries are no sign of a cap that is too small. */
  const isRetainedAfter = (index: LogIndex.LogIndex): boolean =>
    bytesAfter(index) !== undefined || CatchUp.isObsolete(state(), index + 1)

  const warn = (peer: NodeId, reason: string): Effect.Effect<void> => {
    const catchingUp = tracked.get(peer)!
    if (nowMillis() - (warnedMillis.get(catchingUp) ?? -Infinity) < periodMillis) return Effect.void
    warnedMillis.set(catchingUp, nowMillis())
    return Effect.logWarning(`${peer} is not catching up: ${reason} ${guide}`)
  }

  const warnOfSlowPeer = (peer: NodeId, missingBytes: number) =>
    warn(
      peer,
      `it is missing ${formatMiB(missingBytes)}, and is gaining no ground. ` +
        "Check its log, and its link, disk and CPU, or slow the writers down"
    )

  return {
    bytesAfter,

    /** Counts the peer as catching up until the Scope closes. */
    track: (catchingUp: CatchingUp) =>
      Effect.acquireRelease(
        Effect.sync(() => tracked.set(catchingUp.peer, catchingUp)),
        () => Effect.sync(() => tracked.delete(catchingUp.peer))
      ).pipe(Effect.andThen(Effect.forkScoped(watch(catchingUp))), Effect.asVoid),

    /**
     * Whether the peer should get its next entries rather than a snapshot. What was written during an install
     * does not count against the entries, because the next install would leave the peer just as far behind.
     */
    shouldReplay: ({ appliedIndex, nextIndex }: Progress, { installed }: CatchingUp): boolean => {
      const missingBytes = bytesAfter(LogIndex.plus(nextIndex, -1))
      if (missingBytes === undefined) return false
      const knownBytes = isSizeKnown() ? stateBytes() : undefined
      if (installed === undefined || nextIndex <= installed.index)
        return (
          nextIndex > CatchUp.lastBeforeTrailing(state()) &&
          !CatchUp.isSnapshotCheaper(missingBytes, knownBytes)
        )
      if (appliedIndex < installed.index || installed.missingBytes === undefined) return true
      return !CatchUp.isSnapshotCheaper(missingBytes - installed.missingBytes, knownBytes)
    },

    /** Call this before each snapshot. It says why the previous one was not enough. */
    warnOfRepeat: ({ installed, peer }: CatchingUp): Effect.Effect<void> => {
      const { nextIndex = LogIndex.zero } = CatchUp.progressOf(state(), peer) ?? {}
      if (installed === undefined || nextIndex <= installed.index || CatchUp.isObsolete(state(), nextIndex))
        return Effect.void
      const missingBytes = entries.bytesFrom(nextIndex)
      return missingBytes === undefined ? warn(peer, tooLittleRetained) : warnOfSlowPeer(peer, missingBytes)
    },

    /** For the status of a leader. */
    describe: (peer: NodeId): Pick<PeerStatuses[number], "missingBytes" | "receiving"> => {
      const progress = CatchUp.progressOf(state(), peer)!
      const missingBytes = Math.ceil(missingBytesOf(peer, progress))
      if (progress.isLost) return { missingBytes, receiving: null }
      const isFarBehind = progress.mode === "Replicate" && missingBytes > state().config.maxInflightBytes
      return { missingBytes, receiving: tracked.get(peer)?.receiving ?? (isFarBehind ? "Entries" : null) }
    }
  }
}

/** What a peer is waiting for, if that is not the link. */
type Wait = keyof typeof longWaits | undefined

const waitOf = ({ installed, receiving, sending }: CatchingUp, { appliedIndex, isFull }: Progress): Wait => {
  if (receiving === "Snapshot") return sending === undefined ? "Copy" : undefined
  return isFull && appliedIndex < (installed?.index ?? 0) ? "Install" : undefined
}
