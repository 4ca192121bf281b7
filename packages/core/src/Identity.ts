/**
 * The names and ids of nodes, groups, clusters and stores.
 *
 * Names are chosen by the operator; ids are random. Transports send them in each handshake and storage
 * adapters keep them with the log, so that a node detects peers and files that belong to another cluster.
 *
 * @since 0.1.0
 */
export { ClusterId, StoredIdentity } from "./internal/raft/model/ClusterIdentity.ts"
export { ClusterName, GroupId, NodeId, StoreId } from "./internal/raft/model/NodeId.ts"
