/** TLS clients that are not nodes. */
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as Tls from "node:tls"
import { portOf } from "./Peers.ts"

/** A TLS client that accepts every certificate, and what it receives until the other end closes. */
export const dialTls = (address: string, files?: Files) =>
  Effect.acquireRelease(
    Effect.callback<{ readonly socket: Tls.TLSSocket; readonly received: Effect.Effect<Buffer> }>(
      (resume) => {
        const socket = Tls.connect({
          host: "127.0.0.1",
          port: portOf(address),
          rejectUnauthorized: false,
          ...(files === undefined
            ? {}
            : { cert: NodeFs.readFileSync(files.certFile), key: NodeFs.readFileSync(files.keyFile) })
        })
        const chunks: Array<Buffer> = []
        socket.on("data", (chunk: Buffer) => chunks.push(chunk))
        socket.on("error", () => socket.destroy())
        const received = Effect.callback<Buffer>((ended) => {
          const done = () => ended(Effect.succeed(Buffer.concat(chunks)))
          if (socket.closed) done()
          else socket.once("close", done)
        })
        socket.once("secureConnect", () => {
          resume(Effect.succeed({ socket, received }))
        })
      }
    ),
    ({ socket }) => Effect.sync(() => socket.destroy())
  )
