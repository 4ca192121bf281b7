/**
 * What the leader knows about a peer that is so far behind that it gets entries or a snapshot from the
 * leader's disk. Only the peer's fiber in `CatchUpFibers` changes it. `PeerLag` and `LagWarnings` read it.
 */
import type { EntryId } from "../model/LogEntry.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { SnapshotReader } from "../ports/RaftStorage.ts"

export interface CatchingUp {
  readonly peer: NodeId
  /** `Snapshot` from the decision to send one until the peer has installed it, or gets entries after all. */
  readonly receiving: "Entries" | "Snapshot"
  /** The snapshot that is being sent; `undefined` if there is none, or if it is still being made. */
  readonly sending: SnapshotReader | undefined
  /**
   * The last entry of the snapshot that the peer has installed during this catch-up, if any. `missingBytes`
   * is how much the peer was still missing once its state machine had loaded that snapshot.
   */
  readonly installed: (EntryId & { readonly missingBytes?: number | undefined }) | undefined
}
