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
 * The peers' reports arrive one by one, so each round is judged again and again. `DifferenceReporter` makes
 * sure that a difference is logged and counted only once.
 */
import * as Effect from "effect/Effect"
import { countsAsVoter, type Voters } from "../../raft/consensus/NodeState.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import * as DifferenceReporter from "./DifferenceReporter.ts"
import * as DigestComparison from "./DigestComparison.ts"

/** This node's digests after one entry, and those that its peers have sent so far. */
export interface Round extends RecordedDigests {
  readonly reports: ReadonlyMap<NodeId, DigestComparison.Report>
  /** When this node began to compute its digests, and when it had them. */
  readonly beganMillis: number
  readonly endedMillis: number
}

export interface Options extends DifferenceReporter.Options {
  readonly electionTimeoutMillis: number
  readonly nowMillis: () => number
  readonly voters: () => Voters
  /** Whether this node has passed its start check. */
  readonly isChecked: () => boolean
  /** Called when a majority has the same digests as this node, with a higher index each time. */
  readonly onConfirmed: (digests: RecordedDigests) => void
  /** Asks the leader for a `Check` entry, which begins a round. The request may be lost. */
  readonly requestCheck: () => void
}

/**
 * What is known about this node's state. In the last two phases, it asks for rounds until one confirms it.
 *
 * - `Trusted`: nothing has called it into question since it was last confirmed.
 * - `Suspected`: an entry suggests that the members' states differ (see `onSuspicion`).
 * - `Disputed`: a voter has sent different digests. This takes precedence over a suspicion.
 */
type Phase = "Trusted" | "Suspected" | "Disputed"

/** What the checked peers' reports in one round say. A round may be confirmed although a minority differs. */
interface Verdict {
  readonly isConfirmed: boolean
  /** Absent if all of those peers agree with this node. */
  readonly difference?: {
    /** A state machine whose digests differ. */
    readonly machine: string
    readonly peers: ReadonlyArray<NodeId>
    readonly includesVoter: boolean
    /** The peers that share a different state, if they are a majority. */
    readonly outvotedBy: ReadonlyArray<NodeId> | undefined
  }
}

const toVerdict = (self: NodeId, { digests, reports }: Round, voters: Voters): Verdict => {
  const checkedReports = DigestComparison.onlyChecked(reports)
  const comparison = DigestComparison.compare(self, digests, checkedReports, voters)
  const { differing: peers, isConfirmed, machine, outvotedBy } = comparison
  if (machine === undefined) return { isConfirmed }
  const includesVoter = peers.some((peer) => countsAsVoter(voters, peer))
  return { isConfirmed, difference: { machine, peers, includesVoter, outvotedBy } }
}

/**
 * How often a node whose state is disputed asks for a new round. It is not ready, so it gets no commands that
 * would begin one, and the digests that confirm its state may just have been lost.
 */
const disputedRecheckMillis = 60_000

/** `onSuspected` is called at each new suspicion, so that the caller calls `requestRoundIfNeeded` soon. */
export const make = (options: Options, onSuspected: () => void) => {
  const { electionTimeoutMillis, nowMillis, self } = options
  const reporter = DifferenceReporter.make(options)
  /** The index of the latest round that has confirmed this node's state, or 0. */
  let confirmedIndex = 0
  /**
   * The first round after `confirmedIndex` in which a voter was found to differ. A confirmation clears it.
   */
  let disputedRound: Round | undefined
  /** The highest index that was passed to `onSuspicion`, or 0. */
  let suspectIndex = 0
  /** When `requestRoundIfNeeded` last asked for a round, if it ever has. */
  let requestedMillis: number | undefined

  /** Acts on the reports that a round has so far. Fails with `StateDiverged` if this node is outvoted. */
  const judgeRound = Effect.fnUntraced(function* (round: Round) {
    const { difference, isConfirmed } = toVerdict(self, round, options.voters())
    if (isConfirmed) {
      confirm(round)
      reporter.reportOutvotedPeers(round, round.reports)
    }
    if (difference === undefined) return
    if (difference.includesVoter) dispute(round)

    const { machine, outvotedBy, peers } = difference
    const newPeers = reporter.markAsReported(round.index, peers)
    yield* reporter.countDifferences(newPeers)
    if (outvotedBy !== undefined) return yield* reporter.toStateDiverged(machine, round.index, outvotedBy)
    if (newPeers.length > 0) yield* reporter.logDifference(machine, round.index, newPeers)
  })

  const confirm = ({ digests, index, term }: Round): void => {
    if (index <= confirmedIndex) return
    confirmedIndex = index
    disputedRound = undefined
    options.onConfirmed({ index, term, digests })
  }

  const dispute = (round: Round): void => {
    if (round.index > confirmedIndex) disputedRound ??= round
  }

  const currentPhase = (): Phase => {
    if (disputedRound !== undefined) return "Disputed"
    return suspectIndex > confirmedIndex ? "Suspected" : "Trusted"
  }

  const mayRequestAgain = (atMillis: number, pauseMillis: number): boolean =>
    requestedMillis === undefined || atMillis - requestedMillis >= pauseMillis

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
        return options.isChecked() && !isUnderWay && mayRequestAgain(nowMillis(), electionTimeoutMillis)
      }
      case "Disputed": {
        const atMillis = nowMillis()
        const hasRecentRound = latest !== undefined && atMillis - latest.endedMillis < disputedRecheckMillis
        return !hasRecentRound && mayRequestAgain(atMillis, disputedRecheckMillis)
      }
    }
  }

  return {
    judgeRound,
    currentPhase,
    /**
     * Whether the state is disputed, and the wait for that round's reports is over. Until then, the digests
     * of members that agree with this node may still be on their way.
     */
    hasLastingDispute: (): boolean =>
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
