/** How the failure of a forwarded command gets from the leader back to its sender. */
import { makeReasonCodec } from "../../raft/calls/Forwarding.ts"
import { isNodeFault, SpecificReason } from "./Reasons.ts"

export const { decodeReason, encodeReason } = makeReasonCodec(SpecificReason, isNodeFault)
