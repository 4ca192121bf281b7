/**
 * Makes a node of a test cluster one end of the calls in `Rpc`, which carries the calls of clients and
 * applications. Those calls use the partitions and link settings of the cluster's network for Raft's
 * messages, so that a fault affects both.
 *
 * `Rpc` names the other end by its _address_, such as `g1/n2`. The network knows the nodes of its own cluster
 * by their ids, such as `n2`.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as Effect from "effect/Effect"
import type { MemoryNetwork } from "../network/MemoryNetwork.ts"
import type * as Rpc from "../network/Rpc.ts"
import { inside } from "../time/Time.ts"
import type { NodeApp } from "./NodeApp.ts"

interface Cluster {
  readonly nodeIds: ReadonlyArray<NodeId>
  readonly addressOf: (nodeId: NodeId) => string
  readonly network: MemoryNetwork
  /** The application that serves the calls to a node, if the node is running and has one. */
  readonly runningApp: (nodeId: NodeId) => NodeApp | undefined
}

export const toRpcHost = (nodeId: NodeId, { addressOf, network, nodeIds, runningApp }: Cluster): Rpc.Host => {
  /**
   * The link to or from `address`. If that is a client or a node of another cluster, `network` does not know
   * it, and must be told that it is `external`.
   */
  const linkWith = (address: string, direction: "To" | "From") => {
    const peer = nodeIds.find((each) => addressOf(each) === address)
    const other = peer ?? address
    const link = direction === "To" ? { from: nodeId, to: other } : { from: other, to: nodeId }
    return { link, external: peer === undefined ? address : undefined }
  }
  return {
    isCut: (address, direction) => {
      const { link, external } = linkWith(address, direction)
      // Even an isolated node can call itself.
      return link.from !== link.to && network.isCut(link, external)
    },
    settingsOf: (address, direction) => network.settingsOf(linkWith(address, direction).link),
    hasOwnSettings: (address, direction) => network.hasOwnSettings(linkWith(address, direction).link),
    // `inside` tells the test kit that this callback does not wait for real I/O.
    awake: Effect.callback((resume) => network.unlessPaused(nodeId, () => resume(Effect.void)), inside),
    serve: (handler) => runningApp(nodeId)?.serve(handler)
  }
}
