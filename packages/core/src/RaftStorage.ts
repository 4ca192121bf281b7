/**
 * The storage of a node: its log, its votes and its snapshots. `layerMemory` keeps them in memory, for tests; the package
 * `@effect-raft/storage-file` writes files. An implementation has to pass `testing/contracts/RaftStorageContract`.
 */
export * from "./internal/ports/RaftStorage.ts"
export { layer as layerMemory } from "./internal/memory/MemoryStorage.ts"
