/** The links of all nodes and groups that use one transport: one for each pair of nodes. */
import type { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as FiberMap from "effect/FiberMap"
import type * as Scope from "effect/Scope"
import type * as Host from "effect/net/Host"
import type { GroupLink } from "./GroupLink.ts"
import { PeerLink, type PeerLinkOptions } from "./PeerLink.ts"

/** A pair of nodes: one that uses the transport, and its peer. */
export interface Pair {
  readonly clusterName: ClusterName
  readonly self: NodeId
  readonly peer: NodeId
}

/** A link, and one group's part of it. */
export interface JoinedLink {
  readonly link: PeerLink
  readonly group: GroupLink
}

export interface PeerLinks {
  /** The link of two nodes. It exists as long as a group uses it. */
  readonly get: (pair: Pair) => PeerLink
  /** The peer is a member of the group: connects to this address, unless the nodes are connected. */
  readonly configure: (pair: Pair, joined: JoinedLink, address: Host.HostPort) => Effect.Effect<void>
  /** Ends the messages of a group, and the connections if it was the last one. */
  readonly leave: (pair: Pair, joined: JoinedLink) => Effect.Effect<void>
}

export type Options = Pick<PeerLinkOptions, "security" | "tcp" | "warn"> & {
  /** Joins a group that the peer has introduced; `undefined` if this node has not opened it. */
  readonly joinGroup: (pair: Pair, groupId: GroupId) => GroupLink | undefined
}

/** The links close with the scope. */
export const make = (options: Options): Effect.Effect<PeerLinks, never, Scope.Scope> =>
  Effect.gen(function* () {
    const dialling = yield* FiberMap.make<string>()
    const links = new Map<string, PeerLink>()

    const get = (pair: Pair): PeerLink => {
      const key = keyOf(pair)
      const known = links.get(key)
      if (known !== undefined) return known
      const link = new PeerLink({
        ...options,
        ...pair,
        onEmpty: () => void links.delete(key),
        joinGroup: (groupId) => options.joinGroup(pair, groupId)
      })
      links.set(key, link)
      return link
    }

    return {
      get,
      configure: (pair, { group, link }, address) =>
        Effect.suspend(() => {
          const onlyIfMissing = Equal.equals(link.dialler.target, address)
          link.configure(group, address)
          return FiberMap.run(dialling, keyOf(pair), link.dialler.run, { onlyIfMissing })
        }),
      leave: (pair, { group, link }) =>
        Effect.suspend(() => {
          link.leave(group)
          return link.isEmpty ? FiberMap.remove(dialling, keyOf(pair)) : Effect.void
        })
    }
  })

const keyOf = ({ clusterName, peer, self }: Pair): string => `${clusterName}/${self}/${peer}`
