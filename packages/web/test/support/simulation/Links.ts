/**
 * The connections outside the cluster, in memory: the WebSockets of pages, and those of a web process to the
 * nodes.
 */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import type { Rng } from "@effect-raft/testing/internal/Rng"
import * as Timers from "@effect-raft/testing/internal/time/Timers"
import { Clock, Effect } from "effect"

/** One direction of a connection. Like TCP, it keeps the order. */
export interface Link {
  readonly send: (deliver: () => void) => void
  /** Holds back all that is sent during this time. */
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
    const maxMillis = rng.oneOf([2, 20, 50, 100])
    const inTransit: Array<() => void> = []
    let freeMillis = 0
    return {
      send: (deliver) => {
        const nowMillis = clock.currentTimeMillisUnsafe()
        freeMillis = Math.max(freeMillis, nowMillis + rng.within([0, maxMillis]))
        inTransit.push(deliver)
        setTimer(freeMillis - nowMillis, () => inTransit.shift()!())
      },
      stall: (millis) => void (freeMillis = Math.max(freeMillis, clock.currentTimeMillisUnsafe() + millis))
    }
  }
})

const [connecting, open, closed] = [0, 1, 3]

/** One end of a WebSocket. */
export class SocketEnd extends EventTarget {
  readyState = connecting
  peer!: SocketEnd
  onSend: (frame: string) => void = () => {}
  /** A silent end sends nothing, not even that it has closed, like a host without power. */
  isSilent = false
  /**
   * Whether this end closes as soon as it has received a frame, before any of its fibers or promises has
   * continued.
   */
  closesAfter: (frame: string) => boolean = () => false
  readonly link: Link

  constructor(link: Link) {
    super()
    this.link = link
  }

  /** Opens this end at once, and the other one when the response to its upgrade arrives. */
  accept(): void {
    this.readyState = open
    this.transmit((peer) => {
      if (peer.readyState !== connecting) return
      peer.readyState = open
      peer.dispatchEvent(new Event("open"))
    })
  }

  send(data: string): void {
    if (this.readyState !== open) return
    this.onSend(data)
    this.transmit((peer) => {
      if (peer.readyState !== open) return
      peer.dispatchEvent(new MessageEvent("message", { data }))
      if (peer.closesAfter(data)) peer.close()
    })
  }

  close(code = 1006): void {
    if (this.readyState === closed) return
    this.readyState = closed
    this.transmit((peer) => peer.close(code))
    this.dispatchEvent(Object.assign(new Event("close"), { code }))
  }

  private transmit(deliver: (peer: SocketEnd) => unknown): void {
    if (!this.isSilent) this.link.send(() => deliver(this.peer))
  }
}

export const makeSocketPair = (makeLink: () => Link) => {
  const [page, server] = [new SocketEnd(makeLink()), new SocketEnd(makeLink())]
  page.peer = server
  server.peer = page
  return { page, server }
}

type Transport = RaftClientTransport["Service"]

/** Sends the messages of each connection over two links, which are in `links` while it is open. */
export const delayTransport = (transport: Transport, makeLink: () => Link, links: Set<Link>): Transport => ({
  ...transport,
  connect: Effect.fnUntraced(function* ({ handler, ...options }) {
    const [up, down] = [makeLink(), makeLink()]
    const ifOpen = (deliver: () => void) => () => links.has(down) && deliver()
    const { handshake, send } = yield* transport.connect({
      ...options,
      handler: {
        // One by one, so that the parts of a transition can arrive at different times.
        onAnswers: (answers) =>
          answers.forEach((answer) => down.send(ifOpen(() => handler.onAnswers([answer])))),
        onLost: (...reason) => down.send(ifOpen(() => handler.onLost(...reason)))
      }
    })
    links.add(up).add(down)
    yield* Effect.addFinalizer(() => Effect.sync(() => links.delete(up) && links.delete(down)))
    return {
      handshake,
      send: (request) => {
        up.send(() => send(request))
        return true
      }
    }
  })
})
