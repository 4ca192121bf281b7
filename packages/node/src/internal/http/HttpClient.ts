/**
 * The HTTP client for requests to nodes, behind `NodeHttp.layerClient` and `Server.client`. With TLS files,
 * it presents their certificate, trusts their CA, and refuses plain HTTP. The layer fails with
 * `CredentialsInvalid` if the files cannot be used.
 */
import { RoleOf } from "@effect-raft/core/CertificateRole"
import {
  checkServer,
  lookupForSocket,
  makeCredentials,
  makeUntrustedError
} from "@effect-raft/transport-tcp/unstable"
import type * as Tls from "@effect-raft/transport-tcp/Tls"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { HttpClient } from "effect/http/HttpClient"
import { Socket } from "node:net"
import type { TLSSocket } from "node:tls"

/** Without `files`, the client presents no certificate, trusts the system's CAs, and allows plain HTTP. */
export const layer = (files: Tls.TlsFiles | undefined): Layer.Layer<HttpClient, Tls.CredentialsInvalid> =>
  Layer.provide(
    NodeHttpClient.layerNodeHttpNoAgent,
    Layer.effect(NodeHttpClient.HttpAgent, makeAgents(files))
  )

/** Node's two agents, which open and pool the connections for `http:` and for `https:`. */
type Agents = NodeHttpClient.HttpAgent["Service"]

type Credentials = Effect.Success<ReturnType<typeof makeCredentials>>

const makeAgents = (files: Tls.TlsFiles | undefined) =>
  Effect.gen(function* () {
    const roleOf = yield* RoleOf
    const agents = yield* NodeHttpClient.makeAgent({
      // Share DNS lookups with the TCP transports, which run only one at a time for each name. Otherwise the
      // requests to one host whose name servers do not answer would occupy all of Node's threads for lookups,
      // and the process could not connect to any other name.
      lookup: lookupForSocket,
      keepAlive: true,
      checkServerIdentity: checkServer(roleOf),
      // Don't resume TLS sessions. A server shows no certificate in a resumed session, so we could not check
      // that it is still trusted.
      maxCachedSessions: 0
    })
    if (files === undefined) return agents
    useCredentials(agents, yield* makeCredentials(files))
    refusePlainHttp(agents)
    return agents
  })

/**
 * Makes the HTTPS agent use the current contents of the TLS files, which may be replaced while the process
 * runs, and closes each of its connections once the server's certificate is no longer trusted.
 */
const useCredentials = ({ https }: Agents, { pem, supervise }: Credentials): void => {
  // Node reads these options for each request, and reuses a connection only if they have not changed. So with
  // getters, the next request after a renewal uses the new certificate.
  for (const name of ["cert", "key", "ca", "allowPartialTrustChain"] as const)
    Object.defineProperty(https.options, name, { enumerable: true, get: () => pem()[name] })
  const connect = https.createConnection.bind(https)
  https.createConnection = (options) => {
    const socket = connect(options) as TLSSocket
    return socket.once("secureConnect", () => supervise(socket))
  }
}

/**
 * Makes each request to an `http:` URL fail before anything is sent. A server without TLS cannot prove who it
 * is, and a password in the request would travel in plain text.
 */
const refusePlainHttp = ({ http }: Agents): void => {
  http.createConnection = () =>
    new Socket().destroy(
      makeUntrustedError(
        "a client with a certificate does not use plain HTTP; use https: instead of http:, or leave out the certificate"
      )
    )
}
