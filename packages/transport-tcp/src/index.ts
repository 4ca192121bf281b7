/** Raft peers and clients over TCP, with optional mutual TLS. */
export * as TcpClientServer from "./TcpClientServer.ts"
export * as TcpClientTransport from "./TcpClientTransport.ts"
export * as TcpTransport from "./TcpTransport.ts"
export * as Tls from "./Tls.ts"
