/**
 * The reasons why a node stops when its state is not what the same log has produced on other nodes, or in its
 * own previous run. `ConsistencyCheck` looks for such a difference while a node runs, and `StartCheck` when
 * it starts.
 *
 * Each message tells the operator what was found, what may have caused it, and which steps to take. The steps
 * depend on whether the node was _outvoted_: a majority agrees on a different state, so this node is the one
 * to repair.
 */
import * as Schema from "effect/Schema"
import { Stop } from "../../raft/errors/Reason.ts"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import { NodeId } from "../../raft/model/NodeId.ts"
import { ifOthersHaveLeader, replaceNodeSteps, withSteps } from "../../util/ErrorText.ts"
import { Difference, type Differences } from "../model/Platform.ts"

/**
 * The possible causes of a difference between two databases, as the end of a sentence. A SQL handler runs
 * only on the leader, and all nodes replay the statements that it has produced. So neither a handler nor V8
 * can be the cause.
 */
export const databaseCause =
  "one of them is damaged, or the nodes have different versions of SQLite or releases of effect-raft"

const releaseCause = "A changed release of effect-raft or of Effect can also be the cause"

/**
 * The possible causes of a difference between two in-memory states, as the end of a sentence. If the states
 * were computed on different versions of V8 or different processors, it names those, because JavaScript does
 * not fix the results of all its functions (see `model/Platform.ts`).
 */
export const describeCause = ({ processor, v8 }: Differences): string => {
  if (v8 === undefined && processor === undefined)
    return `a handler was edited, or is not deterministic. ${releaseCause}`
  const describePlatform = (side: "own" | "other"): string => {
    const parts: Array<string> = []
    if (v8 !== undefined) parts.push(`V8 ${v8[side]}`)
    if (processor !== undefined) parts.push(`the processor ${processor[side]}`)
    return parts.join(" and ")
  }
  const affectedOperations = v8 === undefined ? "Math functions" : "**, Math and Intl"
  return (
    `this node runs on ${describePlatform("own")}, but the other state was computed on ${describePlatform("other")}. ` +
    `Results of ${affectedOperations} can differ between them, even if no handler was edited. ${releaseCause}`
  )
}

/**
 * A clause for the end of a step that restarts a node. If the processors differ, it asks for the kind on
 * which the other state was computed. Otherwise it is empty.
 */
const processorClause = ({ processor }: Differences): string =>
  processor === undefined ? "" : `, on a host whose processor is ${processor.other}`

/**
 * The steps for a node whose in-memory state was outvoted. They change only the node that has stopped,
 * because the cluster may now need all the others for its quorum.
 */
const stepsIfOutvoted = (differences: Differences) => [
  "Leave those nodes running as they are: their state is the cluster's, even if an edited handler produced it, and rolling one back can break the quorum",
  `Start this node with their binary and version of Node.js${processorClause(differences)}`,
  `If it already ran with those, or if it stops again, its saved state is wrong or damaged. ${ifOthersHaveLeader}, move its directory aside and rebuild it (docs/guides/operate/repair.md)`,
  "Keep a copy of its directory. If another node's volume was rolled back, it may have the only copy of some writes"
]

/**
 * The node stopped because its state differs from the majority's, or because its database differed from a
 * voter's at startup.
 *
 * @since 0.1.0
 * @category errors
 */
export class StateDiverged extends Stop<StateDiverged>()("StateDiverged", {
  machine: Schema.String,
  /** The log entry after which the states were compared. */
  index: LogIndex,
  /** The members with a different state. */
  others: Schema.Array(NodeId),
  /**
   * Present if the state is a database, which does not depend on this node's handlers. `isOutvoted` says
   * whether `others` share one state and are a majority. For an in-memory state, they always are.
   */
  database: Schema.optional(Schema.Struct({ isOutvoted: Schema.Boolean })),
  /** The versions of V8, if the other state was computed on a different version. */
  v8: Schema.optional(Difference),
  /** The processors, such as "arm64" and "x64", if the other state was computed on a different kind. */
  processor: Schema.optional(Difference)
}) {
  override get message() {
    const finding = `At index ${this.index} the database of ${this.machine} on this node differs from the one on ${this.others.join(", ")}`
    if (this.database?.isOutvoted === true)
      return withSteps(
        `${finding} (a majority), so it is damaged or was written differently by its version of SQLite or its release of effect-raft`,
        "Leave the other nodes running",
        "Check this node's disk, and give it their versions of Node.js and effect-raft. If one of them has just been copied from the other, the damage may be theirs: keep this node's files",
        ...replaceNodeSteps('with "effect-raft member add"'),
        'Search the logs of the other nodes for "check its rows": those commands may have had a different effect than their callers were told'
      )
    // Two databases differed at the start, and it is not known yet which of them is right.
    if (this.database !== undefined)
      return withSteps(
        `${finding}, and no majority has confirmed either: ${databaseCause}`,
        "Leave the running nodes as they are, and keep all directories",
        "Start all nodes that are down at the same time, this one too, with the versions of Node.js and effect-raft of the running ones",
        "The node that differs from the majority will then stop. Follow the instructions in its message"
      )
    return withSteps(
      `At index ${this.index} the state of ${this.machine} on this node differs from the state on ${this.others.join(", ")} (a majority): ${describeCause(this)}`,
      ...stepsIfOutvoted(this)
    )
  }
}

/**
 * The node did not start, because its handlers compute a different state from the log than they did before,
 * or than its peers do.
 *
 * @since 0.1.0
 * @category errors
 */
export class HistoryChanged extends Stop<HistoryChanged>()("HistoryChanged", {
  machine: Schema.String,
  /** The first of the entries that this node has applied to its saved state. */
  fromIndex: LogIndex,
  /** The last of those entries, after which the states were compared. */
  toIndex: LogIndex,
  /**
   * The members with a different state; empty if the state differs from what this node recorded in its
   * previous run.
   */
  others: Schema.Array(NodeId),
  /** Whether `others` share one state and are a majority. */
  isOutvoted: Schema.Boolean,
  /**
   * True if the node had to save the differing state in a snapshot while it caught up. Rolling back the
   * binary is then not enough, because the node would start from that snapshot.
   */
  isSaved: Schema.optionalKey(Schema.Boolean),
  /** The versions of V8, if the other state was computed on a different version. */
  v8: Schema.optional(Difference),
  /** The processors, such as "arm64" and "x64", if the other state was computed on a different kind. */
  processor: Schema.optional(Difference)
}) {
  override get message() {
    const finding = `The entries ${this.fromIndex} to ${this.toIndex} give ${this.machine} a different state than`
    const cause = describeCause(this)
    const others = this.others.join(", ")
    if (this.isSaved === true)
      return withSteps(
        `${finding} on ${others}: ${cause}. This node had to save that state while it caught up, so a rollback is not enough`,
        "Leave the running nodes as they are, and keep a copy of this node's directory",
        `Give this node, and any other that is down, the binary and version of Node.js of ${this.others.join(" or ")}${processorClause(this)}`,
        `${ifOthersHaveLeader}, move this node's directory aside and rebuild the node (docs/guides/operate/repair.md). If they can't form a majority, restore a backup as a new cluster`,
        "As a last resort, if no other node and no backup is left, recover from this directory and start once with acceptHistory, which changes what clients were told",
        'If the nodes named above are not a majority, this node may be the one that is right: see "Other cases" in docs/guides/machines/edited-handler.md'
      )
    if (this.isOutvoted)
      return withSteps(`${finding} on ${others} (a majority): ${cause}`, ...stepsIfOutvoted(this))
    // Some peers differ, but it is not known yet who is right.
    if (this.others.length > 0)
      return withSteps(
        `${finding} on ${others}: ${cause}`,
        "No majority has confirmed a state, so leave the running nodes as they are, and keep all directories",
        `Start this node, and any other that is down, with the binary and version of Node.js of ${this.others.join(" or ")}${processorClause(this)}`,
        "If it stops again, see docs/guides/machines/edited-handler.md"
      )
    // The node differs from its own previous run.
    return withSteps(
      `${finding} before this start: ${cause}`,
      `Start this node with the binary and version of Node.js that it last ran with${processorClause(this)}, even if this start was a rollback, and leave any other nodes running as they are`,
      "Change a handler only in a new version that names this one as previous",
      "As a last resort, a cluster that is down anyway can start once with acceptHistory on all nodes, which changes what clients were told"
    )
  }

  /**
   * See `Stop.failsStart`. The node compares its state with its own previous run while its layer is being
   * built, so that difference fails the layer. The layer does not wait for the comparison with the peers.
   *
   * @internal
   */
  get failsStart(): boolean {
    return this.others.length === 0
  }
}
