/** Why a node stops whose state differs from that of others. */
import * as Schema from "effect/Schema"
import { Stop } from "../../raft/errors/Reason.ts"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import { NodeId } from "../../raft/model/NodeId.ts"
import { ifOthersHaveLeader, replaceNodeSteps, withSteps } from "../../util/ErrorText.ts"
import { Difference, type Differences } from "../model/Platform.ts"

/**
 * Why two databases differ. No handler runs when their entries are applied, so neither a handler nor V8 can
 * be the cause.
 */
export const databaseCause =
  "one of them is damaged, or the nodes have different versions of SQLite or releases of effect-raft"

const releaseCause = "A changed release of effect-raft or of Effect can also be the cause"

/** Why two states differ, as the end of a sentence. */
export const describeCause = ({ processor, v8 }: Differences): string => {
  if (v8 === undefined && processor === undefined)
    return `a handler was edited, or is not deterministic. ${releaseCause}`
  const describe = (side: "own" | "other") =>
    [v8 && `V8 ${v8[side]}`, processor && `the processor ${processor[side]}`].filter(Boolean).join(" and ")
  return (
    `this node runs on ${describe("own")}, but the other state was computed on ${describe("other")}. ` +
    `Results of ${v8 ? "**, Math and Intl" : "Math functions"} can differ between them, even if no handler was edited. ${releaseCause}`
  )
}

/** The end of a step that says what to start a node with. */
const onProcessor = ({ processor }: Differences): string =>
  processor === undefined ? "" : `, on a host whose processor is ${processor.other}`

/** Every step concerns only the node that has stopped, because the quorum may now need all the others. */
const majoritySteps = (differences: Differences) => [
  "Leave those nodes running as they are: their state is the cluster's, even if an edited handler produced it, and rolling one back can break the quorum",
  `Start this node with their binary and version of Node.js${onProcessor(differences)}`,
  `If it already ran with those, or if it stops again, its saved state is wrong or damaged. ${ifOthersHaveLeader}, rebuild it on an empty directory (docs/guides/operate/repair.md)`,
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
  /** The states after this entry were compared. */
  index: LogIndex,
  /** The members with a different state. */
  others: Schema.Array(NodeId),
  /**
   * Present for a database, whose state does not depend on this node's handlers. `isOutvoted`: `others` are a
   * majority that agrees.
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
    if (this.database !== undefined)
      return withSteps(
        `${finding}, and no majority has confirmed either: ${databaseCause}`,
        "Leave the running nodes as they are, and keep all directories",
        "Start all nodes that are down at the same time, this one too, with the versions of Node.js and effect-raft of the running ones",
        "The node that differs from the majority will then stop. Follow the instructions in its message"
      )
    return withSteps(
      `At index ${this.index} the state of ${this.machine} on this node differs from the state on ${this.others.join(", ")} (a majority): ${describeCause(this)}`,
      ...majoritySteps(this)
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
  /** The entries that this node has applied to its saved state, both inclusive. */
  fromIndex: LogIndex,
  toIndex: LogIndex,
  /** The members with a different state; empty if the mismatch is with this node's own record. */
  others: Schema.Array(NodeId),
  /** Whether `others` share one state and are a majority. */
  isOutvoted: Schema.Boolean,
  /** The node had to save this state while it caught up, so another binary cannot compute it again. */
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
        `Give this node, and any other that is down, the binary and version of Node.js of ${this.others.join(" or ")}${onProcessor(this)}`,
        `${ifOthersHaveLeader}, rebuild this node on an empty directory (docs/guides/operate/repair.md). If they can't form a majority, restore a backup as a new cluster`,
        "As a last resort, if no other node and no backup is left, recover from this directory and start once with acceptHistory, which changes what clients were told",
        'If the nodes named above are not a majority, this node may be the one that is right: see "Other cases" in docs/guides/machines/rolling-upgrade.md'
      )
    if (this.isOutvoted)
      return withSteps(`${finding} on ${others} (a majority): ${cause}`, ...majoritySteps(this))
    if (this.others.length > 0)
      return withSteps(
        `${finding} on ${others}: ${cause}`,
        "No majority has confirmed a state, so leave the running nodes as they are, and keep all directories",
        `Start this node, and any other that is down, with the binary and version of Node.js of ${this.others.join(" or ")}${onProcessor(this)}`,
        'If it stops again, see "An edited handler" in docs/guides/machines/rolling-upgrade.md'
      )
    return withSteps(
      `${finding} before this start: ${cause}`,
      `Start this node with the binary and version of Node.js that it last ran with${onProcessor(this)}, even if this start was a rollback, and leave any other nodes running as they are`,
      "Change a handler only in a new version that names this one as previous",
      "As a last resort, a cluster that is down anyway can start once with acceptHistory on all nodes, which changes what clients were told"
    )
  }

  /** @internal The node differs from its own record, which it finds before its layer is built. */
  get failsStart(): boolean {
    return this.others.length === 0
  }
}
