/**
 * The TCP implementation of an `Endpoint`, through which one node of one Raft group talks to its peers.
 * `TcpTransport` creates one for each group that is opened.
 *
 * The endpoint keeps a `PeerLink` for each peer, which holds the connections with that peer and the messages
 * that wait for them. A link exists for one of two reasons:
 *
 * - The peer is _configured_: the node has given us its address, at the start or with `setPeers`. The link
 *   then has an `address`, and a fiber dials it whenever there is no connection.
 * - The peer has dialled this node, although it is not configured. It may be a member of which this node has
 *   not heard yet. Such a link has no `address`, and is removed with its last connection.
 *
 * An invalid address fails `make` or `setPeers` before any link has changed. An unreachable peer is no error:
 * its link keeps dialling.
 */
import {
  type Endpoint,
  type EndpointOptions,
  InvalidAddress,
  TransportError
} from "@effect-raft/core/RaftTransport"
import type { PeerAddress } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as FiberMap from "effect/FiberMap"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import * as Address from "../net/Address.ts"
import type { ListeningNode } from "./HandshakeFrames.ts"
import { PeerLink, type PeerLinkOptions } from "./PeerLink.ts"

/** An endpoint, with what `PeerListener` needs to hand it an incoming connection. */
export interface TcpEndpoint extends Endpoint {
  readonly identity: ListeningNode
  /**
   * Returns the link to a peer that has dialled this node, and creates it if there is none. The Scope is that
   * of the incoming connection. If the peer is not configured, the link is removed when its last such Scope
   * closes.
   */
  readonly accept: (peer: NodeId) => Effect.Effect<PeerLink, never, Scope.Scope>
}

/**
 * A lost connection is logged after this delay, and only if the endpoint is still open then. So nodes that
 * are stopped together don't log the loss of each other.
 */
const lossLogDelayMillis = 1_000

/** Creates an endpoint, and starts to dial its peers. Its links close with the scope. */
export const make: (
  endpoint: EndpointOptions,
  options: Pick<PeerLinkOptions, "security" | "tcp" | "warn">
) => Effect.Effect<TcpEndpoint, TransportError, Scope.Scope> = Effect.fnUntraced(
  function* (endpoint, options) {
    const { attributes = {}, clusterName, groupId, handler, nodeId } = endpoint
    const links = new Map<NodeId, PeerLink>()
    /** For each configured peer, the fiber that keeps it connected. */
    const dialFibers = yield* FiberMap.make<NodeId>()
    /** `reconcile` waits for fibers to end, so two calls of `setPeers` could otherwise interleave. */
    const reconcileLock = yield* Semaphore.make(1)

    const scope = yield* Effect.scope
    const logLoss = (message: string) =>
      Effect.logInfo(message).pipe(Effect.delay(lossLogDelayMillis), Effect.forkIn(scope), Effect.asVoid)

    const getOrCreateLink = (peer: NodeId): PeerLink => {
      const known = links.get(peer)
      if (known !== undefined) return known
      const introduce = () => ({ attributes, introduction: handler.introduce?.(peer) ?? "" })
      const link = new PeerLink({
        ...options,
        clusterName,
        groupId,
        self: nodeId,
        peer,
        handler,
        introduce,
        logLoss
      })
      links.set(peer, link)
      return link
    }

    const removeLink = (link: PeerLink): void => {
      link.close()
      // This link may have been removed before, and the peer may have a new one by now.
      if (links.get(link.peer) === link) links.delete(link.peer)
    }

    /** Makes `wanted` the configured peers: drops those that it lacks, and dials new or changed addresses. */
    const reconcile = Effect.fnUntraced(function* (wanted: ReadonlyMap<NodeId, Host.HostPort>) {
      for (const link of Array.from(links.values())) {
        const isConfigured = link.address !== undefined
        if (!isConfigured || wanted.has(link.peer)) continue
        removeLink(link)
        yield* FiberMap.remove(dialFibers, link.peer)
      }
      for (const [peer, address] of wanted) {
        // If the address has changed, keep the link and replace only its dial fiber. The peer may already
        // have dialled us from its new address, and that connection should stay open.
        const link = getOrCreateLink(peer)
        if (Equal.equals(link.address, address)) continue
        link.address = address
        yield* FiberMap.run(dialFibers, peer, link.dialer.run(address))
      }
    })

    const setPeers = (addresses: ReadonlyMap<NodeId, PeerAddress>) =>
      Effect.flatMap(Effect.fromResult(parsePeerAddresses(nodeId, addresses)), (wanted) =>
        reconcileLock.withPermits(1)(Effect.uninterruptible(reconcile(wanted)))
      )

    const accept = (peer: NodeId) =>
      Effect.acquireRelease(
        Effect.sync(() => {
          const link = getOrCreateLink(peer)
          link.dialledByPeer += 1
          return link
        }),
        (link) =>
          Effect.sync(() => {
            link.dialledByPeer -= 1
            if (link.address === undefined && link.dialledByPeer === 0) removeLink(link)
          })
      )

    yield* Effect.addFinalizer(() => Effect.sync(() => links.forEach(removeLink)))
    yield* setPeers(endpoint.peers)
    return {
      identity: { clusterName, groupId, nodeId },
      accept,
      setPeers,
      send: (to, message) => links.get(to)?.send(message) ?? false,
      validateAddress,
      attributesOf: (peer) => links.get(peer)?.attributes ?? {},
      reintroduce: Effect.sync(() => links.forEach((link) => link.reintroduce()))
    }
  }
)

/**
 * Returns why this address cannot be that of a peer, or `undefined` if it can. It does not try to connect.
 */
const validateAddress = (address: PeerAddress): string | undefined => {
  const parsed = Address.parse(address)
  if (Result.isFailure(parsed)) return parsed.failure
  const { host } = parsed.success
  return NetAddress.isIpAddress(host) && NetAddress.isUnspecified(host)
    ? `${Host.formatHost(host)} is a wildcard address; use an address at which the other nodes can reach this node`
    : undefined
}

/** Parses the addresses of all nodes except `self`. Fails with the first invalid one. */
const parsePeerAddresses = (
  self: NodeId,
  addresses: ReadonlyMap<NodeId, PeerAddress>
): Result.Result<Map<NodeId, Host.HostPort>, TransportError> => {
  const parsed = new Map<NodeId, Host.HostPort>()
  for (const [nodeId, address] of addresses) {
    if (nodeId === self) continue
    const target = Address.parse(address)
    if (Result.isFailure(target)) {
      const reason = new InvalidAddress({ nodeId, address, detail: target.failure })
      return Result.fail(new TransportError({ reason }))
    }
    parsed.set(nodeId, target.success)
  }
  return Result.succeed(parsed)
}
