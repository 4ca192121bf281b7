/**
 * The transport between remote clients and nodes. `layerMemory` and `layerMemoryServer` connect clients and
 * nodes within one process; the package `@effect-raft/transport-tcp` uses TCP. Choose one of these: the
 * interface for writing another transport is not public.
 *
 * @since 0.1.0
 */
export { RaftClientTransport } from "./internal/service/ports/RaftClientTransport.ts"
export {
  layer as layerMemory,
  layerServer as layerMemoryServer,
  MemoryClients
} from "./internal/service/ports/MemoryClientTransport.ts"
