/**
 * A cluster of three nodes in virtual time, for the tests of leases and locks. It is that of `VirtualNodes`,
 * except that `kv` gives the `Kv` service of a node's own process instead of a remote client.
 */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as Effect from "effect/Effect"
import type { Kv } from "../../src/Kv.ts"
import * as VirtualNodes from "./VirtualNodes.ts"

/** Starts the cluster, and waits until it has a leader. */
export const make = Effect.fnUntraced(function* (seed: string) {
  const cluster = yield* VirtualNodes.make(seed)
  yield* cluster.awaitLeader()
  const services = new Map<NodeId, Kv["Service"]>()
  for (const nodeId of cluster.nodeIds) services.set(nodeId, yield* cluster.kvAt(nodeId))
  return {
    ...cluster,
    /**
     * The service of a node, by default of the first. It belongs to the node as it was first started, so
     * after a restart, use `kvAt` instead.
     */
    kv: (nodeId = cluster.nodeIds[0]!) => services.get(nodeId)!,
    /** Whether a key exists, read at the node `at`, or by default at any running node. */
    has: (key: string, at?: NodeId) => cluster.read((view) => view.get(key) !== undefined, at)
  }
})
