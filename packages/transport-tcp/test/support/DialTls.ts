/**
 * A bare TLS client, for tests that look at the certificate of a port, or that connect with a certificate
 * with which a real node would not start.
 */
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as Tls from "node:tls"
import { portOf, type RawPeer, watch } from "./Peers.ts"

/** A connection whose TLS handshake is complete. */
export interface TlsPeer extends RawPeer {
  readonly socket: Tls.TLSSocket
}

/**
 * Like `dialRaw`, but with TLS, and it waits for the handshake. It accepts any certificate from the server,
 * and presents the one in `files`, or none. The socket is destroyed when the scope closes.
 */
export const dialTls = (address: string, files?: Files) =>
  Effect.acquireRelease(
    Effect.callback<TlsPeer>((resume) => {
      const socket = Tls.connect({
        host: "127.0.0.1",
        port: portOf(address),
        rejectUnauthorized: false,
        ...(files === undefined
          ? {}
          : { cert: NodeFs.readFileSync(files.certFile), key: NodeFs.readFileSync(files.keyFile) })
      })
      const { closed } = watch(socket)
      socket.once("secureConnect", () => {
        resume(Effect.succeed({ socket, closed }))
      })
    }),
    ({ socket }) => Effect.sync(() => socket.destroy())
  )
