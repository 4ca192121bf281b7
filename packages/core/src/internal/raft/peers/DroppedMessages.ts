/**
 * Counts dropped messages, and logs those that failed a check (see `consensus/MessageCheck`). At most one message per reason
 * and minute is logged, because a sender may repeat its messages.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { DropReason, MessageDropped } from "../consensus/Action.ts"
import * as LogThrottle from "../../util/LogThrottle.ts"

const logIntervalMillis = 60_000

export interface DroppedMessages {
  /** Counts a message that failed a check. Returns the log message, if it is to be logged. */
  readonly onFailedCheck: (dropped: MessageDropped) => Effect.Effect<void> | undefined
  /** Counts a message for which the mailbox had no room. */
  readonly onQueueFull: () => void
}

export const make = (nowMillis: () => number): Effect.Effect<DroppedMessages> =>
  Effect.contextWith((context: Context.Context<never>) => {
    const throttle = LogThrottle.make(logIntervalMillis)
    const count = (reason: DropReason | "QueueFull") =>
      Metric.withAttributes(RaftMetrics.messagesDropped, { reason }).updateUnsafe(1, context)
    return Effect.succeed({
      onFailedCheck: (dropped) => {
        const { reason } = dropped
        count(reason)
        if (reason === "ReplyFromNonMember" || throttle(reason, nowMillis()) === undefined) return undefined
        return Effect.logWarning(describeDrop(dropped))
      },
      onQueueFull: () => count("QueueFull")
    })
  })

const describeDrop = ({ reason, from, message }: MessageDropped): string => {
  const dropped = `A ${message} from ${from} was dropped`
  switch (reason) {
    case "NotAMember":
      return (
        `${dropped}: ${from} is not a member of this cluster. If it was removed, stop it. To add it as a new member, ` +
        "start it with an empty data directory and add it"
      )
    case "TermTooFarAhead":
      return `${dropped}: its term is too far ahead to be valid. Stop ${from}, and rebuild it on an empty directory`
    case "Impossible":
      if (message === "PreVote" || message === "RequestVote")
        return `${dropped}: it contradicts itself. The data of ${from} is damaged: rebuild it on an empty directory`
      return (
        `${dropped}: it contradicts the state of this node. The data of ${from} or of this node is damaged, or belongs to ` +
        "another cluster: compare the two before you empty one of them"
      )
    case "ReplyFromNonMember":
      return `${dropped}: it does not belong to a request of this node`
  }
}
