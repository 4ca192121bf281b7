/**
 * Impersonates a stopped node of a test cluster, so that a test can send messages that a real node sends only
 * in rare cases, or never. The fake runs no Raft: it records the messages that it gets, and answers none.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as ClusterIdentity from "../../src/internal/raft/model/ClusterIdentity.ts"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import type { RaftMessage } from "../../src/internal/raft/model/RaftMessage.ts"
import type { TransportError } from "../../src/RaftTransport.ts"
import type { JournalCluster } from "../../../../tests/support/ClusterTest.ts"

export interface FakeNode {
  /** Sends any message to a node, which takes it for one from the replaced node. */
  readonly send: (to: NodeId, message: RaftMessage) => void
  /** The messages that the other nodes have sent to it, oldest first. */
  readonly received: ReadonlyArray<RaftMessage>
}

/**
 * Joins the network in place of `nodeId` until the Scope closes. That node must have run, and be down now.
 */
export const start = (
  cluster: JournalCluster,
  nodeId: NodeId
): Effect.Effect<FakeNode, TransportError, Scope.Scope> => {
  const received: Array<RaftMessage> = []
  const owner = cluster.ownerOf(nodeId)
  return Effect.gen(function* () {
    // An _introduction_ is what a node tells its peers about itself when they connect. The peers must
    // recognize the member that they know, so it has the identity from the real node's disk.
    const { identity } = yield* cluster.disk.durable(owner)
    const introduction = ClusterIdentity.encodeIntroduction({
      ...identity!,
      runId: 1,
      location: "",
      machines: [{ name: "test/Journal", signatureHashes: [] }],
      bootstrapMembers: [],
      restoredFrom: null,
      isPeerMember: true,
      isLeader: false,
      address: null
    })
    const endpoint = yield* cluster.network.transport.open({
      ...owner,
      peers: new Map(cluster.nodeIds.map((peer) => [peer, `memory:${peer}`])),
      handler: {
        introduce: () => introduction,
        onMessage: (_from, message) => received.push(message),
        onPeerLost: () => {}
      }
    })
    const send: FakeNode["send"] = (to, message) => {
      endpoint.send(to, message)
    }
    return { received, send }
  })
}
