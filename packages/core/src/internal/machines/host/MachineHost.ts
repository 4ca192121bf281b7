/**
 * The context that the modules above Raft share, and usually call `node`. It extends `RaftHandle`, which is
 * all that they may use of Raft, with the node's state machines and what those have in common.
 * `MachineRecovery` builds it when the node starts.
 *
 * "Host" here means the node that hosts the state machines, not a computer.
 */
import type * as MutableRef from "effect/MutableRef"
import type * as Scope from "effect/Scope"
import type { RaftLog } from "../../raft/consensus/RaftLog.ts"
import type * as LogIndex from "../../raft/model/LogIndex.ts"
import type * as MachineHealth from "../model/MachineHealth.ts"
import type { MachineConfig } from "../model/MachineConfig.ts"
import type { ArchiveStatus } from "../model/RaftStatus.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import type { StoredIdentity } from "../model/Store.ts"
import type { OnDefect } from "../model/UnseenDefect.ts"
import type { RaftHandle } from "../../raft/RaftHandle.ts"
import type { CheckedNode } from "../checks/CheckedNode.ts"
import type { Rollout } from "../replica/Rollout.ts"
import type { Releases } from "../replica/Releases.ts"
import type { Replicas } from "../replica/Replicas.ts"
import type { SlowSteps } from "../replica/SlowSteps.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import type { SpecificReason } from "../../../RaftError.ts"

/**
 * What the node tells its archiver, which attaches itself through `ArchiveSource`. These functions run in the
 * node's fibers, and must not throw.
 */
export interface ArchiveObserver {
  /**
   * Called after each batch of entries is applied. No snapshot can have removed those entries from `log` yet.
   * And no caller has its reply yet, so none can have reacted by stopping the node.
   */
  readonly onApplied: (log: RaftLog, appliedIndex: LogIndex.LogIndex) => void
  /** Called when a majority has turned out to have the same digests of its states as this node. */
  readonly onConfirmed: (digests: RecordedDigests) => void
  /**
   * Called when another member has turned out to have a different state at `index` than a majority that
   * includes this node.
   */
  readonly onOutvoted: (index: number) => void
  /** The archiver's own report, for the node's status and metrics. */
  readonly status: () => ArchiveStatus
}

export interface MachineHost
  extends
    Omit<RaftHandle<Reply, SpecificReason>, "identity" | keyof MachineHealth.WithHealth>,
    MachineHealth.WithHealth,
    Pick<CheckedNode, "platform"> {
  readonly config: MachineConfig
  /** What the node's store records about itself, including the fields that the state machines have added. */
  readonly identity: () => StoredIdentity
  /** This node's running instance of each state machine. */
  readonly replicas: Replicas
  /** What the node found in its store when it started. */
  readonly recovered: RaftHandle<Reply, SpecificReason>["recovered"] & CheckedNode["recovered"]
  /** Times synchronous work, such as a handler, and warns if it blocks the event loop for too long. */
  readonly slowSteps: SlowSteps
  /** Knows which members have which state machines, and in which versions. */
  readonly rollout: Rollout
  /** Knows which release of the application each connected peer runs. */
  readonly releases: Releases
  /**
   * Reports an error in the application's code that no caller sees, so that the application's test can fail.
   */
  readonly onDefect: OnDefect
  /** The attached archiver, or `undefined` while there is none. Only `ArchiveSource` sets it. */
  readonly archive: MutableRef.MutableRef<ArchiveObserver | undefined>
  /**
   * A Scope that closes after the node's fibers and connections have ended, but while its store is still
   * open. Its finalizers can therefore save something about the final state.
   */
  readonly lastScope: Scope.Scope
}
