/**
 * What callers and operators are told about decisions of the rules.
 */
import * as Effect from "effect/Effect"
import { NotLeader, Overloaded } from "../errors/Unavailable.ts"
import type {
  CandidateClockAhead,
  PeerLostEntries,
  ProposalRefusal,
  SteppedDown
} from "../consensus/Action.ts"
import * as NodeState from "../consensus/NodeState.ts"
import { formatSkew } from "../model/NodeStatus.ts"

/** Why the rules refused proposals. */
export const refusal = (reason: ProposalRefusal, state: NodeState.NodeState): NotLeader | Overloaded => {
  switch (reason) {
    case "NotLeader":
      return new NotLeader({ leader: NodeState.leaderOf(state) })
    case "Transferring":
      return new NotLeader({ leader: NodeState.transferTo(state) ?? null, isTransferring: true })
    case "TooMuchUncommitted":
      return new Overloaded({ bound: "maxUncommittedBytes", limit: state.config.maxUncommittedBytes })
  }
}

/** The leader's log message about a peer that has lost acknowledged entries. */
export const describeLostLog = ({ acknowledged, peer }: PeerLostEntries): string =>
  `${peer} has lost entries that it had acknowledged, up to index ${acknowledged}: its directory was replaced by ` +
  "an old copy. The leader sends them again. Do not stop another node before this one has caught up"

/** A voter's log message about a candidate whose clock is far ahead. */
export const describeCandidateClock = ({ aheadMillis, candidate, granted }: CandidateClockAhead): string =>
  `The clock of ${candidate} is ${formatSkew(aheadMillis / 1000)} ahead of this node's clock and log. ` +
  (granted
    ? "This node votes for it anyway, because no other leader was elected. If that clock is wrong, timers fire early"
    : "This node refuses to vote for it. Check both clocks")

/** Logs why a leader has stepped down: as a warning if it has noticed a fault. */
export const logStepDown = ({ reason, term }: SteppedDown): Effect.Effect<void> => {
  const because = `This node steps down as the leader of term ${term}, because`
  switch (reason._tag) {
    case "NoQuorum":
      return Effect.logWarning(
        `${because} no majority has answered for ${Math.round(reason.forMillis)} ms. Check the other nodes and the network`
      )
    case "DiskStalled":
      return Effect.logWarning(
        `${because} its disk has completed no write for ${Math.round(reason.forMillis)} ms, while another voter has stored its entries. Check the disk`
      )
    case "HigherTerm":
      return Effect.logInfo(`${because} ${reason.from} is in term ${reason.term}: there was another election`)
    case "Transferred":
      return Effect.logInfo(`${because} it has transferred its leadership, and term ${reason.term} has begun`)
    case "NotAVoter":
      return Effect.logInfo(`${because} it is no longer a voter`)
    case "SnapshotConflict":
      return Effect.logWarning(`${because} a peer's snapshot contradicts its log. Report the bug`)
  }
}
