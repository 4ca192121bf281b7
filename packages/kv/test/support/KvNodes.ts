/** A cluster in virtual time with `Kv` on each node. */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as Effect from "effect/Effect"
import type { Kv } from "../../src/Kv.ts"
import * as VirtualNodes from "./VirtualNodes.ts"

export const make = Effect.fnUntraced(function* (seed: string) {
  const cluster = yield* VirtualNodes.make(seed)
  yield* cluster.awaitLeader()
  const services = new Map<NodeId, Kv["Service"]>()
  for (const nodeId of cluster.nodeIds) services.set(nodeId, yield* cluster.kvAt(nodeId))
  return {
    ...cluster,
    /** The service of a node, which must not have been restarted. */
    kv: (nodeId = cluster.nodeIds[0]!) => services.get(nodeId)!,
    has: (key: string, at?: NodeId) => cluster.read((view) => view.get(key) !== undefined, at)
  }
})
