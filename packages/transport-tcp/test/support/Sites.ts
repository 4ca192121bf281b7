/**
 * A _site_ is a node with a transport, a port and a log of its own, as if it ran in its own process. The
 * tests of TLS need separate logs, because they check that both ends report a refusal.
 */
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import type { TlsFiles } from "../../src/internal/tls/CredentialFiles.ts"
import * as Effect from "effect/Effect"
import { anyPort, captureLog, openNode } from "./Peers.ts"

/**
 * Starts the node with the id `name`. It dials `peers`, which maps node ids to addresses. Without `tls`, its
 * connections are not encrypted.
 *
 * Returns what `openNode` does, together with the node's `address` and the queue of its log `lines`.
 */
export const start = Effect.fnUntraced(function* (
  name: string,
  {
    peers = {},
    ...security
  }: {
    readonly tls?: TlsFiles
    readonly insecure?: boolean
    readonly peers?: Readonly<Record<string, string>>
  } = {}
) {
  const { layer, lines } = yield* captureLog
  return yield* Effect.gen(function* () {
    const transport = yield* TcpTransport.make({ ...anyPort, ...security })
    const node = yield* openNode(transport, NodeId.make(name), peers)
    return { ...node, address: transport.address, lines }
  }).pipe(Effect.provide(layer))
})
