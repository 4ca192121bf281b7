/**
 * Accepts connections from peers.
 *
 * Any process can connect: a peer, a peer of another cluster, a browser, a port scanner. Until it has completed the
 * handshake, its time and memory are limited, and a failure is logged in one line.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Handshake from "../net/Handshake.ts"
import type { Accepted } from "../net/Listener.ts"
import { NotOpenYet, type PeerError } from "../tls/PeerError.ts"
import * as HandshakeFrames from "./HandshakeFrames.ts"
import * as PeerHandshake from "./PeerHandshake.ts"
import type { TcpEndpoint } from "./TcpEndpoint.ts"

export interface HandlerOptions {
  readonly handshakeTimeoutMillis: number
  readonly warn: (message: string) => Effect.Effect<void>
  /** The node that is open here now. */
  readonly endpoint: () => TcpEndpoint | undefined
}

/** Exchanges messages with a peer until the connection ends. */
export const handle = (
  accepted: Accepted,
  { endpoint, handshakeTimeoutMillis, warn }: HandlerOptions
): Effect.Effect<void> => {
  const host = accepted.socket.remoteAddress ?? "unknown"
  return acceptHandshake(accepted, endpoint).pipe(
    Handshake.timeout(handshakeTimeoutMillis),
    Effect.tapError((error) => logRefusal(host, error, warn)),
    Effect.flatMap(({ connection, link, sent }) => link.carry(connection, false, sent)),
    Effect.scoped,
    Effect.ignore,
    Effect.annotateLogs({ fiber: "peer listener" })
  )
}

const logRefusal = (host: string, error: PeerError, warn: HandlerOptions["warn"]) => {
  switch (error._tag) {
    case "Refused":
    case "CertificateRejected":
      return warn(`Refused a connection from ${host}: ${error.message}`)
    case "NotAPeer":
      return warn(`Closed a connection from ${host}: ${error.message}`)
    case "NotOpenYet":
      // Normal while a cluster starts.
      return Effect.logDebug(`Closed a connection from ${host}: ${ErrorText.escape(error.message)}`)
    case "ConnectionLost":
    case "DialFailed":
      return warn(`A connection from ${host} ended during the handshake: ${error.message}`)
  }
}

const acceptHandshake = Effect.fnUntraced(function* (accepted: Accepted, open: HandlerOptions["endpoint"]) {
  const { connection, hello } = yield* PeerHandshake.receiveHello(accepted)
  const endpoint = open()
  if (endpoint === undefined) return yield* new NotOpenYet({ detail: "no node is open at this address now" })
  const mismatch = HandshakeFrames.checkHello(hello, endpoint.identity)
  if (mismatch !== undefined) return yield* PeerHandshake.refuse(connection, mismatch)
  const link = yield* endpoint.accept(hello.from)
  const refusal = yield* link.checkIntroduction(hello.introduction)
  if (refusal?.isTemporary === true) return yield* new NotOpenYet({ detail: refusal.detail })
  if (refusal !== undefined)
    return yield* PeerHandshake.refuse(connection, refusal.detail, refusal.isSecondProcess)
  // A peer is never evicted: it would connect again at once.
  accepted.slot.isIdle = () => false
  link.attributes = hello.attributes
  const sent = link.introduce()
  yield* connection.write(HandshakeFrames.Accept.encode(sent))
  return { connection, link, sent }
})
