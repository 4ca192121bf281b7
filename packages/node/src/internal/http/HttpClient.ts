/**
 * HTTP clients that present a certificate.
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

/**
 * Shares DNS lookups with the TCP transports. Otherwise the requests to one host whose name servers do not
 * answer would use up the threads for lookups, and the process could not connect to any other name.
 */
export const layer = (files: Tls.TlsFiles | undefined): Layer.Layer<HttpClient, Tls.CredentialsInvalid> =>
  Layer.provide(
    NodeHttpClient.layerNodeHttpNoAgent,
    Layer.effect(
      NodeHttpClient.HttpAgent,
      Effect.gen(function* () {
        const agents = yield* NodeHttpClient.makeAgent({
          lookup: lookupForSocket,
          keepAlive: true,
          checkServerIdentity: checkServer(yield* RoleOf),
          // A resumed session shows no certificate, so it could not be checked again.
          maxCachedSessions: 0
        })
        if (files === undefined) return agents
        const { pem, supervise } = yield* makeCredentials(files)
        // Node reads them for each request, and reuses a connection only if they are the same. So a renewed
        // certificate is used at once.
        for (const name of ["cert", "key", "ca"] as const)
          Object.defineProperty(agents.https.options, name, { enumerable: true, get: () => pem()[name] })
        const connect = agents.https.createConnection.bind(agents.https)
        agents.https.createConnection = (options) => {
          const socket = connect(options) as TLSSocket
          return socket.once("secureConnect", () => supervise(socket))
        }
        // A server without TLS proves nothing, and would get the password in plain text.
        agents.http.createConnection = () =>
          new Socket().destroy(
            makeUntrustedError(
              "a client with a certificate does not use plain HTTP; use https: instead of http:, or leave out the certificate"
            )
          )
        return agents
      })
    )
  )
