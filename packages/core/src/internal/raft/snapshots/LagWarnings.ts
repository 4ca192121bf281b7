/**
 * Warns, on the leader, when a peer that is far behind is not catching up, and says what an operator can do.
 * `PeerLag` supplies the estimates of how much the peer is missing.
 *
 * A node retains compacted entries on disk for its peers, up to `maxRetainedBytes`. Such entries are
 * _obsolete_, and never sent, if a peer may be unable to apply them.
 */
import * as Effect from "effect/Effect"
import * as CatchUp from "../consensus/CatchUp.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { Progress } from "../consensus/Progress.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { StoredEntries } from "../ports/RaftStorage.ts"
import type { CatchingUp } from "./CatchingUp.ts"

interface Sources {
  readonly nowMillis: () => number
  readonly state: () => NodeState
  readonly entries: StoredEntries
  /** The size of the entries after `index`; `undefined` if they are obsolete or no longer retained. */
  readonly bytesAfter: (index: LogIndex.LogIndex) => number | undefined
  /** An estimate of how much the peer has yet to receive. */
  readonly missingBytesOf: (peer: NodeId, progress: Progress) => number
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

export const make = ({ bytesAfter, entries, missingBytesOf, nowMillis, state }: Sources) => {
  /** When the last warning was logged for each catch-up. */
  const lastWarningMillis = new WeakMap<CatchingUp, number>()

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
      if (reason !== undefined) yield* warn(catchingUp, reason)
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

  /**
   * Call this before sending a snapshot. If the peer has already installed one in this catch-up, it logs why
   * that was not enough. It logs nothing if the peer has lost that snapshot or its next entry is obsolete,
   * because then neither the peer's speed nor the retained amount is to blame.
   */
  const warnOfRepeatedSnapshot = (catchingUp: CatchingUp): Effect.Effect<void> => {
    const { installed, peer } = catchingUp
    const nextIndex = CatchUp.progressOf(state(), peer)?.nextIndex ?? LogIndex.zero
    if (installed === undefined || nextIndex <= installed.index || CatchUp.isObsolete(state(), nextIndex))
      return Effect.void
    const missingBytes = entries.bytesFrom(nextIndex)
    return warn(
      catchingUp,
      missingBytes === undefined ? tooLittleRetainedReason : slowPeerReason(missingBytes)
    )
  }

  /** Logs a warning, unless there has just been one about this catch-up. */
  const warn = (catchingUp: CatchingUp, reason: string): Effect.Effect<void> => {
    const previousMillis = lastWarningMillis.get(catchingUp)
    const atMillis = nowMillis()
    if (previousMillis !== undefined && atMillis - previousMillis < warningIntervalMillis) return Effect.void
    lastWarningMillis.set(catchingUp, nowMillis())
    return Effect.logWarning(`${catchingUp.peer} is not catching up: ${reason} ${docsLink}`)
  }

  return { watch, warnOfRepeatedSnapshot }
}

const waitOf = (
  { installed, receiving, sending }: CatchingUp,
  { appliedIndex, isFull }: Progress
): Wait | undefined => {
  if (receiving === "Snapshot") return sending === undefined ? "Copy" : undefined
  const isLoadingSnapshot = installed !== undefined && appliedIndex < installed.index
  return isFull && isLoadingSnapshot ? "Install" : undefined
}
