/**
 * The messages of one group between this node and one peer. All groups of the two nodes share the connections of one
 * `PeerLink`.
 */
import type { TransportHandler } from "@effect-raft/core/RaftTransport"
import type { GroupId, NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type * as Host from "effect/net/Host"
import type { Accept, Attributes, Introduce } from "./HandshakeFrames.ts"

export interface GroupLinkOptions {
  readonly groupId: GroupId
  readonly handler: TransportHandler
  /** What this node sends about the group. */
  readonly introduce: () => Accept
  /** The peer is not a member and has disconnected. */
  readonly onIdle: () => void
}

export class GroupLink {
  readonly peer: NodeId
  readonly options: GroupLinkOptions
  /** The channel of the group's messages to the peer. */
  readonly channel: number
  /** The address of the peer; `undefined` if it is not in the group's configuration and connected itself. */
  address: Host.HostPort | undefined
  attributes: Attributes = {}
  isClosed = false
  /** Connections of the peer that are in use for this group, or in their handshake. */
  dialledByPeer = 0
  /** The peer is connected, but has not accepted this group. */
  isMissing = false
  private missingSinceMillis: number | undefined
  /** Why the two nodes refuse each other in this group. */
  refusal: string | undefined

  constructor(peer: NodeId, options: GroupLinkOptions, channel: number) {
    this.peer = peer
    this.options = options
    this.channel = channel
  }

  receive(message: RaftMessage): void {
    if (!this.isClosed) this.options.handler.onMessage(this.peer, message)
  }

  introduction(expectsAnswer: boolean): Introduce {
    return { groupId: this.options.groupId, expectsAnswer, ...this.options.introduce() }
  }

  found(): void {
    this.isMissing = false
    this.missingSinceMillis = undefined
    this.refusal = undefined
    if (!this.isClosed) this.options.handler.onPeerFound?.(this.peer)
  }

  lost(): void {
    if (!this.isClosed) this.options.handler.onPeerLost(this.peer)
  }

  /** What to log about a missing group; nothing while it may be starting. */
  warningAt(nowMillis: number, patienceMillis: number, peerName: string): string | undefined {
    const { groupId } = this.options
    if (this.refusal !== undefined) return `No messages of group ${groupId} with ${peerName}: ${this.refusal}`
    this.missingSinceMillis ??= nowMillis
    return nowMillis - this.missingSinceMillis >= patienceMillis
      ? `Group ${groupId} is not open on ${peerName}`
      : undefined
  }
}

/** The groups that both nodes have accepted on one connection, by the channel of the peer's messages. */
export class ConnectionGroups {
  private readonly groups = new Map<number, GroupLink>()

  get size(): number {
    return this.groups.size
  }

  get all(): ReadonlyArray<GroupLink> {
    return Array.from(this.groups.values())
  }

  at(channel: number): GroupLink | undefined {
    return this.groups.get(channel)
  }

  has(group: GroupLink): boolean {
    return this.all.includes(group)
  }

  set(channel: number, group: GroupLink): void {
    this.remove(group)
    this.groups.set(channel, group)
  }

  /** Returns whether the group was there. */
  remove(group: GroupLink): boolean {
    for (const [channel, other] of this.groups) if (other === group) return this.groups.delete(channel)
    return false
  }
}
