/**
 * The messages between nodes. `layerMemory` connects the nodes of one process; the package `@effect-raft/transport-tcp`
 * uses TCP. An implementation has to pass `testing/contracts/RaftTransportContract`.
 */
export * from "./internal/ports/RaftTransport.ts"
export { layer as layerMemory } from "./internal/memory/MemoryTransport.ts"
