/**
 * The simulated connections outside the cluster, in memory and on virtual time: the WebSockets between pages
 * and servers, and the connections from a web process to the nodes. They delay messages, but never reorder
 * them. `Servers.ts` creates them, and `Faults.ts` stalls and closes them.
 */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import type { Rng } from "@effect-raft/testing/internal/Rng"
import * as Timers from "@effect-raft/testing/internal/time/Timers"
import { Clock, Effect } from "effect"

/** One direction of a connection. Like TCP, it keeps the order. */
export interface Link {
  /** Calls `deliver` when the message arrives at the other end. */
  readonly send: (deliver: () => void) => void
  /** Holds back all messages that are sent during the next `millis`, until that time is over. */
  readonly stall: (millis: number) => void
}

/**
 * Returns the function that makes a link. Each link has its own latency, so either of two may be the slower
 * one.
 */
export const makeLinks = Effect.fnUntraced(function* (rng: Rng) {
  const clock = yield* Clock.Clock
  const setTimer = (yield* Timers.Timers)!
  return (): Link => {
    const maxLatencyMillis = rng.oneOf([2, 20, 50, 100])
    const inTransit: Array<() => void> = []
    /**
     * No further message may arrive before this time: the arrival of the previous one, or the end of a stall.
     */
    let earliestArrivalMillis = 0
    return {
      send: (deliver) => {
        const nowMillis = clock.currentTimeMillisUnsafe()
        earliestArrivalMillis = Math.max(earliestArrivalMillis, nowMillis + rng.within([0, maxLatencyMillis]))
        // Each timer delivers the oldest message, so the order holds whichever of two equal timers fires
        // first.
        inTransit.push(deliver)
        setTimer(earliestArrivalMillis - nowMillis, () => inTransit.shift()!())
      },
      stall: (millis) => {
        earliestArrivalMillis = Math.max(earliestArrivalMillis, clock.currentTimeMillisUnsafe() + millis)
      }
    }
  }
})

/** The values of `WebSocket.readyState`. */
const ReadyState = { connecting: 0, open: 1, closed: 3 }
/** The close code of a connection that has failed or was lost (RFC 6455). */
const abnormalClosure = 1006

/** One end of a WebSocket, with as much of the standard interface as pages and servers use. */
export class SocketEnd extends EventTarget {
  readyState = ReadyState.connecting
  /** The other end, which `makeSocketPair` sets. */
  peer!: SocketEnd
  /** Lets the simulation see each frame that this end sends. */
  onSend: (frame: string) => void = () => {}
  /** A silent end sends nothing, not even that it has closed, like a host without power. */
  isSilent = false
  /**
   * If this returns true for a received frame, this end closes right after that frame, before any fiber or
   * promise that waits for the frame has continued.
   */
  closesAfter: (frame: string) => boolean = () => false
  /** The link from this end to its peer. */
  readonly link: Link

  constructor(link: Link) {
    super()
    this.link = link
  }

  /**
   * Called on the server's end. Opens it at once, and the page's end when the response to the upgrade
   * arrives.
   */
  accept(): void {
    this.readyState = ReadyState.open
    this.transmit((peer) => {
      if (peer.readyState !== ReadyState.connecting) return
      peer.readyState = ReadyState.open
      peer.dispatchEvent(new Event("open"))
    })
  }

  send(data: string): void {
    if (this.readyState !== ReadyState.open) return
    this.onSend(data)
    this.transmit((peer) => {
      if (peer.readyState !== ReadyState.open) return
      peer.dispatchEvent(new MessageEvent("message", { data }))
      if (peer.closesAfter(data)) peer.close()
    })
  }

  close(code = abnormalClosure): void {
    if (this.readyState === ReadyState.closed) return
    this.readyState = ReadyState.closed
    this.transmit((peer) => peer.close(code))
    this.dispatchEvent(Object.assign(new Event("close"), { code }))
  }

  /** Calls `deliver` with the other end after the delay of the link, unless this end is silent. */
  private transmit(deliver: (peer: SocketEnd) => unknown): void {
    if (!this.isSilent) this.link.send(() => deliver(this.peer))
  }
}

/** Makes both ends of a WebSocket, which stays unopened until the server's end accepts it. */
export const makeSocketPair = (makeLink: () => Link) => {
  const page = new SocketEnd(makeLink())
  const server = new SocketEnd(makeLink())
  page.peer = server
  server.peer = page
  return { page, server }
}

type Transport = RaftClientTransport["Service"]

/**
 * Wraps the transport of a remote client, so that the messages of each connection travel over two links.
 * These are in `openLinks` for as long as the connection is open, so that a fault can stall them.
 */
export const delayTransport = (
  transport: Transport,
  makeLink: () => Link,
  openLinks: Set<Link>
): Transport => ({
  ...transport,
  connect: Effect.fnUntraced(function* ({ handler, ...options }) {
    const toNode = makeLink()
    const toClient = makeLink()
    /** Drops the message if the connection is closed by the time it arrives. */
    const sendToClient = (deliver: () => void) =>
      toClient.send(() => {
        if (openLinks.has(toClient)) deliver()
      })
    const { handshake, send } = yield* transport.connect({
      ...options,
      handler: {
        // A node may send one change of a page's queries in several parts. Each answer travels by itself, so
        // that those parts can arrive at different times.
        onAnswers: (answers) => answers.forEach((answer) => sendToClient(() => handler.onAnswers([answer]))),
        onLost: (...reason) => sendToClient(() => handler.onLost(...reason))
      }
    })
    openLinks.add(toNode).add(toClient)
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        openLinks.delete(toNode)
        openLinks.delete(toClient)
      })
    )
    return {
      handshake,
      send: (request) => {
        toNode.send(() => send(request))
        return true
      }
    }
  })
})
