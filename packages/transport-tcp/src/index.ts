/**
 * @effect-raft/transport-tcp: Raft peers over TCP.
 */
export * as MessageCodec from "./internal/frames/MessageCodec.ts"
export * as TcpTransport from "./TcpTransport.ts"
export * as TcpClientServer from "./TcpClientServer.ts"
export * as TcpClientTransport from "./TcpClientTransport.ts"
