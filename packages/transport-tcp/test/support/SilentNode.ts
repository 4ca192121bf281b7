/** A node that accepts every client and never answers, and listeners for the clients of such nodes. */
import type { RaftClientService, ServerHandshake } from "@effect-raft/core/unstable"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as Effect from "effect/Effect"
import { makeServer } from "./ClientLayers.ts"

export const machineName = "test/Silent"

export const welcome: ServerHandshake = {
  clusterName: ClusterName.make("test"),
  clusterId: null,
  groupId: defaultGroup,
  machineNames: [machineName],
  nodeId: NodeId.make("n1"),
  maxClientRequests: 10_000,
  maxCommandBytes: 1024 * 1024,
  leaderAt: null
}

export const clientService: RaftClientService["Service"] = {
  handshake: () => welcome,
  accept: () => ({ take: () => undefined, resume: () => undefined, end: () => undefined })
}

/** Listens for the clients of one group. Succeeds with the address. */
export const listen = (
  options: Partial<TcpClientServer.Options> = {},
  group: RaftClientService["Service"] = clientService
) =>
  Effect.gen(function* () {
    const { address, listener } = yield* makeServer({ listen: "127.0.0.1:0", ...options })
    yield* listener.serve(group)
    return address
  })
