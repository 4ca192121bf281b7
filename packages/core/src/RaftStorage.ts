/**
 * A node's storage: its log, its votes and its snapshots. `layerMemory` keeps them in memory, for tests; the
 * package `@effect-raft/storage-file` writes files. An implementation has to pass `RaftStorageContract` of
 * `@effect-raft/testing`.
 *
 * @since 0.1.0
 */
export {
  DamagedStore,
  ForeignStore,
  type HardState,
  IoFailed,
  type LogStore,
  NotAStore,
  RaftStorage,
  type RecoveredState,
  type Retention,
  type SnapshotPurpose,
  type SnapshotReader,
  type SnapshotStore,
  type SnapshotWriter,
  StorageError,
  type StoredEntries,
  StoreLocked,
  StoreOwner,
  UnsupportedFormat,
  type WriteBatch
} from "./internal/raft/ports/RaftStorage.ts"
export {
  extentAfter,
  extentOf,
  type LogExtent,
  type StoredState,
  validateBase,
  validateBatch
} from "./internal/raft/ports/StoredState.ts"
export { layer as layerMemory } from "./internal/raft/memory/MemoryStorage.ts"
