/**
 * Accepts connections from peers.
 *
 * Any process can connect: a peer, a peer of another cluster, a browser, a port scanner. Until it has completed the
 * handshake, its time and memory are limited, and a failure is logged in one line.
 */
import type * as Net from "node:net"
import * as Effect from "effect/Effect"
import * as Handshake from "../net/Handshake.ts"
import type { Slot } from "../net/Listener.ts"
import type { Security } from "../tls/Credentials.ts"
import { NotOpenYet, type PeerError } from "../tls/PeerError.ts"
import * as SecureSocket from "../tls/SecureSocket.ts"
import type { Hello } from "./HandshakeFrames.ts"
import * as HandshakeFrames from "./HandshakeFrames.ts"
import type { CompletedHandshake } from "./PeerHandshake.ts"
import * as PeerHandshake from "./PeerHandshake.ts"
import type { FirstGroup } from "./PeerDialler.ts"
import type { JoinedLink } from "./PeerLinks.ts"
import type { TcpEndpoint } from "./TcpEndpoint.ts"

export interface HandlerOptions {
  readonly handshakeTimeoutMillis: number
  readonly warn: (message: string) => Effect.Effect<void>
  /** The endpoints that are open here now. */
  readonly endpoints: ReadonlySet<TcpEndpoint>
}

/** Exchanges messages with a peer until the connection ends. */
export const handle = (
  raw: Net.Socket,
  security: Security,
  slot: Slot,
  { endpoints, handshakeTimeoutMillis, warn }: HandlerOptions
): Effect.Effect<void> => {
  const host = raw.remoteAddress ?? "unknown"
  return acceptHandshake(raw, security, slot, endpoints).pipe(
    Handshake.timeout(handshakeTimeoutMillis),
    Effect.tapError((error) => logRefusal(host, error, warn)),
    Effect.flatMap((accepted) => accepted.link.carry(accepted, false, accepted)),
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
      return Effect.logDebug(`Closed a connection from ${host}: ${error.message}`)
    case "ConnectionLost":
    case "DialFailed":
      return warn(`A connection from ${host} ended during the handshake: ${error.message}`)
  }
}

type AcceptedPeer = CompletedHandshake & FirstGroup & JoinedLink

const acceptHandshake = Effect.fnUntraced(function* (
  raw: Net.Socket,
  security: Security,
  slot: Slot,
  endpoints: ReadonlySet<TcpEndpoint>
) {
  const introduced = yield* PeerHandshake.receiveHello(yield* SecureSocket.accept(raw, security))
  const { connection } = introduced
  const endpoint = endpointFor(introduced.hello, endpoints)
  if (endpoint === undefined) return yield* new NotOpenYet({ detail: "no node is open at this address yet" })
  const mismatch = HandshakeFrames.refusalOf(introduced.hello, endpoint.identity)
  if (mismatch !== undefined) return yield* PeerHandshake.refuse(connection, mismatch)
  if (endpoint.identity.groupId !== introduced.hello.groupId)
    return yield* PeerHandshake.notOpen(connection, introduced.hello)
  const refusal = yield* endpoint.refusalOf(introduced.hello)
  if (refusal?.isTemporary === true) return yield* new NotOpenYet({ detail: refusal.detail })
  if (refusal !== undefined) return yield* PeerHandshake.refuse(connection, refusal.detail)
  // A peer is never evicted: it would connect again at once.
  slot.isIdle = () => false
  const answer = endpoint.introduce(introduced.hello.from)
  const joined = yield* endpoint.accept(introduced.hello)
  yield* connection.write(HandshakeFrames.Accept.encode(answer, joined.group.channel))
  const accepted: AcceptedPeer = { ...introduced, ...joined, sentIntroduction: answer.introduction }
  return accepted
})

/** The endpoint that the dialling node expects, or else the most similar one, whose refusal names the difference. */
const endpointFor = (hello: Hello, endpoints: ReadonlySet<TcpEndpoint>): TcpEndpoint | undefined => {
  const similarity = ({ identity }: TcpEndpoint): number =>
    (identity.clusterName === hello.clusterName ? 4 : 0) +
    (identity.nodeId === hello.to ? 2 : 0) +
    (identity.groupId === hello.groupId ? 1 : 0)
  return Array.from(endpoints).sort((one, other) => similarity(other) - similarity(one))[0]
}
