/**
 * A link of the simulated network, and how it delays, loses or duplicates a message.
 *
 * The random numbers for a message depend only on the network's seed, the link and the message's number on
 * the link. So a run can be repeated from its seed.
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"
import type { MemoryTransport } from "@effect-raft/core/unstable"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { Rng } from "../Rng.ts"
import * as Presets from "./Presets.ts"
import type { Direction } from "./Topology.ts"
import { raftMessageSize, type TrafficCount } from "./TrafficCount.ts"

/** How a link treats messages. Probabilities are between 0 and 1. */
export interface LinkSettings {
  /** Delay of a request in milliseconds: minimum and maximum. */
  readonly requestDelayMillis: readonly [least: number, most: number]
  readonly replyDelayMillis: readonly [least: number, most: number]
  /** Probability that a request is lost. */
  readonly requestLoss: number
  readonly replyLoss: number
  /** Probability that a message arrives twice, each time with its own delay. */
  readonly duplication: number
  /** Probability that a request is delayed by a further `holdTimeMillis`. */
  readonly heldRequests: number
  /** Probability that a reply is delayed by a further `holdTimeMillis`. */
  readonly heldReplies: number
  readonly holdTimeMillis: readonly [least: number, most: number]
  /** Whether messages arrive in order, as over TCP: a delay then also delays the later messages. */
  readonly inOrder: boolean
  /**
   * Bandwidth in bytes per second. A message arrives when it has been transmitted completely, after the
   * messages before it. Meanwhile its receiver is told of each 32 KiB, as over TCP. Default: unlimited.
   */
  readonly bytesPerSecond?: number | undefined
  /** Used instead of 32 KiB, so that short messages have parts too. A message then has at most 16 parts. */
  readonly partBytes?: number | undefined
}

const range = (min: number, max: number) =>
  OptionSchema.withDefault(Schema.Tuple([OptionSchema.MillisOrZero, OptionSchema.MillisOrZero]), [min, max])

const probability = OptionSchema.withDefault(
  OptionSchema.number("a probability from 0 to 1", (value) => value >= 0 && value <= 1),
  0
)

export const schema = OptionSchema.struct<Presets.LinkSettings>()({
  requestDelayMillis: range(0, 0),
  replyDelayMillis: range(0, 0),
  requestLoss: probability,
  replyLoss: probability,
  duplication: probability,
  heldRequests: probability,
  heldReplies: probability,
  holdTimeMillis: range(200, 2200),
  inOrder: OptionSchema.flag(false)
})

export const resolve = (settings: Presets.LinkSettings): LinkSettings =>
  OptionSchema.decodeOrThrow(schema, settings)

export const reliable = resolve(Presets.reliable)
export const unreliable = resolve(Presets.unreliable)
export const longReordering = resolve(Presets.longReordering)

/** The result of {@link drawDelay} for a lost message. */
export const lost = -1

/** Returns the delay of a message in milliseconds, or {@link lost}. */
export const drawDelay = (rng: Rng, settings: LinkSettings, reply: boolean): number => {
  if (rng.happens(reply ? settings.replyLoss : settings.requestLoss)) return lost
  const delayMillis = rng.within(reply ? settings.replyDelayMillis : settings.requestDelayMillis)
  return rng.happens(reply ? settings.heldReplies : settings.heldRequests)
    ? delayMillis + rng.within(settings.holdTimeMillis)
    : delayMillis
}

export interface Link extends Direction {
  readonly group: MemoryTransport.MemoryPeers
  readonly seed: number
  readonly traffic: TrafficCount
  settings: LinkSettings
  cut: boolean
  /** Messages sent on this link so far. */
  sent: number
  /** Arrival time of the latest message. */
  lastDueMillis: number
  /** Until this time the link transmits earlier messages, if its bandwidth is limited. */
  busyUntilMillis: number
}

/** A message in transit. */
export interface Transmission {
  readonly link: Link
  /** The number of earlier messages on this link. */
  readonly number: number
  readonly message: RaftMessage
}

/** The time at which the last byte of a message has been sent. */
export const leavesMillis = ({ link, message }: Transmission, nowMillis: number): number => {
  const { bytesPerSecond } = link.settings
  if (bytesPerSecond === undefined) return nowMillis
  const transmissionMillis = (1000 * raftMessageSize(message)) / bytesPerSecond
  link.busyUntilMillis = Math.max(nowMillis, link.busyUntilMillis) + transmissionMillis
  return Math.ceil(link.busyUntilMillis)
}
