/**
 * The reasons why Raft stops a node. Calls to a stopped node fail with the reason for the stop, wrapped in
 * the group `NodeStopped`. The message of a failure also tells the operator what to do, in a list of steps.
 */
import * as Schema from "effect/Schema"
import { replaceNodeSteps, withSteps } from "../../util/ErrorText.ts"
import { LogIndex } from "../model/LogIndex.ts"
import type { ReasonGroup } from "./RaftError.ts"
import { type Outcome, Stop } from "./Reason.ts"

/**
 * A field that is true if `detail` already says what to do. The message then leaves out the general steps.
 */
const hasAdvice = Schema.optionalKey(Schema.Boolean)

/**
 * The node is shutting down or has stopped. The call had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class ShuttingDown extends Stop<ShuttingDown>()("ShuttingDown", {}) {
  override get message() {
    return "The node is shutting down"
  }
}

/**
 * The node stopped because its log could not be written or read. The call had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class StorageFailure extends Stop<StorageFailure>()("StorageFailure", {
  detail: Schema.String,
  hasAdvice
}) {
  override get message() {
    const summary = `The node stopped because its storage failed: ${this.detail}`
    if (this.hasAdvice === true) return summary
    return withSteps(summary, "Fix the cause, and keep the directory as it is", "Start the node again")
  }
}

/**
 * The node stopped because the state machine failed on a committed entry or a snapshot, either for a local
 * reason, such as a full disk or too little memory, or because of a bug that stops every node.
 *
 * @since 0.1.0
 * @category errors
 */
export class MachineFailure extends Stop<MachineFailure>()("MachineFailure", {
  index: LogIndex,
  detail: Schema.String,
  hasAdvice
}) {
  override get message() {
    const summary = `The state machine failed on the entry at index ${this.index}: ${this.detail}`
    if (this.hasAdvice === true) return summary
    return withSteps(
      summary,
      "Keep all directories as they are, and leave any running nodes alone",
      "If the cause is on this server, such as a full disk, a locked file or too little memory, fix it and start this node again",
      "If the cause is in the code, every node stops at this entry, and no node can skip it: start them with a build that can apply it"
    )
  }

  override get outcome(): Outcome {
    return "unknown"
  }
}

/**
 * The node stopped because another process is running with its id, for example on a copy of its directory.
 *
 * @since 0.1.0
 * @category errors
 */
export class DuplicateNode extends Stop<DuplicateNode>()("DuplicateNode", {
  detail: Schema.String
}) {
  override get message() {
    return withSteps(
      `The node stopped because another process is running with its id: ${this.detail}`,
      "Leave the first process running, and keep this one from being restarted",
      'If this process should be a member too, start it with a new id, an empty directory and the option "join", and add it to the members (docs/guides/operate/members.md)',
      "If it should replace the first one, do the same, and then remove the first one from the members"
    )
  }
}

/**
 * The node stopped because an invariant of Raft does not hold: a bug, or forged messages. Please report it.
 *
 * @since 0.1.0
 * @category errors
 */
export class InvariantBroken extends Stop<InvariantBroken>()("InvariantBroken", {
  detail: Schema.String
}) {
  override get message() {
    return withSteps(
      `The node stopped because an invariant was broken: ${this.detail}`,
      "Leave the other nodes running. Keep this node's log and a copy of its directory, and report the bug",
      "Start the node again. Continue with the next steps only if it stops again while a majority is running without it",
      ...replaceNodeSteps()
    )
  }

  override get outcome(): Outcome {
    return "unknown"
  }
}

/** All of Raft's reasons for stopping. An application may also stop its node with a `Stop` of its own. */
export const raftStops = [
  ShuttingDown,
  StorageFailure,
  MachineFailure,
  DuplicateNode,
  InvariantBroken
] as const

/**
 * The node is shutting down, or has stopped because of a failure. Another node may serve the call.
 *
 * @since 0.1.0
 * @category errors
 */
export type NodeStopped = ReasonGroup<InstanceType<(typeof raftStops)[number]>>
