/** The endpoint of this node in one group: its part of the link to each peer. */
import {
  type Endpoint,
  type EndpointOptions,
  type HandshakeRefusal,
  InvalidAddress,
  TransportError
} from "@effect-raft/core/RaftTransport"
import type { PeerAddress } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import * as Address from "../net/Address.ts"
import type { Accept, ListeningNode, Hello } from "./HandshakeFrames.ts"
import type { JoinedLink, PeerLinks } from "./PeerLinks.ts"

/** An endpoint as the listener sees it. */
export interface TcpEndpoint extends Endpoint {
  readonly identity: ListeningNode
  /** Joins the link to a peer that has introduced this group. */
  readonly join: (peer: NodeId) => JoinedLink
  /** The answer to an accepted peer. */
  readonly introduce: (peer: NodeId) => Accept
  /** Why a dialling node is refused; `undefined` if it is accepted. */
  readonly refusalOf: (hello: Hello) => Effect.Effect<HandshakeRefusal | undefined>
  /** Joins the link to a peer that has dialled, for as long as the Scope is open, or longer if the peer is a member. */
  readonly accept: (hello: Hello) => Effect.Effect<JoinedLink, never, Scope.Scope>
}

/** Opens a group of a node. Its part of the links closes with the scope. */
export const make: (
  endpoint: EndpointOptions,
  links: PeerLinks
) => Effect.Effect<TcpEndpoint, TransportError, Scope.Scope> = Effect.fnUntraced(function* (endpoint, links) {
  const { clusterName, groupId, handler, nodeId } = endpoint
  const introduce = (peer: NodeId): Accept => ({
    attributes: endpoint.attributes ?? {},
    introduction: handler.introduce?.(peer) ?? ""
  })
  const joined = new Map<NodeId, JoinedLink>()
  const reconciling = yield* Semaphore.make(1)
  let peers = new Map<NodeId, Host.HostPort>()
  let isClosed = false

  const pairWith = (peer: NodeId) => ({ clusterName, self: nodeId, peer })

  const join = (peer: NodeId): JoinedLink => {
    const known = joined.get(peer)
    if (known !== undefined) return known
    const link = links.get(pairWith(peer))
    const group = link.join({
      groupId,
      handler,
      introduce: () => introduce(peer),
      onIdle: () => void joined.delete(peer)
    })
    group.isClosed = isClosed
    joined.set(peer, { link, group })
    return { link, group }
  }

  const leave = (peer: NodeId): Effect.Effect<void> => {
    const found = joined.get(peer)
    joined.delete(peer)
    return found === undefined ? Effect.void : links.leave(pairWith(peer), found)
  }

  // --- peers -------------------------------------------------------------------------------------------

  const reconcile = Effect.fnUntraced(function* (wanted: Map<NodeId, Host.HostPort>) {
    const before = peers
    // A peer whose address changes may already have dialled from its new address; that connection stays.
    const gone = Array.from(before.keys()).filter((peer) => !wanted.has(peer))
    peers = wanted
    yield* Effect.forEach(gone, leave, { discard: true })
    const added = Array.from(wanted).filter(([peer, address]) => !Equal.equals(before.get(peer), address))
    yield* Effect.forEach(added, ([peer, address]) => links.configure(pairWith(peer), join(peer), address), {
      discard: true
    })
  })

  const setPeers = (addresses: ReadonlyMap<NodeId, PeerAddress>) =>
    Effect.flatMap(Effect.fromResult(parseAll(nodeId, addresses)), (wanted) =>
      reconciling.withPermits(1)(Effect.uninterruptible(reconcile(wanted)))
    )

  // --- accepted peers ----------------------------------------------------------------------------------

  const accept = ({ attributes, from }: Hello) =>
    Effect.acquireRelease(
      Effect.sync(() => {
        const accepted = join(from)
        accepted.group.attributes = attributes
        accepted.group.dialledByPeer += 1
        return accepted
      }),
      ({ group, link }) =>
        Effect.sync(() => {
          group.dialledByPeer -= 1
          link.forgetIfIdle(group)
        })
    )

  yield* Effect.addFinalizer(() => {
    isClosed = true
    return Effect.forEach(Array.from(joined.keys()), leave, { concurrency: "unbounded", discard: true })
  })
  yield* setPeers(endpoint.peers)
  return {
    identity: { clusterName, groupId, nodeId },
    join,
    introduce,
    refusalOf: ({ from, introduction }) =>
      Effect.suspend(() => {
        const known = joined.get(from)
        return known === undefined
          ? Effect.succeed(handler.onIntroduced?.(from, introduction))
          : known.link.refusalOf(known.group, introduction)
      }),
    accept,
    setPeers,
    send: (to, message) => {
      const found = joined.get(to)
      return found !== undefined && found.link.send(found.group, message)
    },
    problemWith,
    attributesOf: (peer) => joined.get(peer)?.group.attributes ?? {},
    reintroduce: Effect.sync(() => {
      for (const { group, link } of joined.values()) link.reintroduce(group)
    })
  }
})

/** Why no peer can be reached at this address; `undefined` if one can. */
const problemWith = (address: PeerAddress): string | undefined => {
  const parsed = Address.parse(address)
  if (Result.isFailure(parsed)) return parsed.failure
  const { host } = parsed.success
  return NetAddress.isIpAddress(host) && NetAddress.isUnspecified(host)
    ? `${Host.formatHost(host)} stands for every address of a machine; name one at which the other nodes reach it`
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
