/**
 * Counts and logs how a follower catches up: the appends that it rejects, and the snapshots that it installs. Both are
 * normal after a restart or an election, so they are not warnings. It warns when the follower is full, and so gets no entries.
 * Each is logged at most once in ten seconds.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { Action } from "../consensus/Action.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import * as LogThrottle from "../../util/LogThrottle.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { AppendEntriesRejected } from "../model/RaftMessage.ts"

const logIntervalMillis = 10_000

/** Returns the report of an action, if it needs one. `state` is that after the action's turn. */
export type CatchUpLog = (action: Action, state: NodeState) => Effect.Effect<void> | undefined

export const make = (nowMillis: () => number): CatchUpLog => {
  const throttle = LogThrottle.make(logIntervalMillis)
  const makeReporter = (topic: string, counter: Metric.Counter<number>) => (line: string) => {
    const count = Metric.update(counter, 1)
    const omitted = throttle(topic, nowMillis())
    if (omitted === undefined) return count
    const more = omitted === 0 ? "" : ` (and ${omitted} more since the previous line)`
    return Effect.andThen(count, Effect.logInfo(line + more))
  }
  const onRejected = makeReporter("rejected", RaftMetrics.appendsRejected)
  const onInstalled = makeReporter("installed", RaftMetrics.snapshotsInstalled)

  return (action, { config, currentTerm }) => {
    if (action._tag === "RestoreMachine") {
      const { lastIndex, lastTerm } = action.snapshot
      return onInstalled(
        `Installed the leader's snapshot up to index ${lastIndex}, term ${lastTerm}, in term ${currentTerm}`
      )
    }
    if (action._tag !== "SendNow" && action._tag !== "SendWhenDurable") return undefined
    const { message, to } = action
    if (message._tag === "AppendEntriesRejected") return onRejected(describeRejection(to, message))
    const isFull = message._tag === "AppendEntriesAccepted" && message.isFull
    return isFull && throttle("full", nowMillis()) !== undefined
      ? Effect.logWarning(describeFull(to, config.maxUncommittedBytes))
      : undefined
  }
}

const describeFull = (leader: NodeId, limitBytes: number): string =>
  `This node has asked ${leader} to send no more entries for now, because the committed entries that it has not applied have ` +
  `reached maxUncommittedBytes (${limitBytes} bytes). Its state machine is slower than the leader's, or busy with one long entry ` +
  "or a snapshot, or its service does not read applyCh. If a majority needs this node, commands wait for it. If this lasts, check its CPU and its disk"

/** To Raft this is a rejected append, but that word would make an operator look for a fault. */
const describeRejection = (
  leader: NodeId,
  { conflictIndex, conflictTerm, prevLogIndex, term }: AppendEntriesRejected
): string =>
  `Catching up with the leader ${leader} in term ${term}: ` +
  (conflictTerm === 0
    ? `this node has the log up to index ${conflictIndex - 1}, and the leader at least up to ${prevLogIndex}`
    : `this node's entry at index ${prevLogIndex}, from term ${conflictTerm}, was never committed, and the leader's replaces it`)
