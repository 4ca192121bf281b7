/**
 * The connections between this node and one peer, and the messages that wait for them. They carry all groups in which
 * both nodes are members.
 *
 * One connection serves both directions. A node dials a peer while there is no connection between them, no matter which
 * side opened the last one. If both dial at the same time there are two connections. Each side keeps sending on the one
 * that it had first, so that its messages stay in order, and uses the other if that one breaks. Messages that
 * were queued for a broken connection are lost, like those on the wire.
 *
 * Replies travel on the connection of the request, also to a node that is not in this node's configuration: a node that
 * was partitioned away must be able to learn of new members from those members (thesis, section 4.1).
 *
 * The handshake of a connection introduces one group, and the others follow on the open connection. A group that the
 * peer does not run, or refuses, is introduced again from time to time. A connection without any group is closed.
 *
 * While the peer cannot be reached, messages wait for one attempt to connect and are dropped when it fails. They would
 * be outdated before the next attempt succeeds. Forwarded commands do not wait: their sender tries again.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import type { HandshakeRefusal } from "@effect-raft/core/RaftTransport"
import type { GroupId, NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Host from "effect/net/Host"
import { printable } from "../frames/FrameReader.ts"
import * as MessageFrame from "../frames/MessageFrame.ts"
import * as Connection from "../net/Connection.ts"
import type { ConnectionLost } from "../tls/PeerError.ts"
import { ConnectionGroups, GroupLink, type GroupLinkOptions } from "./GroupLink.ts"
import type { Close, Introduce } from "./HandshakeFrames.ts"
import * as LinkConnection from "./LinkConnection.ts"
import { type DialledLink, type DiallerOptions, type FirstGroup, PeerDialler } from "./PeerDialler.ts"
import type { CompletedHandshake } from "./PeerHandshake.ts"
import { maxFrameBytes } from "./TcpSettings.ts"

export interface PeerLinkOptions extends DiallerOptions {
  readonly peer: NodeId
  /** Called when the last group has left. */
  readonly onEmpty: () => void
  /** Joins a group of this node that the peer has introduced; `undefined` if it is not open. */
  readonly joinGroup: (groupId: GroupId) => GroupLink | undefined
}

/** One of the connections of a link: at most one opened by this node and one opened by the peer. */
interface OpenConnection
  extends LinkConnection.LinkConnection, Pick<Connection.Connection, "close" | "isCongested"> {
  readonly dialled: boolean
  readonly groups: ConnectionGroups
  /** This node has closed the last of them. */
  isAbandoned: boolean
  /** Open when the connection has ended. */
  readonly ended: Latch.Latch
  /**
   * Introductions that were refused because this node id is connected elsewhere too. That may be a second process or a dead
   * connection: `checkDoubtful` finds out.
   */
  readonly doubtful: Map<GroupId, IntroducedGroup>
}

interface IntroducedGroup {
  readonly channel: number
  readonly introduce: Introduce
}

export class PeerLink implements DialledLink {
  readonly peer: NodeId
  readonly dialler: PeerDialler
  private readonly options: PeerLinkOptions
  private readonly groups = new Map<GroupId, GroupLink>()
  /** The messages that wait while there is no connection, and their size. */
  private waiting: Array<LinkConnection.OutgoingMessage> = []
  private waitingBytes = 0
  private connections: ReadonlyArray<OpenConnection> = []
  /** Open while there is no connection. */
  readonly noConnection = Latch.makeUnsafe(true)

  constructor(options: PeerLinkOptions) {
    this.options = options
    this.peer = options.peer
    this.dialler = new PeerDialler(this, options)
  }

  get isConnected(): boolean {
    return this.connections.length > 0
  }

  get isEmpty(): boolean {
    return this.groups.size === 0
  }

  // --- groups -----------------------------------------------------------------------------------------

  join(options: GroupLinkOptions): GroupLink {
    const taken = new Set(Array.from(this.groups.values(), ({ channel }) => channel))
    let channel = 0
    while (taken.has(channel)) channel += 1
    const group = new GroupLink(this.peer, options, channel)
    this.groups.set(options.groupId, group)
    return group
  }

  /** The peer is a member of the group and has this address. */
  configure(group: GroupLink, address: Host.HostPort): void {
    group.address = address
    this.dialler.next = group
    for (const connection of this.connections) {
      if (!connection.groups.has(group)) connection.introduce(group.channel, group.introduction(true))
    }
  }

  /** After it nothing of the group is sent, delivered or reported. */
  leave(group: GroupLink): void {
    group.isClosed = true
    this.remove(group)
    for (const connection of this.connections) {
      connection.isAbandoned = connection.groups.all.every((other) => other === group)
      this.end(connection, group, "", "this node has closed it")
    }
  }

  /** Sends the group's changed introduction to the peer. */
  reintroduce(group: GroupLink): void {
    for (const connection of this.connections) {
      if (connection.groups.has(group)) connection.introduce(group.channel, group.introduction(false))
    }
  }

  send(group: GroupLink, message: RaftMessage): boolean {
    const outgoing = { group, message, byteLength: MessageFrame.encodedBytes(message) }
    if (group.isClosed || group.isMissing || outgoing.byteLength > maxFrameBytes) return false
    if (this.connections[0] !== undefined) return this.connections[0].send(outgoing)
    // If it were dropped later, its sender would not know whether it had an effect.
    if (message._tag === "ForwardProposal") return false
    const queued = { length: this.waiting.length, bytes: this.waitingBytes }
    if (!LinkConnection.hasRoom(queued, outgoing, this.options.tcp)) return false
    this.waiting.push(outgoing)
    this.waitingBytes += outgoing.byteLength
    return true
  }

  private onIntroduced(connection: OpenConnection, channel: number, introduce: Introduce): void {
    const { attributes, expectsAnswer, groupId, introduction } = introduce
    const group = this.groups.get(groupId) ?? this.options.joinGroup(groupId)
    if (group === undefined) return
    const isAlsoConnected = this.connections.some((other) => other !== connection && other.groups.has(group))
    const refusal = group.options.handler.onIntroduced?.(this.peer, introduction, isAlsoConnected)
    // The other connection may have ended without a sign, or its group may just have been closed.
    if (refusal !== undefined && isAlsoConnected)
      return void connection.doubtful.set(groupId, { channel, introduce })
    if (refusal !== undefined) return this.refuse(connection, group, refusal)
    group.attributes = attributes
    if (expectsAnswer) connection.introduce(group.channel, group.introduction(false))
    this.accept(connection, channel, group)
  }

  /** Decides about the doubtful introductions. */
  private checkDoubtful(connection: OpenConnection): Effect.Effect<void> {
    const doubtful = Array.from(connection.doubtful.values())
    connection.doubtful.clear()
    return Effect.forEach(
      doubtful,
      ({ channel, introduce }) => {
        const group = this.groups.get(introduce.groupId)
        if (group === undefined) return Effect.void
        return this.refusalOf(group, introduce.introduction, connection).pipe(
          Effect.map((refusal) =>
            refusal === undefined
              ? this.onIntroduced(connection, channel, introduce)
              : this.refuse(connection, group, refusal)
          ),
          Connection.reportDefects,
          Effect.forkChild
        )
      },
      { discard: true }
    )
  }

  private accept(connection: OpenConnection, channel: number, group: GroupLink): void {
    const wasFound = this.isFound(group)
    connection.groups.set(channel, group)
    if (!wasFound) group.found()
  }

  private refuse(
    connection: OpenConnection,
    group: GroupLink,
    { detail, isTemporary }: HandshakeRefusal
  ): void {
    if (!isTemporary) group.refusal = detail
    this.end(connection, group, isTemporary ? "" : detail, detail)
    this.forgetIfIdle(group)
  }

  private onClosed(connection: OpenConnection, close: Close): void {
    const { groupId } = close
    const refusal = printable(close.refusal)
    const group = this.groups.get(groupId)
    if (group === undefined) return
    if (refusal !== "") {
      group.refusal = refusal
      group.options.handler.onRefused?.(this.peer, refusal)
    }
    this.drop(connection, group, refusal || `the peer has closed group ${groupId}`)
    this.forgetIfIdle(group)
  }

  /** Ends a group on a connection, and tells the peer, unless the connection ends with it. */
  private end(connection: OpenConnection, group: GroupLink, refusal: string, detail: string): void {
    const isLast = connection.groups.size === 1 && connection.groups.has(group)
    if (!isLast) connection.closeGroup({ groupId: group.options.groupId, refusal })
    this.drop(connection, group, detail)
  }

  private drop(connection: OpenConnection, group: GroupLink, detail: string): void {
    if (!connection.groups.remove(group)) return
    this.reportLoss(group)
    if (connection.groups.size === 0) connection.close(detail)
  }

  private reportLoss(group: GroupLink): void {
    group.lost()
    if (this.isFound(group)) group.found()
  }

  private isFound(group: GroupLink): boolean {
    return this.connections.some((connection) => connection.groups.has(group))
  }

  /** A group in which the peer is not a member lasts as long as its connection. */
  forgetIfIdle(group: GroupLink): void {
    if (group.address !== undefined || group.dialledByPeer > 0 || this.isFound(group)) return
    this.remove(group)
    group.options.onIdle()
  }

  private remove({ options }: GroupLink): void {
    if (this.groups.delete(options.groupId) && this.isEmpty) this.options.onEmpty()
  }

  /** Introduces the groups that the peer has not accepted, and logs why they are missing. */
  private checkGroups(connection: OpenConnection): Effect.Effect<void> {
    const missing = Array.from(this.groups.values()).filter(
      (group) => group.address !== undefined && !connection.groups.has(group)
    )
    if (missing.length === 0 || connection.isCongested()) return Effect.void
    for (const group of missing) {
      group.isMissing = !this.isFound(group)
      connection.introduce(group.channel, group.introduction(true))
    }
    return Effect.flatMap(Monotonic.currentMillis, (nowMillis) =>
      Effect.forEach(
        missing.filter(({ isMissing }) => isMissing),
        (group) => {
          const warning = group.warningAt(nowMillis, this.options.tcp.silenceMillis, this.name)
          return warning === undefined ? Effect.void : this.options.warn(warning)
        },
        { discard: true }
      )
    )
  }

  /** Drops the messages that wait for a connection. */
  dropWaiting(): void {
    this.waiting = []
    this.waitingBytes = 0
  }

  // --- connections ------------------------------------------------------------------------------------

  /**
   * Asks the group's handler whether to accept a connection with this introduction. If it refuses because another process
   * is connected, that process may have ended without a sign, and its connections break only now.
   */
  refusalOf(
    group: GroupLink,
    introduction: string,
    connection?: OpenConnection
  ): Effect.Effect<HandshakeRefusal | undefined> {
    return Effect.suspend(() => {
      const others = this.connections.filter((other) => other !== connection && other.groups.has(group))
      const refusal = group.options.handler.onIntroduced?.(this.peer, introduction, others.length > 0)
      if (refusal === undefined || others.length === 0) return Effect.succeed(refusal)
      const answer = Effect.raceAllFirst(others.map((other) => Effect.as(other.ping, other)))
      const end = Effect.forEach(others, ({ ended }) => ended.await, { discard: true })
      return Effect.flatMap(Effect.raceFirst(answer, Effect.as(end, undefined)), (answering) =>
        // The process that answers may have closed the group before.
        answering?.groups.has(group) === true
          ? Effect.succeed(refusal)
          : this.refusalOf(group, introduction, connection)
      )
    })
  }

  /** Exchanges messages until the connection breaks. */
  carry(
    introduced: CompletedHandshake,
    dialled: boolean,
    first: FirstGroup
  ): Effect.Effect<never, ConnectionLost> {
    const { close, isCongested } = introduced.connection
    return Effect.flatMap(LinkConnection.make(introduced.connection, this.options.tcp), (established) => {
      const connection: OpenConnection = {
        ...established,
        close,
        isCongested,
        dialled,
        groups: new ConnectionGroups(),
        isAbandoned: false,
        ended: Latch.makeUnsafe(false),
        doubtful: new Map()
      }
      return Effect.sync(() => this.attach(connection, introduced.channel, first)).pipe(
        Effect.andThen(connection.run(this.handlerOf(connection))),
        Effect.ensuring(Effect.sync(() => this.detach(connection))),
        Effect.tapError((lost) => this.lost(connection, lost))
      )
    })
  }

  private handlerOf(connection: OpenConnection): LinkConnection.LinkHandler {
    return {
      onMessage: (channel, message) => connection.groups.at(channel)?.receive(message),
      onIntroduced: (channel, introduce) => this.onIntroduced(connection, channel, introduce),
      onClosed: (close) => this.onClosed(connection, close),
      onCheck: Effect.suspend(() =>
        Effect.andThen(this.checkDoubtful(connection), this.checkGroups(connection))
      )
    }
  }

  private attach(connection: OpenConnection, channel: number, { group, sentIntroduction }: FirstGroup): void {
    // A peer dials only while it has no connection, so the connection that it opened before is closed at its end.
    const replaced = this.connections.filter(({ dialled }) => dialled === connection.dialled)
    this.connections = [...this.connections.filter((other) => !replaced.includes(other)), connection]
    for (const other of replaced) other.close("the peer opened a new connection")
    this.noConnection.closeUnsafe()
    this.dialler.onConnected()
    // The introduction may have changed during the handshake, when `reintroduce` had no connection to send it on.
    const now = group.introduction(false)
    if (now.introduction !== sentIntroduction) connection.introduce(group.channel, now)
    for (const other of this.groups.values()) {
      if (other !== group) connection.introduce(other.channel, other.introduction(true))
    }
    for (const outgoing of this.waiting) connection.send(outgoing)
    this.dropWaiting()
    this.accept(connection, channel, group)
    if (group.isClosed) this.drop(connection, group, "its group was closed during the handshake")
  }

  private detach(connection: OpenConnection): void {
    connection.ended.openUnsafe()
    this.connections = this.connections.filter((other) => other !== connection)
    for (const group of Array.from(this.groups.values())) this.forgetIfIdle(group)
    if (this.connections.length > 0) return
    for (const group of this.groups.values()) group.isMissing = false
    this.dialler.onDisconnected()
    this.noConnection.openUnsafe()
  }

  private lost(connection: OpenConnection, lost: ConnectionLost): Effect.Effect<void> {
    for (const group of connection.groups.all) this.reportLoss(group)
    return connection.isAbandoned
      ? Effect.void
      : Effect.logInfo(`Lost the connection with ${this.name}: ${lost.message}`)
  }

  /** The groups in which the peer is a member. */
  get members(): ReadonlyArray<GroupLink> {
    return Array.from(this.groups.values()).filter(({ address }) => address !== undefined)
  }

  get name(): string {
    const address = this.dialler.target ?? this.members[0]?.address
    return address === undefined ? this.peer : `${this.peer} at ${Host.formatHostPort(address)}`
  }
}
