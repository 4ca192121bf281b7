/**
 * The connections of remote clients to nodes. `layerMemory` connects clients and nodes of one process; the package
 * `@effect-raft/transport-tcp` uses TCP. An implementation has to pass `testing/contracts/RaftClientTransportContract`.
 */
export * from "./internal/ports/RaftClientTransport.ts"
export { layer as layerMemory } from "./internal/memory/MemoryClientTransport.ts"
