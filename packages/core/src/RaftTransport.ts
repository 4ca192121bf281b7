/**
 * The transport that carries messages between nodes. `layerMemory` connects nodes within one process; the
 * package `@effect-raft/transport-tcp` uses TCP. An implementation has to pass `RaftTransportContract` of
 * `@effect-raft/testing`.
 *
 * @since 0.1.0
 */
export {
  type Endpoint,
  type EndpointOptions,
  type HandshakeRefusal,
  InvalidAddress,
  ListenFailed,
  RaftTransport,
  TransportError,
  type TransportHandler
} from "./internal/raft/ports/RaftTransport.ts"
export { layer as layerMemory } from "./internal/raft/memory/MemoryTransport.ts"
