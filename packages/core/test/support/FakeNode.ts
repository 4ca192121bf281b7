/**
 * Sends messages in the name of a stopped node, so that a test can send what a real node sends only in rare
 * cases, or never.
 */
import type * as Effect from "effect/Effect"
import * as EffectModule from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as ClusterIdentity from "../../src/internal/raft/model/ClusterIdentity.ts"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import type { RaftMessage } from "../../src/internal/raft/model/RaftMessage.ts"
import type { TransportError } from "../../src/RaftTransport.ts"
import type { JournalCluster } from "../../../../tests/support/ClusterTest.ts"

export interface FakeNode {
  readonly send: (to: NodeId, message: RaftMessage) => void
  /** The messages that the other nodes have sent to it, oldest first. */
  readonly received: ReadonlyArray<RaftMessage>
}

/** Takes the place of `nodeId`, which must be down. */
export const start = (
  cluster: JournalCluster,
  nodeId: NodeId
): Effect.Effect<FakeNode, TransportError, Scope.Scope> => {
  const received: Array<RaftMessage> = []
  const owner = cluster.ownerOf(nodeId)
  return EffectModule.gen(function* () {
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
    return { received, send: (to, message) => void endpoint.send(to, message) }
  })
}
