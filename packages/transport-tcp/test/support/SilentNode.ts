/**
 * A fake node for the tests of the port for clients. It completes the handshake with a client, but never
 * answers a request. The port in front of it is real.
 */
import type { RaftClientService, ServerHandshake } from "@effect-raft/core/unstable"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as Effect from "effect/Effect"
import { makeServer } from "./ClientLayers.ts"

/** The only state machine that the node claims to have. A client must ask for it in its hello. */
export const machineName = "test/Silent"

/** What the node tells a client in the handshake. Tests also copy the names for their hello from it. */
export const nodeHandshake: ServerHandshake = {
  clusterName: ClusterName.make("test"),
  clusterId: null,
  groupId: defaultGroup,
  machineNames: [machineName],
  nodeId: NodeId.make("n1"),
  maxClientRequests: 10_000,
  maxCommandBytes: 1024 * 1024,
  leaderAt: null
}

/** The node itself, which ignores all requests. A test can override `accept` to answer them. */
export const clientService: RaftClientService["Service"] = {
  handshake: () => nodeHandshake,
  accept: () => ({ take: () => undefined, resume: () => undefined, end: () => undefined })
}

/** Opens a port for clients, serves `node` on it until the scope closes, and returns the address. */
export const listen = (
  options: Partial<TcpClientServer.Options> = {},
  node: RaftClientService["Service"] = clientService
) =>
  Effect.gen(function* () {
    const { address, listener } = yield* makeServer({ listen: "127.0.0.1:0", ...options })
    yield* listener.serve(node)
    return address
  })
