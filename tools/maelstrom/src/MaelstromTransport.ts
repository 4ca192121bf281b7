/**
 * The transport between nodes over Maelstrom's network, with messages as JSON.
 *
 * The network has no connections. So no peer is ever reported as lost, and nodes repeat their introduction until each peer has
 * confirmed it.
 */
import {
  type Endpoint,
  type EndpointOptions,
  ListenFailed,
  RaftTransport,
  TransportError
} from "@effect-raft/core/RaftTransport"
import * as LogEntry from "@effect-raft/core/internal/model/LogEntry"
import * as LogIndex from "@effect-raft/core/internal/model/LogIndex"
import type { NodeId } from "@effect-raft/core/internal/model/NodeId"
import { RaftMessage } from "@effect-raft/core/RaftMessage"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Message from "./Message.ts"

export interface MaelstromTransport {
  /** For the only node of this process. */
  readonly transport: RaftTransport["Service"]
  /** Takes a body of the type {@link Message.peerType}. Returns an error message if it is invalid. */
  readonly receive: (from: string, body: Message.Body) => string | undefined
}

/** The interval between introductions. */
const introduceMillis = 100

const codec = Schema.toCodecJson(RaftMessage)
const encode = Schema.encodeSync(codec)
const decode = Schema.decodeUnknownResult(codec)

/** A transport that uses `send`, which returns whether it has accepted the message. */
export const make = (send: (message: Message.Envelope) => boolean): MaelstromTransport => {
  let station: EndpointOptions | undefined
  /**
   * The number of the last introduction sent. The network may deliver an introduction after a later one, also after one of the
   * restarted node; so the first number is the time in milliseconds.
   */
  let sent = 0
  /** Introductions before this one are outdated. */
  let current = 0
  /** Peers that have confirmed a current introduction. */
  const confirmed = new Set<NodeId>()
  /** The number of the latest introduction received from each peer. */
  const received = new Map<NodeId, number>()

  const introduceTo = (peer: NodeId, confirms?: number): void => {
    if (station === undefined) return
    const introduction = station.handler.introduce?.(peer) ?? ""
    sent += 1
    send({
      src: station.nodeId,
      dest: peer,
      body: { type: Message.peerType, introduction, number: sent, confirms }
    })
  }

  const othersOf = ({ nodeId, peers }: EndpointOptions): ReadonlyArray<NodeId> =>
    Array.from(peers.keys()).filter((peer) => peer !== nodeId)

  /** Repeated until it is confirmed, because messages can be lost. */
  const introduce = Effect.sync(() => {
    if (station === undefined) return
    for (const peer of othersOf(station)) if (!confirmed.has(peer)) introduceTo(peer)
  })

  const enter = Effect.fnUntraced(function* (options: EndpointOptions) {
    const now = yield* Clock.currentTimeMillis
    if (station !== undefined) return yield* nameTaken(options.nodeId, station.nodeId)
    station = options
    sent = Math.max(sent, now)
    return options
  })

  const leave = Effect.sync(() => {
    station = undefined
  })

  const endpointOf = (self: EndpointOptions): Endpoint => {
    const isOpen = () => station !== undefined && station.handler === self.handler
    return {
      send: (to, message) =>
        isOpen() &&
        to !== self.nodeId &&
        station?.peers.has(to) === true &&
        send({ src: self.nodeId, dest: to, body: { type: Message.peerType, message: encode(message) } }),
      setPeers: (peers) =>
        Effect.sync(() => {
          if (isOpen()) station = { ...self, peers }
        }),
      problemWith: () => undefined,
      attributesOf: () => ({}),
      reintroduce: Effect.suspend(() => {
        current = sent + 1
        confirmed.clear()
        return introduce
      })
    }
  }

  const receive = (peer: string, body: Message.Body): string | undefined => {
    // Before `open` and after the end, messages are ignored.
    if (station === undefined) return undefined
    if (!station.peers.has(peer) || peer === station.nodeId) return `${peer} is not a peer`
    if (typeof body["introduction"] === "string") {
      const number = Number(body["number"])
      if (!(number > (received.get(peer) ?? 0))) return undefined
      received.set(peer, number)
      const refusal = station.handler.onIntroduced?.(peer, body["introduction"])
      if (refusal !== undefined) return refusal.isTemporary ? undefined : refusal.detail
      if (body["confirms"] === undefined) introduceTo(peer, number)
      else if (Number(body["confirms"]) >= current) confirmed.add(peer)
      return undefined
    }
    const decoded = decode(body["message"])
    if (Result.isFailure(decoded)) return decoded.failure.message
    const problem = problemOf(decoded.success)
    if (problem === undefined) station.handler.onMessage(peer, decoded.success)
    return problem
  }

  return {
    transport: RaftTransport.of({
      open: (options) =>
        Effect.acquireRelease(enter(options), () => leave).pipe(
          Effect.tap(() => Effect.forkScoped(Effect.repeat(introduce, Schedule.spaced(introduceMillis)))),
          Effect.map(endpointOf)
        )
    }),
    receive
  }
}

/** The schema does not check that the blocks of an append are consecutive. */
const problemOf = (message: RaftMessage): string | undefined => {
  if (message._tag !== "AppendEntries") return undefined
  let next = LogIndex.plus(message.prevLogIndex, 1)
  for (const block of message.blocks) {
    if (block.firstIndex !== next) return `a block starts at index ${block.firstIndex}, expected ${next}`
    next = LogIndex.plus(LogEntry.lastIndex(block), 1)
  }
  return undefined
}

const nameTaken = (wanted: NodeId, current: NodeId): TransportError =>
  new TransportError({
    reason: new ListenFailed({ address: wanted, detail: `this process already runs node ${current}` })
  })
