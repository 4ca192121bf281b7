/**
 * The interface to the other nodes.
 *
 * Raft tolerates lost, delayed, duplicated and reordered messages, but not forged ones. So `send` never waits and
 * never fails: a message that cannot be queued is dropped. The transport also checks that both ends of a connection
 * belong to the same cluster and group, and reports new and broken connections, so that a follower can start an
 * election before its timeout.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type { PeerAddress } from "../model/Membership.ts"
import { type ClusterName, type GroupId, NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"

/**
 * The transport cannot listen at the address, for example because it is in use.
 *
 * @category errors
 * @since 0.1.0
 */
export class ListenFailed extends Schema.TaggedError<ListenFailed>()("ListenFailed", {
  connectionsFrom: Schema.Literals(["peers", "clients", "HTTP clients", "etcd clients"]).pipe(
    Schema.withConstructorDefault(Effect.succeed("peers"))
  ),
  address: Schema.String,
  /** The system's error code, such as "EADDRINUSE". */
  code: Schema.optional(Schema.String),
  detail: Schema.String
}) {
  override get message() {
    return `Cannot listen for ${this.connectionsFrom} at ${this.address}: ${this.detail}`
  }
}

/**
 * The transport cannot parse an address.
 *
 * @category errors
 * @since 0.1.0
 */
export class InvalidAddress extends Schema.TaggedError<InvalidAddress>()("InvalidAddress", {
  nodeId: NodeId,
  address: Schema.String,
  detail: Schema.String
}) {
  override get message() {
    return `Invalid address "${this.address}" of node ${this.nodeId}: ${this.detail}`
  }
}

/**
 * A transport cannot listen, or an address is invalid; `reason` says which.
 *
 * @category errors
 * @since 0.1.0
 */
export class TransportError extends Schema.TaggedError<TransportError>()("TransportError", {
  reason: Schema.Union([ListenFailed, InvalidAddress])
}) {
  override get message() {
    return this.reason.message
  }
}

/**
 * The functions of a node that its transport calls. All are synchronous and fast, and never throw.
 *
 * @category models
 * @since 0.1.0
 */
export interface TransportHandler {
  /**
   * A message arrived. The blocks in it may be views of a buffer, which is never modified afterwards. A transport in
   * memory may call this within `send`, also for the reply to the message that is being sent.
   */
  readonly onMessage: (from: NodeId, message: RaftMessage) => void
  /** The connection to this peer broke: it may be down. May be called several times, or never. */
  readonly onPeerLost: (peer: NodeId) => void
  /** A connection to this peer was established. May be called several times, or never. */
  readonly onPeerFound?: (peer: NodeId) => void
  /** The introduction that this node sends to `peer` at the beginning of each connection. Default: none. */
  readonly introduce?: (peer: NodeId) => string
  /**
   * A peer has sent its introduction, at the beginning of a connection or later. If this returns a refusal, the
   * connection is closed, and both nodes may log the reason. `isAlsoConnected`: another connection with a node of this
   * id is open. Before the transport refuses the new one, it checks that the other end of that connection still answers.
   */
  readonly onIntroduced?: (
    peer: NodeId,
    introduction: string,
    isAlsoConnected?: boolean
  ) => HandshakeRefusal | undefined
  /** A peer, or this node after the peer's answer, has refused the connection for this reason. `isSecondProcess` is that of the peer's refusal. */
  readonly onRefused?: (peer: NodeId, detail: string, isSecondProcess?: boolean) => void
}

/**
 * Why two nodes do not connect.
 *
 * @category models
 * @since 0.1.0
 */
export interface HandshakeRefusal {
  readonly detail: string
  /** Not an error: a later attempt may succeed. */
  readonly isTemporary: boolean
  /** Another process with the id of the refused node is connected. If the transport tells that node, it stops. */
  readonly isSecondProcess?: boolean
}

/**
 * The identity of a node, its peers, and its handler.
 *
 * @category models
 * @since 0.1.0
 */
export interface EndpointOptions {
  readonly clusterName: ClusterName
  readonly groupId: GroupId
  readonly nodeId: NodeId
  /** The members by id. The address of this node may be included, and is ignored. */
  readonly peers: ReadonlyMap<NodeId, PeerAddress>
  /** Information about this node for its peers, such as the URL of its HTTP API. */
  readonly attributes?: Readonly<Record<string, string>>
  readonly handler: TransportHandler
}

/**
 * A node's access to the network.
 *
 * @category models
 * @since 0.1.0
 */
export interface Endpoint {
  /**
   * Queues a message and returns immediately; `false` if the message was dropped, because the peer is unknown or the
   * queue is full. A connected node that is not in `peers` but has this node as a peer can also be answered.
   */
  readonly send: (to: NodeId, message: RaftMessage) => boolean
  /** Replaces the set of peers: connects to new ones, and disconnects from removed ones. */
  readonly setPeers: (peers: ReadonlyMap<NodeId, PeerAddress>) => Effect.Effect<void, TransportError>
  /** Why an address has an invalid format, or `undefined`. Does not resolve host names. */
  readonly validateAddress: (address: PeerAddress) => string | undefined
  /** The attributes that a peer sent when it last connected; empty before that. */
  readonly attributesOf: (peer: NodeId) => Readonly<Record<string, string>>
  /** Sends this node's current introduction to all connected peers. */
  readonly reintroduce: Effect.Effect<void>
}

/**
 * The service that a transport adapter provides. It opens the endpoint of one node of one group.
 *
 * @category services
 * @since 0.1.0
 */
export class RaftTransport extends Context.Service<
  RaftTransport,
  {
    /**
     * Connects a node to the network until the Scope closes. After that `send` drops all messages, and the handler is
     * not called any more.
     */
    readonly open: (options: EndpointOptions) => Effect.Effect<Endpoint, TransportError, Scope.Scope>
  }
>()("@effect-raft/core/RaftTransport") {}
