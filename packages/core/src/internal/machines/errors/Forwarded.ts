/**
 * Encodes the reason why the leader has failed a forwarded command, for the way back to the follower that
 * forwarded it. Raft's `Forwarding` can't do this alone, because it does not know the reasons that the state
 * machines add.
 *
 * If the fault lies with the leader itself, for example because it is stopping, the follower gets `NotLeader`
 * or `OutcomeUnknown` instead (see `makeReasonCodec`).
 */
import { makeReasonCodec } from "../../raft/calls/ForwardReasons.ts"
import { isNodeFault, SpecificReason } from "./Reasons.ts"

export const { decodeReason, encodeReason } = makeReasonCodec(SpecificReason, isNodeFault)
