/**
 * The nodes and messages with which `RaftTransportContract` tests a transport. Such a node runs no Raft. It
 * opens an endpoint, records what the transport reports to its handler, and lets a case wait for that.
 *
 * A transport may drop messages until it has connected. So a case first calls {@link connect}, which sends
 * _probes_ until they get through. A node keeps probes out of its inbox, so that they don't mix with the
 * messages that the case checks. The transport delivers a node's introduction (its description of itself)
 * before any message.
 *
 * Nothing here has a timeout. If an awaited event never happens, the test runner's timeout ends the case.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import type {
  Endpoint,
  EndpointOptions,
  RaftTransport,
  TransportError
} from "@effect-raft/core/RaftTransport"
import * as LogEntry from "@effect-raft/core/LogEntry"
import { defaultGroup, LogIndex, type RaftMessage } from "@effect-raft/core/unstable"
import type { PeerAddress } from "@effect-raft/core/Membership"
import { ClusterName, NodeId } from "@effect-raft/core/Identity"
import { Term } from "@effect-raft/core/LogEntry"
import { fingerprint } from "./RaftMessageArbitrary.ts"
import { ContractViolation } from "../../Contract.ts"

/**
 * The transport for one node, and the address at which its peers reach it. Only one node is open on a site at
 * a time.
 *
 * @since 0.1.0
 * @category models
 */
export interface Site {
  readonly transport: RaftTransport["Service"]
  readonly address: PeerAddress
}

/** Each run of this effect creates another site on the same network. */
export type Sites = Effect.Effect<Site, TransportError, Scope.Scope>

// The ids of the nodes.
export const a = NodeId.make("a")
export const b = NodeId.make("b")
export const c = NodeId.make("c")
export const d = NodeId.make("d")

/** An open endpoint, with a record of what has arrived at it. */
export interface Node extends Endpoint {
  readonly id: NodeId
  /**
   * Takes the next message from the inbox, waiting for one if necessary. Fails if its sender is not `from`.
   */
  readonly receive: (from: NodeId) => Effect.Effect<RaftMessage.RaftMessage, ContractViolation>
  /** The number of messages in the inbox, which have arrived but have not been taken with `receive`. */
  readonly waiting: () => number
  /** Whether any message has arrived from `from`, including probes. */
  readonly hasReceivedFrom: (from: NodeId) => boolean
  /**
   * Waits for a call of `onPeerFound` for this peer, which may already have happened. It uses up that call,
   * and the earlier ones for other peers.
   */
  readonly finds: (peer: NodeId) => Effect.Effect<void>
  /** Like `finds`, for `onPeerLost`. */
  readonly loses: (peer: NodeId) => Effect.Effect<void>
  /** The last introduction that has arrived from `from`. */
  readonly introductionOf: (from: NodeId) => string | undefined
  /**
   * Increases the number in this node's introduction, and asks the transport to send the new one to its
   * peers.
   */
  readonly changeIntroduction: Effect.Effect<void>
  /** Closes the endpoint before the case's Scope does. */
  readonly close: Effect.Effect<void>
}

/** The message that {@link connect} repeats until one arrives. */
export const probe: RaftMessage.RaftMessage = { _tag: "ReadIndex", term: Term.make(0), requestId: 0 }

/** The capacity of the queues in which a node records events. It is far more than any case needs. */
const queueCapacity = 65_536

/**
 * Opens the node `id` on a site. `peers` are the sites by node id, and may include the node's own. If
 * `refuses` is given, the node refuses the introductions of that peer. The other options override those of
 * the endpoint.
 */
export const open = Effect.fnUntraced(function* (
  site: Site,
  id: NodeId,
  peers: Readonly<Record<string, Site>>,
  { refuses, ...options }: Partial<EndpointOptions> & { readonly refuses?: NodeId } = {}
) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const inbox = yield* Queue.dropping<{ readonly from: NodeId; readonly message: RaftMessage.RaftMessage }>(
    queueCapacity
  )
  const foundPeers = yield* Queue.dropping<NodeId>(queueCapacity)
  const lostPeers = yield* Queue.dropping<NodeId>(queueCapacity)
  const senders = new Set<NodeId>()
  const introductions = new Map<NodeId, string>()
  let introductionNumber = 0
  const endpoint = yield* site.transport
    .open({
      clusterName: ClusterName.make("contract"),
      groupId: defaultGroup,
      nodeId: id,
      peers: addresses(peers),
      handler: {
        onMessage: (from, message) => {
          senders.add(from)
          if (!isProbe(message)) Queue.offerUnsafe(inbox, { from, message })
        },
        introduce: (peer) => `${id} to ${peer}, number ${introductionNumber}`,
        onIntroduced: (peer, introduction) => {
          introductions.set(peer, introduction)
          return peer === refuses ? { detail: "the contract refuses it", isTemporary: true } : undefined
        },
        onPeerFound: (peer) => Queue.offerUnsafe(foundPeers, peer),
        onPeerLost: (peer) => Queue.offerUnsafe(lostPeers, peer)
      },
      ...options
    })
    .pipe(Scope.provide(scope))
  const node: Node = {
    ...endpoint,
    id,
    receive: (from) =>
      Effect.flatMap(Queue.take(inbox), (arrived) =>
        arrived.from === from
          ? Effect.succeed(arrived.message)
          : violated(`${arrived.from} sent to ${id}, not ${from}`)
      ),
    waiting: () => Queue.sizeUnsafe(inbox),
    hasReceivedFrom: (from) => senders.has(from),
    finds: (peer) => awaitNotification(foundPeers, peer),
    loses: (peer) => awaitNotification(lostPeers, peer),
    introductionOf: (from) => introductions.get(from),
    changeIntroduction: Effect.suspend(() => {
      introductionNumber += 1
      return endpoint.reintroduce
    }),
    close: Scope.close(scope, Exit.void)
  }
  return node
})

const awaitNotification = (notifications: Queue.Dequeue<NodeId>, peer: NodeId): Effect.Effect<void> =>
  Effect.asVoid(Effect.repeat(Queue.take(notifications), { until: (taken) => taken === peer }))

export const isProbe = (message: RaftMessage.RaftMessage): boolean =>
  message._tag === "ReadIndex" && message.term === 0

export const addresses = (peers: Readonly<Record<string, Site>>): ReadonlyMap<NodeId, PeerAddress> =>
  new Map(Object.entries(peers).map(([id, { address }]) => [NodeId.make(id), address]))

/**
 * Opens the nodes `a` and `b` with each other as peers, and waits until they are connected. Returns both
 * nodes, and their sites as `peers`.
 */
export const pair = Effect.fnUntraced(function* (makeSite: Sites) {
  const peers = { a: yield* makeSite, b: yield* makeSite }
  const nodes = { a: yield* open(peers.a, a, peers), b: yield* open(peers.b, b, peers), peers }
  yield* connect(nodes.a, nodes.b)
  return nodes
})

/** Sends probes in both directions until each of the two nodes has received a message from the other. */
export const connect = (one: Node, other: Node): Effect.Effect<void> =>
  Effect.gen(function* () {
    while (!other.hasReceivedFrom(one.id) || !one.hasReceivedFrom(other.id)) {
      one.send(other.id, probe)
      other.send(one.id, probe)
      yield* Effect.yieldNow
    }
  })

/**
 * Sends a message, and retries until the transport accepts it. It may refuse, for example, while its queue is
 * full.
 */
export const send = (from: Node, to: NodeId, message: RaftMessage.RaftMessage): Effect.Effect<void> =>
  Effect.suspend(() =>
    from.send(to, message) ? Effect.void : Effect.andThen(Effect.yieldNow, send(from, to, message))
  )

const violated = (detail: string) => Effect.fail(new ContractViolation({ detail }))

export const expect = (holds: boolean, detail: string): Effect.Effect<void, ContractViolation> =>
  holds ? Effect.void : violated(detail)

/** How much of a message a violation shows. A message can have megabytes. */
const maxShownLength = 500

export const expectSame = (
  received: RaftMessage.RaftMessage,
  sent: RaftMessage.RaftMessage
): Effect.Effect<void, ContractViolation> => {
  const receivedText = fingerprint(received)
  const sentText = fingerprint(sent)
  return expect(
    receivedText === sentText,
    `sent ${sentText.slice(0, maxShownLength)}, received ${receivedText.slice(0, maxShownLength)}`
  )
}

// --- messages -----------------------------------------------------------------------------------------

/** A small message that a case can tell from others by its `round`. The other fields are arbitrary. */
export const numbered = (round: number): RaftMessage.RaftMessage => ({
  _tag: "AppendEntriesAccepted",
  term: Term.make(1),
  wallMillis: 0,
  matchIndex: LogIndex.LogIndex.make(1),
  appliedIndex: LogIndex.zero,
  isFull: false,
  round
})

/**
 * An `AppendEntries` with one entry. Its payload depends on `round`, so that a case notices if a transport
 * overwrites the bytes of one message with those of another.
 */
export const append = (round: number, payloadBytes: number): RaftMessage.AppendEntries => {
  const payload = new Uint8Array(payloadBytes).map((_, offset) => (offset * 7 + round * 31) & 0xff)
  const options = {
    firstIndex: LogIndex.LogIndex.make(round + 1),
    term: Term.make(1),
    timestampMillis: round
  }
  const blocks = [LogEntry.encodeBlock([{ kind: "Command", payload }], options)]
  const prevLogIndex = LogIndex.LogIndex.make(round)
  return {
    _tag: "AppendEntries",
    term: Term.make(1),
    clockSkewSeconds: 0,
    prevLogIndex,
    prevLogTerm: Term.make(1),
    blocks,
    leaderCommit: LogIndex.zero,
    round
  }
}
