/** Nodes with certificates, each with its own log, because both ends must log a refusal. */
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import type { TlsFiles } from "../../src/internal/tls/CredentialFiles.ts"
import * as Effect from "effect/Effect"
import { anyPort, captureLog, openNode } from "./Peers.ts"

/** Starts a node on its own port; without `tls` its connections are not encrypted. */
export const start = Effect.fnUntraced(function* (
  name: string,
  options: { readonly tls?: TlsFiles; readonly peers?: Readonly<Record<string, string>> } = {}
) {
  const { layer, lines } = yield* captureLog
  return yield* Effect.gen(function* () {
    const site = yield* TcpTransport.make({
      ...anyPort,
      ...(options.tls === undefined ? {} : { tls: options.tls })
    })
    const node = yield* openNode(site, NodeId.make(name), options.peers ?? {})
    return { ...node, address: site.address, lines }
  }).pipe(Effect.provide(layer))
})
