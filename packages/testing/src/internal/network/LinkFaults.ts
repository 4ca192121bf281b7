/**
 * The links of the simulated network, and how they delay, lose or duplicate messages. A _link_ carries the
 * messages of one Raft group from one node to another, in one direction. `Links` keeps them, and `Delivery`
 * delivers the messages. `Rpc` applies the same delays and losses to the calls of a service under test.
 *
 * The random numbers for a message depend only on the network's seed, the link, and the message's number on
 * that link. So a run can be repeated from its seed.
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"
import type { MemoryTransport } from "@effect-raft/core/unstable"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { Rng } from "../Rng.ts"
import * as Presets from "./Presets.ts"
import type { Direction } from "./Topology.ts"
import { raftMessageSize, type TrafficCount } from "./TrafficCount.ts"

/**
 * How a link treats messages. This is the decoded form of the public `Presets.LinkSettings`, plus two
 * settings for bandwidth. A _request_ is any message that is not a reply. Probabilities are between 0 and 1.
 */
export interface LinkSettings {
  /** Each request is delayed by a random time in this range. */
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
   * The bandwidth. A message arrives once it has been transmitted completely, which begins after the messages
   * before it. Meanwhile, as over TCP, its receiver is notified of each _part_ of 32 KiB that has arrived.
   * Default: unlimited.
   */
  readonly bytesPerSecond?: number | undefined
  /**
   * A size for parts other than 32 KiB, so that short messages have parts too. If it is set, the parts of a
   * long message are enlarged so that there are at most 16.
   */
  readonly partBytes?: number | undefined
}

const millisRange = (defaultMin: number, defaultMax: number) =>
  OptionSchema.withDefault(Schema.Tuple([OptionSchema.MillisOrZero, OptionSchema.MillisOrZero]), [
    defaultMin,
    defaultMax
  ])

const probability = OptionSchema.withDefault(
  OptionSchema.number("a probability from 0 to 1", (value) => value >= 0 && value <= 1),
  0
)

/** Decodes the public settings. An option such as `requestDelay` becomes the field `requestDelayMillis`. */
export const schema = OptionSchema.struct<Presets.LinkSettings>()({
  requestDelayMillis: millisRange(0, 0),
  replyDelayMillis: millisRange(0, 0),
  requestLoss: probability,
  replyLoss: probability,
  duplication: probability,
  heldRequests: probability,
  heldReplies: probability,
  holdTimeMillis: millisRange(200, 2200),
  inOrder: OptionSchema.flag(false)
})

/** Decodes the public settings and fills in the defaults. Throws if a setting is invalid. */
export const resolve = (settings: Presets.LinkSettings): LinkSettings =>
  OptionSchema.decodeOrThrow(schema, settings)

export const reliable = resolve(Presets.reliable)
export const unreliable = resolve(Presets.unreliable)
export const longReordering = resolve(Presets.longReordering)

/** The result of {@link drawDelay} for a lost message. */
export const lost = -1

/** Draws the fate of a message, and returns its delay in milliseconds, or {@link lost}. */
export const drawDelay = (rng: Rng, settings: LinkSettings, isReply: boolean): number => {
  if (rng.happens(isReply ? settings.replyLoss : settings.requestLoss)) return lost
  const delayMillis = rng.within(isReply ? settings.replyDelayMillis : settings.requestDelayMillis)
  const isHeld = rng.happens(isReply ? settings.heldReplies : settings.heldRequests)
  return isHeld ? delayMillis + rng.within(settings.holdTimeMillis) : delayMillis
}

/** The state of one link. It outlives restarts of the nodes at its ends. */
export interface Link extends Direction {
  /** The nodes of the Raft group to which the link belongs. */
  readonly group: MemoryTransport.MemoryPeers
  /** Derived from the network's seed, the group's name and the two ends of the link. */
  readonly seed: number
  readonly traffic: TrafficCount
  /** Replaced whenever the settings of the network or of this link are changed. */
  settings: LinkSettings
  /**
   * Whether the link drops all messages. It is copied from the network's `Topology` whenever that changes.
   */
  cut: boolean
  /** The number of messages sent on this link so far. */
  sent: number
  /**
   * When the most recently scheduled message arrives. With `inOrder`, the next one must not arrive earlier.
   */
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

/**
 * Returns the time at which the last byte of a message leaves its sender. If the bandwidth is limited, this
 * also reserves the link until then, so call it once for each copy of the message that is sent.
 */
export const reserveDeparture = ({ link, message }: Transmission, nowMillis: number): number => {
  const { bytesPerSecond } = link.settings
  if (bytesPerSecond === undefined) return nowMillis
  const transmissionMillis = (1000 * raftMessageSize(message)) / bytesPerSecond
  link.busyUntilMillis = Math.max(nowMillis, link.busyUntilMillis) + transmissionMillis
  return Math.ceil(link.busyUntilMillis)
}
