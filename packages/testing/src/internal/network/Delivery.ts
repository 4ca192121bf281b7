/**
 * Carries the messages of a `MemoryNetwork` over their links, from when they are sent until they are
 * delivered or lost. A _link_ is one direction between two nodes of one group. The random numbers for a
 * message depend only on the link's seed and on how many messages were sent on that link before.
 */
import type * as Clock from "effect/Clock"
import { MemoryTransport, RaftMessage } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import { Rng } from "../Rng.ts"
import type { SetTimer } from "../time/Timers.ts"
import { drawDelay, reserveDeparture, type Link, lost, type Transmission } from "./LinkFaults.ts"
import type { Pauses } from "./Pauses.ts"
import { raftMessageSize } from "./TrafficCount.ts"

export interface Delivery {
  /**
   * Puts a message on its link: draws whether it is lost, delayed or duplicated, and schedules its arrival.
   */
  readonly dispatch: (link: Link, message: RaftMessage.RaftMessage) => void
  readonly inTransitCount: () => number
}

/** Something that has happened to a message. */
export interface NetworkEvent {
  readonly _tag: "Sent" | "Delivered" | "Lost"
  readonly atMillis: number
  readonly from: NodeId
  readonly to: NodeId
  /** The number of the message among those that were sent on its link, from 0. */
  readonly number: number
  readonly message: RaftMessage.RaftMessage
  /** In a `Sent` event, when the message is to arrive. `undefined` if it is lost from the start. */
  readonly dueMillis?: number | undefined
}

export interface Options {
  readonly clock: Clock.Clock
  readonly setTimer: SetTimer
  readonly pauses: Pauses
  readonly observe: ((event: NetworkEvent) => void) | undefined
}

/** With the setting `partBytes`, a message is divided into at most this many parts. */
const maxParts = 16

export const make = ({ clock, observe, pauses, setTimer }: Options): Delivery => {
  /** Shared by all links. `dispatch` resets it for each message. */
  const rng = new Rng()
  /**
   * The messages in transit, by their time of arrival. Those that arrive in the same millisecond share one
   * timer. So there are at most as many such timers as the longest delay has milliseconds, and a message
   * costs one look-up in this map.
   */
  const inTransit = new Map<number, Array<Transmission>>()

  const dispatch = (link: Link, message: RaftMessage.RaftMessage) => {
    const number = link.sent
    link.sent += 1
    const transmission = { link, number, message }
    link.traffic.add(message)

    // Everything is drawn before the first delivery, because a delivery may send further messages, which
    // reset the shared generator.
    const isReply = RaftMessage.isReply(message._tag)
    rng.reset(link.seed, number)
    const delayMillis = drawDelay(rng, link.settings, isReply)
    const isDuplicated = rng.happens(link.settings.duplication)
    const duplicateDelayMillis = isDuplicated ? drawDelay(rng, link.settings, isReply) : lost

    if (link.cut || delayMillis === lost) {
      report("Sent", transmission)
      report("Lost", transmission)
    } else {
      const dueMillis = reserveArrival(transmission, delayMillis)
      report("Sent", transmission, dueMillis)
      announceParts(transmission, dueMillis)
      deliverAt(dueMillis, transmission)
    }
    // A duplicate may arrive even if the original is lost.
    if (!link.cut && duplicateDelayMillis !== lost)
      deliverAt(reserveArrival(transmission, duplicateDelayMillis), transmission)
  }

  /**
   * Returns the time at which a message will arrive, and records on its link that it is under way. Later
   * messages may have to wait for it, if the link's bandwidth is limited or the link keeps messages in
   * order.
   */
  const reserveArrival = (transmission: Transmission, delayMillis: number): number => {
    const { link } = transmission
    const nowMillis = clock.currentTimeMillisUnsafe()
    const earliestMillis = reserveDeparture(transmission, nowMillis) + delayMillis
    const dueMillis = link.settings.inOrder ? Math.max(earliestMillis, link.lastDueMillis) : earliestMillis
    link.lastDueMillis = dueMillis
    return dueMillis
  }

  /**
   * Delivers a message at the given time, or immediately if that has come. If other messages are queued for
   * the same millisecond, it always joins them, so that it does not overtake them.
   */
  const deliverAt = (dueMillis: number, transmission: Transmission) => {
    const nowMillis = clock.currentTimeMillisUnsafe()
    const queued = inTransit.get(dueMillis)
    if (queued !== undefined) {
      queued.push(transmission)
    } else if (dueMillis <= nowMillis) {
      deliver(transmission)
    } else {
      inTransit.set(dueMillis, [transmission])
      setTimer(dueMillis - nowMillis, () => deliverDue(dueMillis))
    }
  }

  const deliverDue = (dueMillis: number): void => {
    const queued = inTransit.get(dueMillis) ?? []
    // A delivery may send a message without delay. That is appended to this list, and this loop delivers it
    // too. So the list is removed only afterwards.
    for (const transmission of queued) deliver(transmission)
    inTransit.delete(dueMillis)
  }

  /**
   * Hands over a message that has arrived. It is lost if its link is cut now, or if its receiver is closed or
   * cannot be connected. If the receiver is paused, all of that is checked again when it resumes.
   */
  const deliver = (transmission: Transmission): void => {
    const { link, message } = transmission
    const receiver = link.group.nodes.get(link.to)
    if (link.cut || receiver === undefined) {
      report("Lost", transmission)
    } else if (pauses.nodes.has(link.to)) {
      pauses.unlessPaused(link.to, () => deliver(transmission))
    } else if (!ensureConnected(link, receiver)) {
      report("Lost", transmission)
    } else {
      report("Delivered", transmission)
      receiver.handler.onMessage(link.from, message)
    }
  }

  /**
   * On a link with limited bandwidth, a long message arrives in parts. This tells the receiver of each part
   * but the last, at the time when it arrives, as the TCP transport does. The receiver counts that as contact
   * with the sender, whose heartbeats are stuck behind the message.
   */
  const announceParts = ({ link, message }: Transmission, dueMillis: number): void => {
    const { bytesPerSecond, partBytes } = link.settings
    if (bytesPerSecond === undefined) return
    const size = raftMessageSize(message)
    const bytesPerPart =
      partBytes === undefined ? RaftMessage.contactBytes : Math.max(partBytes, size / maxParts)
    const onPart = () => {
      const receiver = link.group.nodes.get(link.to)
      if (!link.cut && receiver !== undefined && ensureConnected(link, receiver))
        receiver.handler.onReceiving?.(link.from)
    }
    const untilDueMillis = dueMillis - clock.currentTimeMillisUnsafe()
    for (let bytesLeft = size - bytesPerPart; bytesLeft > 0; bytesLeft -= bytesPerPart) {
      const restTakesMillis = (1000 * bytesLeft) / bytesPerSecond
      setTimer(Math.ceil(untilDueMillis - restTakesMillis), () => pauses.unlessPaused(link.to, onPart))
    }
  }

  const report = (_tag: NetworkEvent["_tag"], { link, message, number }: Transmission, dueMillis?: number) =>
    observe?.({
      _tag,
      atMillis: clock.currentTimeMillisUnsafe(),
      from: link.from,
      to: link.to,
      number,
      message,
      dueMillis
    })

  const inTransitCount = (): number => {
    let count = 0
    for (const queued of inTransit.values()) count += queued.length
    return count
  }

  return { dispatch, inTransitCount }
}

/**
 * Connects the two ends of a link if necessary, and returns whether a message may pass. It may also pass if
 * the sender has closed, because what a node has sent before it closed can still arrive.
 */
const ensureConnected = ({ from, group }: Link, receiver: MemoryTransport.MemoryPeer): boolean => {
  const sender = group.nodes.get(from)
  return sender === undefined || MemoryTransport.connect(sender, receiver)
}
