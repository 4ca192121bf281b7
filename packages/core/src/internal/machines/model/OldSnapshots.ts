/**
 * Supplies what the snapshots of earlier releases do not say about their state machines, for
 * `RestoredSchedule`.
 *
 * Until commit 31f6adde3, a definition had no option `pendingWork`, and a restore recognized two of our own
 * state machines by their names instead. The snapshots, backups and archives of those releases must still be
 * restored in the same way. Don't add a name here: a state machine now declares the option itself.
 */
import type { PendingWork } from "./SnapshotMeta.ts"

/** The `pendingWork` of the state machines whose old snapshots must not get the default, by name. */
export const pendingWorkByName: ReadonlyMap<string, PendingWork> = new Map([
  ["effect-raft/kv/KvMachine", "harmless"],
  ["effect-raft/Cluster", "always"]
])
