/**
 * What the check at a node's start needs from that node (see `StartCheck`). A `CheckedNode` exists before the
 * log is replayed. `Peers` needs a running Raft node, so it is passed in later.
 */
import type * as Effect from "effect/Effect"
import type { SpecificReason } from "../../../RaftError.ts"
import type * as LogIndex from "../../raft/model/LogIndex.ts"
import type { RaftHandle } from "../../raft/RaftHandle.ts"
import type { WithHealth } from "../model/MachineHealth.ts"
import type * as Platform from "../model/Platform.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import type { StoredIdentity } from "../model/Store.ts"
import type * as ConsistencyCheck from "./ConsistencyCheck.ts"

/** What the comparison with the peers needs from the running node. */
export interface Peers
  extends
    Pick<ConsistencyCheck.ConsistencyCheck, "isComputing" | "rounds">,
    Pick<ConsistencyCheck.Options, "comparePlatform" | "isDatabase" | "requestCheck"> {
  /**
   * A linearizable read: succeeds if this node applies everything that is committed within the request
   * timeout.
   */
  readonly readBarrier: Effect.Effect<void, SpecificReason>
  /** The last index of the snapshot from which the state was last restored, or 0. */
  readonly restoredIndex: () => number
}

/** What `StartCheck` and `DigestRecorder` need from their node. */
export interface CheckedNode
  extends Omit<RaftHandle<unknown>, "health" | "recovered">, Pick<WithHealth, "health"> {
  readonly identity: () => StoredIdentity
  /** What the node found in its store when it started. */
  readonly recovered: {
    readonly snapshotIndex: LogIndex.LogIndex
    /** The digests that the last run has recorded, if the log still has their entry. */
    readonly digests: RecordedDigests | undefined
    /**
     * What to do about the states that the log has produced so far:
     *
     * - `None`: there are none, because this is a bootstrap member without data.
     * - `Check`: the replay must produce the same ones.
     * - `Accept`: the operator has set `acceptHistory`, so this node's handlers may compute different ones.
     */
    readonly history: "None" | "Check" | "Accept"
  }
  readonly platform: Platform.Platform
}
