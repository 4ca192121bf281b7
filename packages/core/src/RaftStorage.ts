/**
 * A node's storage: its log, its votes and its snapshots. `layerMemory` keeps them in memory, for tests; the
 * package `@effect-raft/storage-file` writes files. An implementation has to pass `RaftStorageContract` of
 * `@effect-raft/testing`.
 *
 * @since 0.1.0
 */
export {
  DamagedStore,
  extentAfter,
  extentOf,
  ForeignStore,
  type HardState,
  IoFailed,
  type LogExtent,
  type LogStore,
  NotAStore,
  validateBase,
  validateBatch,
  RaftStorage,
  type RecoveredState,
  type Retention,
  type SnapshotPurpose,
  type SnapshotReader,
  type SnapshotStore,
  type SnapshotWriter,
  StorageError,
  type StoredEntries,
  type StoredState,
  StoreLocked,
  StoreOwner,
  UnsupportedFormat,
  type WriteBatch
} from "./internal/raft/ports/RaftStorage.ts"
export { layer as layerMemory } from "./internal/raft/memory/MemoryStorage.ts"
