/**
 * What the code that runs a schedule (`Scheduler.ts` and its helpers) needs of the rest of the node.
 * `service/node/Wiring.ts` provides both interfaces. They are declared here so that the schedule need not
 * import the node or the replica.
 */
import type * as Effect from "effect/Effect"
import type * as Proposals from "../../raft/calls/Proposals.ts"
import type { NewEntry } from "../../raft/model/LogEntry.ts"
import type { Machine } from "../definition/Machine.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { OnDefect } from "../model/UnseenDefect.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import type { Origins } from "./Origins.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"

/** What the schedule needs of the node. */
export interface AttemptingNode extends Proposals.ForwardingNode<Reply> {
  readonly proposeAll: (
    entries: ReadonlyArray<NewEntry>,
    report: (at: number, outcome: Proposals.Outcome) => void
  ) => Effect.Effect<void>
  readonly wallMillis: () => number
  readonly onDefect: OnDefect
  /** Whether this node's leadership in that term has ended with a transfer. */
  readonly hasTransferred: (term: number) => boolean
  readonly runFork: (effect: Effect.Effect<void>) => void
  readonly releases: {
    /**
     * Returns an error if connected members run a release with another API, and this node cannot decode the
     * payload exactly, for example because it doesn't know one of the fields.
     */
    readonly checkExact: (machine: Machine, kind: "command" | "job", bytes: Uint8Array) => Error | undefined
  }
}

/** What the schedule needs of this node's instance of a state machine. */
export interface ScheduledReplica {
  readonly machine: Machine
  readonly schedule: ScheduleTable
  /** The version that the group runs, which may be older than `machine.version`. */
  readonly version: () => number
  /**
   * Whether the state machine is over its quota, according to the alarm that the leader raises in the log.
   */
  readonly isFull: () => boolean
  /** How often that alarm has been cleared. */
  readonly clearedAlarms: () => number
  readonly origins: Origins
  readonly view: () => AppliedState
}
