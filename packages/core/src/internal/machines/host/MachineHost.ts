/**
 * What the parts above Raft share: the state machines of a node, and what they may use of Raft (see
 * `RaftHandle`).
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
import type { CheckedNode } from "../checks/StartCheck.ts"
import type { Rollout } from "../replica/Rollout.ts"
import type { Releases } from "../replica/Releases.ts"
import type { Replicas } from "../replica/Replicas.ts"
import type { SlowSteps } from "../replica/SlowSteps.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import type { SpecificReason } from "../../../RaftError.ts"

/** The archiver of a node (see ArchiveSource). Its functions run in the node's fibers, and must not throw. */
export interface ArchiveObserver {
  /**
   * Called after each batch, before a snapshot can remove its entries, and before a caller gets its reply and
   * may stop the node.
   */
  readonly onApplied: (log: RaftLog, appliedIndex: LogIndex.LogIndex) => void
  readonly onConfirmed: (digests: RecordedDigests) => void
  /** At `index`, a member had a different state than the majority. */
  readonly onOutvoted: (index: number) => void
  readonly status: () => ArchiveStatus
}

export interface MachineHost
  extends
    Omit<RaftHandle<Reply, SpecificReason>, "identity" | keyof MachineHealth.WithHealth>,
    MachineHealth.WithHealth,
    Pick<CheckedNode, "platform"> {
  readonly config: MachineConfig
  readonly identity: () => StoredIdentity
  readonly replicas: Replicas
  /** What the node found in its store when it started. */
  readonly recovered: RaftHandle<Reply, SpecificReason>["recovered"] & CheckedNode["recovered"]
  readonly slowSteps: SlowSteps
  readonly rollout: Rollout
  readonly releases: Releases
  /** Tells a test of a defect that no caller sees. */
  readonly onDefect: OnDefect
  /** Empty without an archive. */
  readonly archive: MutableRef.MutableRef<ArchiveObserver | undefined>
  /** Closes after the node's fibers and connections, and before its store. */
  readonly lastScope: Scope.Scope
}
