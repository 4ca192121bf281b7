/**
 * The faults that a link can cause to a message, and the random numbers that select them.
 *
 * The random numbers for a message depend only on the network's seed, the link and the message's number on
 * the link. So a run can be repeated from its seed.
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import type { MemoryTransport } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import * as Presets from "./Presets.ts"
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
   * messages before it. Default: unlimited.
   */
  readonly bytesPerSecond?: number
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

/** A 32-bit hash of a text (FNV-1a). */
export const hashText = (text: string): number => {
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash >>> 0
}

/**
 * A small random number generator (mulberry32). The same seed gives the same numbers on every machine.
 *
 * @since 0.1.0
 * @category models
 */
export class Rng {
  private state = 0

  /** Sets the state for message `number` of the link with this seed. */
  reset(linkSeed: number, number: number): void {
    this.state = (linkSeed + Math.imul(number, 0x9e3779b1)) | 0
    this.next()
  }

  /** A number from 0 up to, but not including, 1. */
  next(): number {
    this.state = (this.state + 0x6d2b79f5) | 0
    let mixed = Math.imul(this.state ^ (this.state >>> 15), 1 | this.state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000
  }

  /** True with this probability, from 0 to 1. */
  happens(probability: number): boolean {
    return probability > 0 && this.next() < probability
  }

  /** An integer from 0 up to, but not including, `bound`. */
  below(bound: number): number {
    return Math.floor(this.next() * bound)
  }

  /** An integer in the range, both ends included. */
  within([least, most]: readonly [number, number]): number {
    return least >= most ? least : least + this.below(most - least + 1)
  }

  /** A random item from a non-empty list. */
  oneOf<A>(list: ReadonlyArray<A>): A {
    return list[this.within([0, list.length - 1])]!
  }
}

/**
 * Creates the random number generator for a seed.
 *
 * @since 0.1.0
 * @category constructors
 */
export const makeRng = (seed: string | number): Rng => {
  const rng = new Rng()
  rng.reset(hashText(String(seed)), 0)
  return rng
}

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

// --- timers --------------------------------------------------------------------------------------------

/** Calls `onTime` once, after `afterMillis`. */
export type SetTimer = (afterMillis: number, onTime: () => void) => void

/**
 * The timers of the runtime, which cost less than a sleeping fiber for each message; `undefined` if it has
 * none.
 */
export const Timers = Context.Reference<SetTimer | undefined>("@effect-raft/testing/Alarm/Timers", {
  defaultValue: () => undefined
})

/** Timers that work until the scope closes. */
export const make: Effect.Effect<SetTimer, never, Scope.Scope> = Effect.gen(function* () {
  const timers = yield* Timers
  const scope = yield* Effect.scope
  if (timers === undefined) return yield* sleepingTimers(scope)
  let isClosed = false
  yield* Scope.addFinalizer(
    scope,
    Effect.sync(() => {
      isClosed = true
    })
  )
  return (afterMillis, onTime) =>
    timers(afterMillis, () => {
      if (!isClosed) onTime()
    })
})

const sleepingTimers = (scope: Scope.Scope): Effect.Effect<SetTimer> =>
  Effect.gen(function* () {
    const fork = Effect.runForkWith(yield* Effect.annotateLogs(Effect.context(), { fiber: "alarm" }))
    const trackFiber = Fiber.runIn(scope)
    return (afterMillis, onTime) => {
      trackFiber(fork(Effect.map(Effect.sleep(afterMillis), onTime)))
    }
  })

// --- links ---------------------------------------------------------------------------------------------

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

// --- connectivity --------------------------------------------------------------------------------------

/** One direction between two nodes. */
export interface Direction {
  readonly from: NodeId
  readonly to: NodeId
}

/**
 * Which nodes can reach each other. A link has one direction, so a test can break one and keep the other.
 * Partitions, isolated nodes and single cuts add up; `heal` removes all of them.
 */
export class Topology {
  private readonly cuts = new Set<string>()
  private readonly isolated = new Set<NodeId>()
  private groups: ReadonlyMap<NodeId, number> | undefined

  /**
   * Whether messages from `from` to `to` are lost. An `outsider` is the end that is not one of the nodes,
   * such as a client. It reaches all sides of a partition that does not name it.
   */
  isCut(direction: Direction, outsider?: string): boolean {
    const groups = outsider === undefined || this.groups?.has(outsider) ? this.groups : undefined
    return (
      this.isolated.has(direction.from) ||
      this.isolated.has(direction.to) ||
      this.cuts.has(keyOf(direction)) ||
      groups?.get(direction.from) !== groups?.get(direction.to)
    )
  }

  cut(direction: Direction): void {
    this.cuts.add(keyOf(direction))
  }

  repair(direction: Direction): void {
    this.cuts.delete(keyOf(direction))
  }

  isolate(node: NodeId): void {
    this.isolated.add(node)
  }

  rejoin(node: NodeId): void {
    this.isolated.delete(node)
  }

  /** Replaces the previous partition. Nodes that are in no group form another group. */
  partition(groups: ReadonlyArray<ReadonlyArray<NodeId>>): void {
    this.groups = new Map(groups.flatMap((group, number) => group.map((node) => [node, number] as const)))
  }

  heal(): void {
    this.cuts.clear()
    this.isolated.clear()
    this.groups = undefined
  }
}

/** A direction as the key of a map. */
export const keyOf = (direction: Direction): string => `${direction.from}>${direction.to}`
