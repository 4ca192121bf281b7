/**
 * The transport between remote clients and nodes. `layerMemory` and `layerMemoryServer` connect clients and
 * nodes within one process; the package `@effect-raft/transport-tcp` uses TCP.
 *
 * @since 0.1.0
 */
export {
  type AcceptedConnection,
  type AcceptOptions,
  type ClientAnswer,
  type ClientConnection,
  type ClientListener,
  type ClientRequest,
  ConnectFailed,
  type ConnectionHandler,
  type ConnectOptions,
  RaftClientListener,
  RaftClientService,
  RaftClientTransport,
  checkHello,
  type Capacity,
  type ServerHandshake
} from "./internal/service/ports/RaftClientTransport.ts"
export {
  layer as layerMemory,
  layerServer as layerMemoryServer,
  MemoryClients
} from "./internal/service/ports/MemoryClientTransport.ts"
