/**
 * The listener behind all ports of a node: for peers, native clients, HTTP and etcd's API. It has what they share: mutual
 * TLS with certificates that are read again, a limit of connections, and a budget of memory. A protocol gets each
 * connection after its TLS handshake.
 *
 * @since 0.1.0
 */
export { maxConnections } from "./internal/net/ConnectionLimit.ts"
export { type Accepted, type Listener, make, type Options, type Slot } from "./internal/net/Listener.ts"
export { MemoryBudget, type Share } from "./internal/net/MemoryBudget.ts"
