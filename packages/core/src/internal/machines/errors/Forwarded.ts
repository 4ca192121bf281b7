/** How the failure of a forwarded command gets from the leader back to its sender. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Reason } from "../../raft/errors/Reason.ts"
import { NotLeader, OutcomeUnknown } from "../../raft/errors/Unavailable.ts"
import { rememberLast } from "../../util/RememberLast.ts"
import { isNodeFault, SpecificReason } from "./Reasons.ts"

const ReasonJson = Schema.fromJsonString(Schema.toCodecJson(SpecificReason))
const toJson = Schema.encodeUnknownSync(ReasonJson)
const fromJson = Schema.decodeUnknownOption(ReasonJson)

/**
 * If the leader cannot serve the command, the sender gets `NotLeader` when the outcome is `"none"`, so that it tries the next
 * leader, and otherwise `OutcomeUnknown`.
 */
const reasonForSender = (reason: Reason): Reason => {
  if (!isNodeFault(reason) || reason._tag === "NotLeader" || reason._tag === "OutcomeUnknown") return reason
  return reason.outcome === "none"
    ? new NotLeader({ leader: null })
    : new OutcomeUnknown({ detail: `the leader has stopped: ${reason.message}` })
}

/** Under overload, thousands of commands in a row are refused for the same reason, and a refusal must be cheap. */
export const encodeReason = rememberLast((reason: Reason): string => toJson(reasonForSender(reason)))

/** The leader may run a newer binary, with reasons that this one does not know. */
export const decodeReason = rememberLast((text: string): SpecificReason =>
  Option.getOrElse(
    fromJson(text),
    () =>
      new OutcomeUnknown({
        detail: `the leader gave a reason that this version does not know: ${text.slice(0, 200)}`
      })
  )
)
