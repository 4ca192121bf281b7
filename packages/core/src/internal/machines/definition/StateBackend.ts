/**
 * What differs between a state in memory and a database: how an entry changes it, and how it is saved. A
 * `Replica` does everything else. The implementations are `replica/MemoryBackend.ts` and
 * `database/DatabaseBackend.ts`.
 */
import type { MigrationFailure } from "../model/DatabasePort.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { ApplyMeta, LogClock } from "../model/ApplyMeta.ts"
import type { Envelope } from "../model/Envelope.ts"
import type { CommandResult, SnapshotOrigin, Tagged } from "../model/Handler.ts"
import type { Restoration } from "../../raft/model/Snapshot.ts"
import type { MigrationBatch } from "../model/PeerMessage.ts"
import type * as StateDigest from "../model/StateDigest.ts"

/**
 * All functions are synchronous. A `CommandDefect` fails one command, and any other exception stops the node.
 */
export interface StateBackend {
  /** Where the backend publishes each change, for reads and live queries. */
  readonly applied: AppliedState
  /**
   * Called before every entry of the log, also of other machines. `isPresent`: the machine was created, and
   * not removed.
   */
  readonly beforeEntry?: (from: LogClock, to: LogClock, isPresent: boolean) => void
  /**
   * Present if commands are evaluated: whether that was done on a different state, so that this one must not
   * be executed.
   */
  readonly isStale?: (command: Envelope, clock: LogClock) => boolean
  /**
   * Decodes the command of an entry. `proposed` is what this node has decoded when it checked the proposal.
   */
  readonly decode: (command: Envelope, proposed?: Tagged) => Tagged
  /** Changes the state by one command: runs its handler, or replays what that has done on the leader. */
  readonly execute: (command: Tagged, meta: ApplyMeta) => CommandResult
  /**
   * Converts a state in memory to a later version. Throws `BinaryTooOld` if this binary lacks the version.
   */
  readonly upgrade: (to: number, clock: LogClock) => void
  /**
   * Runs migrations of a database in one transaction. After a failure, which all nodes have alike, nothing
   * has changed.
   */
  readonly migrate?: (batch: MigrationBatch, clock: LogClock) => MigrationFailure | undefined
  /**
   * Returns the state in chunks, which are consumed at most once. Cheap to call; later commands do not change
   * them.
   */
  readonly snapshot: () => Iterable<Uint8Array>
  /**
   * Begins to decode a `snapshot`. The current state stays in use until the new one is complete, which may
   * never happen.
   */
  readonly restore: (origin: SnapshotOrigin) => Restoration
  /**
   * Replaces `restore` in a node with files: continues with the state that they hold, which is that of
   * `origin`.
   */
  readonly adopt: (state: unknown, origin: SnapshotOrigin) => void
  /** Begins a digest of the state, which nodes compare. Later commands do not change it. */
  readonly digest: () => StateDigest.Steps
}
