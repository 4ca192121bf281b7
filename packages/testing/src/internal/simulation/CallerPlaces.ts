/**
 * Where the extra callers of `Callers` run, and how they reach the cluster from there. A _place_ is the
 * process of a node, whose callers use that node's own channel, or that of a remote client, which dials the
 * nodes over an in-memory transport.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as RaftClientTransport from "@effect-raft/core/RaftClientTransport"
import { clientAttribute, RemoteChannel, type Session } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type { Nodes } from "../cluster/Nodes.ts"
import type { Place } from "./Outages.ts"
import type { Callers, Plan } from "./Plan.ts"

export type Cluster = Pick<Nodes, "hosted" | "leaders" | "local" | "nodeIds">

/**
 * Turns the role that a fault names, such as "leader", into the places that have this role now. The callers
 * stay there when the roles change.
 */
export const placesWithRole = (cluster: Cluster, plan: Plan, role: Callers["at"]): ReadonlyArray<Place> => {
  const leader = cluster.leaders()[0] ?? cluster.nodeIds[0]!
  // The nodes after the first `plan.size` are spares, which may not be members.
  const otherNodes = cluster.nodeIds.slice(0, plan.size).filter((nodeId) => nodeId !== leader)
  // In a cluster of one node, the leader has to stand in for the followers.
  const followers = otherNodes.length === 0 ? [leader] : otherNodes
  const placesByRole = { client: ["client"], leader: [leader], follower: followers.slice(0, 1), followers }
  return placesByRole[role]
}

/** The address at which a node listens for remote clients. */
const addressOf = (nodeId: NodeId) => `clients:${nodeId}`

/** The attributes by which a node tells the others where its clients connect. */
export const attributesOf = (nodeId: NodeId) => ({ [clientAttribute]: addressOf(nodeId) })

/**
 * Connects the callers in a place to a state machine. Returns a function that gives the current channel,
 * because a node has a new channel after each restart.
 */
export const connect = Effect.fnUntraced(function* (
  cluster: Cluster,
  place: Place,
  machineName: string
): Effect.fn.Return<() => Session.NodeChannel, never, Scope.Scope> {
  if (place !== "client") return () => cluster.hosted(place, machineName).channel
  // A remote client gets an in-memory transport of its own, on which every node listens.
  const services = yield* Layer.build(Layer.fresh(RaftClientTransport.layerMemory))
  const { listen } = Context.get(services, RaftClientTransport.MemoryClients)
  // A node may restart, so its service is looked up for each connection.
  for (const nodeId of cluster.nodeIds)
    yield* listen(addressOf(nodeId), {
      handshake: () => cluster.local(nodeId).clientService.handshake(),
      accept: (accepted) => cluster.local(nodeId).clientService.accept(accepted)
    })
  const endpoints = cluster.nodeIds.map(addressOf)
  // `TestNodes` gives every cluster the name "test".
  const dial = RemoteChannel.make(machineName, { endpoints, clusterName: "test" })
  const channel = yield* Effect.orDie(Effect.provideContext(dial, services))
  return () => channel
})
