/**
 * What callers and operators are told about decisions of the rules.
 */
import { NotLeader, Overloaded, type RaftErrorReason } from "../../RaftError.ts"
import type { PeerLostEntries, ProposalRefusal } from "../consensus/Action.ts"
import * as NodeState from "../consensus/NodeState.ts"

/** Why the rules refused proposals. */
export const refusal = (reason: ProposalRefusal, state: NodeState.NodeState): RaftErrorReason => {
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
  `${peer} has lost entries that it had acknowledged, up to index ${acknowledged}: its data was removed or replaced by ` +
  "an old copy. The leader sends them again. Do not stop another node before this one has caught up"
