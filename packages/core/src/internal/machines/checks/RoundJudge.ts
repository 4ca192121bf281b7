/**
 * Draws the conclusions from the rounds of `ConsistencyCheck`. A _round_ has the digests (hashes of the
 * state) that this node and its peers have computed after the same log entry. Only the digests of _checked_
 * peers, which have passed their start check, count for or against this node (see `DigestComparison`).
 *
 * - If a majority has this node's digests, the round _confirms_ its state.
 * - If a majority agrees on other digests, this node is _outvoted_, and stops with `StateDiverged`.
 * - If a voter differs and there is no majority either way, the state is _disputed_. The node keeps running,
 *   because its state may be the right one. But if that lasts, it is not ready until a round confirms its
 *   state.
 *
 * Reports arrive one by one, so each round is judged again and again, and nothing may be reported twice.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { StateDiverged } from "../../../RaftError.ts"
import { countsAsVoter, type Voters } from "../../raft/consensus/NodeState.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import { databaseCause, describeCause } from "../errors/Divergence.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"
import type { Differences } from "../model/Platform.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import * as DigestComparison from "./DigestComparison.ts"

/** This node's digests after one entry, and those that its peers have sent so far. */
export interface Round extends RecordedDigests {
  readonly reports: ReadonlyMap<NodeId, DigestComparison.Report>
  /** When this node began to compute its digests, and when it had them. */
  readonly beganMillis: number
  readonly endedMillis: number
}

export interface Options {
  readonly self: NodeId
  readonly electionTimeoutMillis: number
  readonly nowMillis: () => number
  readonly voters: () => Voters
  /** Whether this node has passed its start check. */
  readonly isChecked: () => boolean
  /** Called when a majority has the same digests as this node, with a higher index each time. */
  readonly onConfirmed: (digests: RecordedDigests) => void
  /**
   * Called when a peer begins to differ from a majority that includes this node, even if that peer is not
   * checked yet.
   */
  readonly onOutvoted: (index: number) => void
  /** Asks the leader for a `Check` entry, which begins a round. The request may be lost. */
  readonly requestCheck: () => void
  /**
   * Whether the state machine is a database. Its handlers run only on the leader, so they cannot make its
   * copies differ, and errors name other causes.
   */
  readonly isDatabase: (machine: string) => boolean
  /** How the platforms of these peers differ from this node's, which may explain why their states do. */
  readonly comparePlatform: (peers: ReadonlyArray<NodeId>) => Differences
}

/**
 * What is known about this node's state. In the last two phases, it asks for rounds until one confirms it.
 *
 * - `Trusted`: nothing has called it into question since it was last confirmed.
 * - `Suspected`: an entry suggests that the members' states differ (see `onSuspicion`).
 * - `Disputed`: a voter has sent different digests. This takes precedence over a suspicion.
 */
type Phase = "Trusted" | "Suspected" | "Disputed"

/**
 * How often a node whose state is disputed asks for a new round. It is not ready, so it gets no commands that
 * would begin one, and the digests that confirm its state may just have been lost.
 */
const disputedRecheckMillis = 60_000

/** `onSuspected` is called at each new suspicion, so that the caller calls `requestRoundIfNeeded` soon. */
export const make = (options: Options, onSuspected: () => void) => {
  const { electionTimeoutMillis, nowMillis, self } = options
  /** The index of the latest round that has confirmed this node's state, or 0. */
  let confirmedIndex = 0
  /**
   * The first round after `confirmedIndex` in which a voter was found to differ. A confirmation clears it.
   */
  let disputedRound: Round | undefined
  /** The highest index that was passed to `onSuspicion`, or 0. */
  let suspectIndex = 0
  /** When `requestRoundIfNeeded` last asked for a round. */
  let requestedMillis = Number.NEGATIVE_INFINITY
  /** For each peer, the last index at which its difference from this node was counted and logged. */
  const loggedIndexes = new Map<NodeId, number>()
  /** For each peer, the last confirmed round in which it took part, and whether it differed. */
  const lastResults = new Map<NodeId, { readonly index: number; readonly differs: boolean }>()

  /** Acts on the reports that a round has so far. Fails with `StateDiverged` if this node is outvoted. */
  const judgeRound = Effect.fnUntraced(function* (round: Round) {
    const { digests, index, reports } = round
    const { differing, isConfirmed, machine, outvotedBy } = DigestComparison.compare(
      self,
      digests,
      DigestComparison.onlyChecked(reports),
      options.voters()
    )
    if (isConfirmed) {
      confirm(round)
      reportOutvotedPeers(round)
    }
    // `machine` names a state machine whose digests differ, if there is one.
    if (machine === undefined) return

    const isDisputed =
      index > confirmedIndex && differing.some((peer) => countsAsVoter(options.voters(), peer))
    if (isDisputed) disputedRound ??= round

    const unlogged = differing.filter((peer) => (loggedIndexes.get(peer) ?? 0) < index)
    for (const peer of unlogged) loggedIndexes.set(peer, index)
    yield* Metric.update(MachineMetrics.stateDifferences, unlogged.length)
    if (outvotedBy !== undefined) return yield* toStateDiverged(machine, index, outvotedBy)
    if (unlogged.length > 0) yield* Effect.logError(describeDifference(machine, index, unlogged))
  })

  const confirm = ({ digests, index, term }: Round): void => {
    if (index <= confirmedIndex) return
    confirmedIndex = index
    disputedRound = undefined
    options.onConfirmed({ index, term, digests })
  }

  /**
   * Reports the peers that differ in a confirmed round, unless they already differed in their previous one.
   * So a damaged node that is restarted again and again, and differs at each start, is reported only once.
   */
  const reportOutvotedPeers = ({ digests, index, reports }: Round): void => {
    for (const [peer, report] of reports) {
      const last = lastResults.get(peer)
      if (last !== undefined && last.index >= index) continue
      const differs = DigestComparison.findDifference(digests, report.digests) !== undefined
      lastResults.set(peer, { index, differs })
      if (differs && last?.differs !== true) options.onOutvoted(index)
    }
  }

  const toStateDiverged = (
    machine: string,
    index: LogIndex,
    majority: ReadonlyArray<NodeId>
  ): StateDiverged => {
    const cause = options.isDatabase(machine)
      ? { database: { isOutvoted: true } }
      : options.comparePlatform(majority)
    return new StateDiverged({ machine, index, others: majority, ...cause })
  }

  const describeDifference = (machine: string, index: LogIndex, peers: ReadonlyArray<NodeId>): string => {
    const cause = options.isDatabase(machine) ? databaseCause : describeCause(options.comparePlatform(peers))
    return (
      `At index ${index} the state of ${machine} on ${peers.join(", ")} differs from the state on ` +
      `${self}: ${cause}. Do not stop or roll back a running node: the cluster could lose its quorum. ` +
      "A node that differs from a majority stops automatically and says what to do"
    )
  }

  const currentPhase = (): Phase => {
    if (disputedRound !== undefined) return "Disputed"
    return suspectIndex > confirmedIndex ? "Suspected" : "Trusted"
  }

  const needsRound = (latest: Round | undefined): boolean => {
    switch (currentPhase()) {
      case "Trusted":
        return false
      case "Suspected": {
        // A damaged leader answers callers until it is outvoted, so this does not wait for the next regular
        // round. It waits only for a round that covers the suspect entry, and whose reports may still arrive.
        const isUnderWay =
          latest !== undefined &&
          latest.index >= suspectIndex &&
          !isOver(latest, nowMillis(), electionTimeoutMillis)
        return options.isChecked() && !isUnderWay && nowMillis() - requestedMillis >= electionTimeoutMillis
      }
      case "Disputed":
        // A dispute arises from a round, so there is a latest one.
        return nowMillis() - Math.max(latest!.endedMillis, requestedMillis) >= disputedRecheckMillis
    }
  }

  return {
    judgeRound,
    currentPhase,
    /**
     * Whether the state is disputed, and the wait for that round's reports is over. Until then, the digests
     * of members that agree with this node may still be on their way.
     */
    isDiverged: (): boolean =>
      disputedRound !== undefined && isOver(disputedRound, nowMillis(), electionTimeoutMillis),
    /**
     * Asks for a round if the state is in doubt and a request is due. `latest` is this node's latest round.
     */
    requestRoundIfNeeded: (latest: Round | undefined): void => {
      if (!needsRound(latest)) return
      requestedMillis = nowMillis()
      options.requestCheck()
    },
    /**
     * The entry at `index` suggests that states differ, because a database had a different result for it than
     * the leader (see `ReplayCheck`). The suspicion lasts until a round at that index or later confirms this
     * node's state.
     */
    onSuspicion: (index: number): void => {
      if (index <= suspectIndex) return
      suspectIndex = index
      onSuspected()
    }
  }
}

/**
 * Whether the wait for the peers' reports has timed out. A peer may take longer than this node to compute its
 * digests, so the wait is twice this node's own time, and at least two election timeouts.
 */
export const isOver = (
  { beganMillis, endedMillis }: Round,
  nowMillis: number,
  electionTimeoutMillis: number
): boolean => nowMillis - endedMillis >= 2 * Math.max(electionTimeoutMillis, endedMillis - beganMillis)
