/**
 * Tells the operator and the archive about the differences between the members' states that `RoundJudge`
 * finds. A _round_ has the digests (hashes of the state) that the members have computed after the same log
 * entry. It is _confirmed_ if a majority has this node's digests.
 *
 * A round is judged again whenever a peer's digests arrive, so this file remembers what it has already
 * reported.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { StateDiverged } from "../../../RaftError.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import { databaseCause, describeCause } from "../errors/Divergence.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"
import type { Differences } from "../model/Platform.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import * as DigestComparison from "./DigestComparison.ts"

export interface Options {
  readonly self: NodeId
  /**
   * Called when a peer begins to differ from a majority that includes this node, even if that peer has not
   * passed its start check yet.
   */
  readonly onPeerOutvoted: (index: number) => void
  /**
   * Whether the state machine is a database. Its handlers run only on the leader, so they cannot make its
   * copies differ, and errors name other causes.
   */
  readonly isDatabase: (machine: string) => boolean
  /** How the platforms of these peers differ from this node's, which may explain why their states do. */
  readonly comparePlatform: (peers: ReadonlyArray<NodeId>) => Differences
}

export const make = (options: Options) => {
  const { self } = options
  /** For each peer, the last index at which its difference from this node was counted and logged. */
  const reportedIndexes = new Map<NodeId, number>()
  /** For each peer, the last confirmed round in which it took part, and whether it differed. */
  const lastResults = new Map<NodeId, { readonly index: number; readonly differs: boolean }>()

  /**
   * Calls `onPeerOutvoted` for each peer that differs in a confirmed round, unless it already differed in its
   * previous one. So a damaged node that is restarted again and again, and differs at each start, is reported
   * only once.
   */
  const reportOutvotedPeers = (
    { digests, index }: RecordedDigests,
    reports: ReadonlyMap<NodeId, DigestComparison.Report>
  ): void => {
    for (const [peer, report] of reports) {
      const last = lastResults.get(peer)
      if (last !== undefined && last.index >= index) continue
      const differs = DigestComparison.findDifference(digests, report.digests) !== undefined
      lastResults.set(peer, { index, differs })
      if (differs && last?.differs !== true) options.onPeerOutvoted(index)
    }
  }

  /**
   * Notes that these peers differ at `index`, and returns those that have not been reported for it or a later
   * one.
   */
  const markAsReported = (index: LogIndex, peers: ReadonlyArray<NodeId>): ReadonlyArray<NodeId> => {
    const newPeers = peers.filter((peer) => (reportedIndexes.get(peer) ?? 0) < index)
    for (const peer of newPeers) reportedIndexes.set(peer, index)
    return newPeers
  }

  const countDifferences = (peers: ReadonlyArray<NodeId>): Effect.Effect<void> =>
    Metric.update(MachineMetrics.stateDifferences, peers.length)

  const logDifference = (
    machine: string,
    index: LogIndex,
    peers: ReadonlyArray<NodeId>
  ): Effect.Effect<void> => {
    const cause = options.isDatabase(machine) ? databaseCause : describeCause(options.comparePlatform(peers))
    return Effect.logError(
      `At index ${index} the state of ${machine} on ${peers.join(", ")} differs from the state on ` +
        `${self}: ${cause}. Do not stop or roll back a running node: the cluster could lose its quorum. ` +
        "A node that differs from a majority stops automatically and says what to do"
    )
  }

  /** The error with which this node stops, because a `majority` agrees on a different state. */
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

  return { reportOutvotedPeers, markAsReported, countDifferences, logDifference, toStateDiverged }
}
