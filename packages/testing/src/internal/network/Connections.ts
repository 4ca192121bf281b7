/**
 * Decides when the nodes of a `MemoryNetwork` connect, and tells them of the peers that they have found or
 * lost, as a TCP connection would. The network calls it for each event that can change who reaches whom.
 * `MemoryTransport.connect` makes the connection itself, which either side may refuse.
 */
import { MemoryTransport } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import type { Pauses } from "./Pauses.ts"
import type { Topology } from "./Topology.ts"

export interface Connections {
  readonly onOpened: (peer: MemoryTransport.MemoryPeer) => void
  /** The node has changed the list of the peers that it dials. */
  readonly onPeersChanged: (peer: MemoryTransport.MemoryPeer) => void
  readonly onClosed: (peer: MemoryTransport.MemoryPeer) => void
  readonly onTopologyChanged: () => void
  readonly onResumed: (node: NodeId) => void
}

export interface Options {
  readonly topology: Topology
  readonly pauses: Pauses
  /** Whether nodes are told of found and lost peers. */
  readonly notifiesPeers: boolean
}

export const make = ({ notifiesPeers, pauses, topology }: Options): Connections => {
  const openPeers = new Set<MemoryTransport.MemoryPeer>()
  /**
   * The paused nodes that may have missed a chance to connect, for example because another node has opened or
   * the topology has changed during their pause. They connect when they resume. Other nodes skip that step,
   * because it would report their existing connections as new ones.
   */
  const mayLackConnections = new Set<NodeId>()

  /** Makes all nodes that are paused now look for new connections when they resume. */
  const postponeConnections = () => {
    for (const node of pauses.nodes.keys()) mayLackConnections.add(node)
  }

  /**
   * The nodes with which `peer` could connect now: one of the two would dial the other, neither is paused,
   * and neither direction is cut.
   */
  const reachable = (peer: MemoryTransport.MemoryPeer): ReadonlyArray<MemoryTransport.MemoryPeer> =>
    Array.from(peer.group.nodes.values()).filter(
      (other) =>
        MemoryTransport.linked(other, peer) &&
        !pauses.nodes.has(peer.nodeId) &&
        !pauses.nodes.has(other.nodeId) &&
        !topology.isCut({ from: peer.nodeId, to: other.nodeId }) &&
        !topology.isCut({ from: other.nodeId, to: peer.nodeId })
    )

  /** Tells the peers of a node that it has closed. The news does not cross a cut link. */
  const notifyPeersLost = (peer: MemoryTransport.MemoryPeer) => {
    for (const other of peer.group.nodes.values()) {
      if (!MemoryTransport.linked(other, peer) || topology.isCut({ from: peer.nodeId, to: other.nodeId }))
        continue
      pauses.unlessPaused(other.nodeId, () => other.handler.onPeerLost(peer.nodeId))
    }
  }

  /** Connects a node to `others`. If notifications are on, it reports each connection at both ends. */
  const connectAndNotify = (peer: MemoryTransport.MemoryPeer, others = reachable(peer)) => {
    postponeConnections()
    for (const other of others) {
      const isConnected = MemoryTransport.connect(peer, other)
      if (!isConnected || !notifiesPeers) continue
      peer.handler.onPeerFound?.(other.nodeId)
      other.handler.onPeerFound?.(peer.nodeId)
    }
  }

  return {
    onOpened: (peer) => {
      openPeers.add(peer)
      connectAndNotify(peer)
    },
    // As over TCP, a new member is dialed at once, without waiting for the first message to it.
    onPeersChanged: (peer) => {
      const added = reachable(peer).filter((other) => !peer.connected.has(other))
      if (added.length > 0) connectAndNotify(peer, added)
    },
    onClosed: (peer) => {
      openPeers.delete(peer)
      if (notifiesPeers) notifyPeersLost(peer)
    },
    onTopologyChanged: () => {
      postponeConnections()
      for (const peer of openPeers) {
        for (const other of reachable(peer)) MemoryTransport.connect(peer, other)
      }
    },
    onResumed: (node) => {
      if (!mayLackConnections.has(node)) return
      mayLackConnections.delete(node)
      for (const peer of openPeers) if (peer.nodeId === node) connectAndNotify(peer)
    }
  }
}
