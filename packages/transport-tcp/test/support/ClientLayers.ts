/**
 * Builds both ends of the client protocol over TCP, without a Raft node or a `RaftClient`. This is for tests
 * that play those parts themselves.
 */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { RaftClientListener } from "@effect-raft/core/unstable"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

/**
 * Opens a port for clients until the scope closes. Returns its address, and the listener on which a test can
 * serve a fake node.
 */
export const makeServer = (options: TcpClientServer.Options) =>
  Effect.map(Layer.build(TcpClientServer.layer(options)), (services) => ({
    address: Context.get(services, TcpClientServer.ClientAddress),
    listener: Context.get(services, RaftClientListener)
  }))

/**
 * Builds a client's transport without TLS. Such a transport holds no resources, so it can outlive its layer.
 */
export const makePlainTransport = (options?: TcpClientTransport.Options & { readonly tls?: never }) =>
  Effect.provide(RaftClientTransport, TcpClientTransport.layer(options))
