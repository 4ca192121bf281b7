/**
 * The nodes of the transport contract. Each opens an endpoint, records the calls of its handler, and lets a
 * case wait for them.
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
 * A slot for one open node, and the address at which its peers reach it.
 *
 * @since 0.1.0
 * @category models
 */
export interface Site {
  readonly transport: RaftTransport["Service"]
  readonly address: PeerAddress
}

/** Makes the sites of one network. */
export type Sites = Effect.Effect<Site, TransportError, Scope.Scope>

export const a = NodeId.make("a")
export const b = NodeId.make("b")
export const c = NodeId.make("c")

export interface Node extends Endpoint {
  readonly id: NodeId
  /** Waits for the next message except probes, and fails if it is not from `from`. */
  readonly receive: (from: NodeId) => Effect.Effect<RaftMessage.RaftMessage, ContractViolation>
  /** Number of messages that have arrived and were not received, without probes. */
  readonly waiting: () => number
  /** Whether any message has arrived from `from`, including probes. */
  readonly hasReceivedFrom: (from: NodeId) => boolean
  /** Waits until the peer is reported found. */
  readonly finds: (peer: NodeId) => Effect.Effect<void>
  /** Waits until the peer is reported lost. */
  readonly loses: (peer: NodeId) => Effect.Effect<void>
  /** The last introduction that has arrived from `from`. */
  readonly introductionOf: (from: NodeId) => string | undefined
  /** Makes another introduction, and asks the transport to send it. */
  readonly changeIntroduction: Effect.Effect<void>
  readonly close: Effect.Effect<void>
}

/** The message that {@link connect} repeats until one arrives. */
export const probe: RaftMessage.RaftMessage = { _tag: "ReadIndex", term: Term.make(0), requestId: 0 }

const maxInbox = 65_536

export const open = Effect.fnUntraced(function* (
  site: Site,
  id: NodeId,
  peers: Readonly<Record<string, Site>>,
  { refuses, ...options }: Partial<EndpointOptions> & { readonly refuses?: NodeId } = {}
) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const inbox = yield* Queue.dropping<{ readonly from: NodeId; readonly message: RaftMessage.RaftMessage }>(
    maxInbox
  )
  const finds = yield* Queue.dropping<NodeId>(maxInbox)
  const losses = yield* Queue.dropping<NodeId>(maxInbox)
  const senders = new Set<NodeId>()
  const introductions = new Map<NodeId, string>()
  let changes = 0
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
        introduce: (peer) => `${id} to ${peer}, number ${changes}`,
        onIntroduced: (peer, introduction) => {
          introductions.set(peer, introduction)
          return peer === refuses ? { detail: "the contract refuses it", isTemporary: true } : undefined
        },
        onPeerFound: (peer) => Queue.offerUnsafe(finds, peer),
        onPeerLost: (peer) => Queue.offerUnsafe(losses, peer)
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
    finds: (peer) => untilTaken(finds, peer),
    loses: (peer) => untilTaken(losses, peer),
    introductionOf: (from) => introductions.get(from),
    changeIntroduction: Effect.suspend(() => {
      changes += 1
      return endpoint.reintroduce
    }),
    close: Scope.close(scope, Exit.void)
  }
  return node
})

const untilTaken = (notifications: Queue.Dequeue<NodeId>, peer: NodeId): Effect.Effect<void> =>
  Effect.asVoid(Effect.repeat(Queue.take(notifications), { until: (taken) => taken === peer }))

export const isProbe = (message: RaftMessage.RaftMessage): boolean =>
  message._tag === "ReadIndex" && message.term === 0

export const addresses = (peers: Readonly<Record<string, Site>>): ReadonlyMap<NodeId, PeerAddress> =>
  new Map(Object.entries(peers).map(([id, { address }]) => [NodeId.make(id), address]))

/** Two connected nodes that have each other as peers. */
export const pair = Effect.fnUntraced(function* (site: Sites) {
  const peers = { a: yield* site, b: yield* site }
  const nodes = { a: yield* open(peers.a, a, peers), b: yield* open(peers.b, b, peers), peers }
  yield* connect(nodes.a, nodes.b)
  return nodes
})

/** Waits until messages arrive in both directions. */
export const connect = (one: Node, other: Node): Effect.Effect<void> =>
  Effect.gen(function* () {
    while (!other.hasReceivedFrom(one.id) || !one.hasReceivedFrom(other.id)) {
      one.send(other.id, probe)
      other.send(one.id, probe)
      yield* Effect.yieldNow
    }
  })

/** Sends a message, and retries while the send queue is full. */
export const send = (from: Node, to: NodeId, message: RaftMessage.RaftMessage): Effect.Effect<void> =>
  Effect.suspend(() =>
    from.send(to, message) ? Effect.void : Effect.andThen(Effect.yieldNow, send(from, to, message))
  )

const violated = (detail: string) => Effect.fail(new ContractViolation({ detail }))

export const expect = (holds: boolean, detail: string): Effect.Effect<void, ContractViolation> =>
  holds ? Effect.void : violated(detail)

export const expectSame = (
  received: RaftMessage.RaftMessage,
  sent: RaftMessage.RaftMessage
): Effect.Effect<void, ContractViolation> => {
  const [one, other] = [fingerprint(received), fingerprint(sent)]
  return expect(one === other, `sent ${other.slice(0, 500)}, received ${one.slice(0, 500)}`)
}

// --- messages -----------------------------------------------------------------------------------------

export const numbered = (round: number): RaftMessage.RaftMessage => ({
  _tag: "AppendEntriesAccepted",
  term: Term.make(1),
  wallMillis: 0,
  matchIndex: LogIndex.LogIndex.make(1),
  appliedIndex: LogIndex.zero,
  isFull: false,
  round
})

/** An append with a payload derived from `round`. */
export const append = (round: number, payloadBytes: number): RaftMessage.AppendEntries => {
  const payload = new Uint8Array(payloadBytes).map((_, at) => (at * 7 + round * 31) & 0xff)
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
