/** The endpoint of a node: its link to each peer. */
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

/** An endpoint as the listener sees it. */
export interface TcpEndpoint extends Endpoint {
  readonly identity: ListeningNode
  /**
   * The link to a peer that has dialled. It lasts as long as the Scope, or longer if the peer is a member.
   */
  readonly accept: (peer: NodeId) => Effect.Effect<PeerLink, never, Scope.Scope>
}

/**
 * A lost connection is logged only if this node still runs this much later, so nodes that stop together say
 * nothing about each other.
 */
const lossLogDelayMillis = 1_000

/** Connects to the peers of a node. Its links close with the scope. */
export const make: (
  endpoint: EndpointOptions,
  options: Pick<PeerLinkOptions, "security" | "tcp" | "warn">
) => Effect.Effect<TcpEndpoint, TransportError, Scope.Scope> = Effect.fnUntraced(
  function* (endpoint, options) {
    const { attributes = {}, clusterName, groupId, handler, nodeId } = endpoint
    const links = new Map<NodeId, PeerLink>()
    const dialling = yield* FiberMap.make<NodeId>()
    const reconciling = yield* Semaphore.make(1)

    const scope = yield* Effect.scope
    const logLoss = (message: string) =>
      Effect.logInfo(message).pipe(Effect.delay(lossLogDelayMillis), Effect.forkIn(scope), Effect.asVoid)

    const linkTo = (peer: NodeId): PeerLink => {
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

    const remove = (link: PeerLink): void => {
      link.close()
      if (links.get(link.peer) === link) links.delete(link.peer)
    }

    const reconcile = Effect.fnUntraced(function* (wanted: ReadonlyMap<NodeId, Host.HostPort>) {
      for (const link of Array.from(links.values())) {
        if (link.address === undefined || wanted.has(link.peer)) continue
        remove(link)
        yield* FiberMap.remove(dialling, link.peer)
      }
      for (const [peer, address] of wanted) {
        // A peer whose address changes may already have dialled from its new address; that connection stays.
        const link = linkTo(peer)
        if (Equal.equals(link.address, address)) continue
        link.address = address
        yield* FiberMap.run(dialling, peer, link.dialer.run(address))
      }
    })

    const setPeers = (addresses: ReadonlyMap<NodeId, PeerAddress>) =>
      Effect.flatMap(Effect.fromResult(parseAll(nodeId, addresses)), (wanted) =>
        reconciling.withPermits(1)(Effect.uninterruptible(reconcile(wanted)))
      )

    const accept = (peer: NodeId) =>
      Effect.acquireRelease(
        Effect.sync(() => {
          const link = linkTo(peer)
          link.dialledByPeer += 1
          return link
        }),
        (link) =>
          Effect.sync(() => {
            link.dialledByPeer -= 1
            if (link.address === undefined && link.dialledByPeer === 0) remove(link)
          })
      )

    yield* Effect.addFinalizer(() => Effect.sync(() => links.forEach(remove)))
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

/** Why no peer can be reached at this address; `undefined` if one can. */
const validateAddress = (address: PeerAddress): string | undefined => {
  const parsed = Address.parse(address)
  if (Result.isFailure(parsed)) return parsed.failure
  const { host } = parsed.success
  return NetAddress.isIpAddress(host) && NetAddress.isUnspecified(host)
    ? `${Host.formatHost(host)} is a wildcard address; use an address at which the other nodes can reach this node`
    : undefined
}

/** The addresses of all other nodes, or the error of the first invalid one. */
const parseAll = (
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
