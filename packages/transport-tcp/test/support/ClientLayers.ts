/** The services of the layers for clients, for tests that speak the protocol themselves. */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { RaftClientListener } from "@effect-raft/core/unstable"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

/** Listens until the scope closes. */
export const makeServer = (options: TcpClientServer.Options) =>
  Effect.map(Layer.build(TcpClientServer.layer(options)), (services) => ({
    address: Context.get(services, TcpClientServer.ClientAddress),
    listener: Context.get(services, RaftClientListener)
  }))

/** A transport without TLS holds no resources, so it can outlive its layer. */
export const makePlainTransport = (options?: TcpClientTransport.Options & { readonly tls?: never }) =>
  Effect.provide(RaftClientTransport, TcpClientTransport.layer(options))
