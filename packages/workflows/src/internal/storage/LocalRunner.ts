/**
 * The runner of this process: its name, its locks, and which messages it has read.
 *
 * Only the runner that holds a shard's lock reads its messages, so it remembers alone which it has read. As
 * in Effect's SQL storage, a message that was not answered is read again after ten minutes.
 */
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as SecureRandom from "effect/crypto/SecureRandom"
import { Index } from "../machine/Index.ts"
import { clockType, isDelayed, type Message } from "../machine/Message.ts"
import { entityKey } from "../machine/Messages.ts"
import { Shutdown } from "./Shutdown.ts"

const repeatMillis = 10 * 60 * 1000

/**
 * How many delayed requests a runner works on at a time. Other messages are not limited, and are read in the
 * same batches. So if many workflows are due, the woken ones finish about as fast as further ones wake, and
 * nothing waits for a place but a timer.
 */
export const maxTimers = 32

const maxCountsMillis = 5000

/**
 * How long a delayed request counts at most. A workflow's timer waits only for the log; a handler of the
 * application may wait for anything.
 */
const countsMillis = ({ entityType }: Message): number => (entityType === clockType ? maxCountsMillis : 50)

/** When the locks of this runner end if they are not renewed, in the configuration of the caller. */
export const expirationMillis = Effect.map(Effect.serviceOption(ShardingConfig.ShardingConfig), (config) =>
  Duration.toMillis(
    Duration.fromInputUnsafe(Option.getOrElse(config, () => ShardingConfig.defaults).shardLockExpiration)
  )
)

/** A request of which messages were read, and which is not answered yet. */
interface Unanswered {
  readonly shard: string
  readonly entity: string
  /** The workflow run for which it was sent. */
  readonly caller: string | undefined
  /** The positions of the request and its interrupts. */
  readonly positions: ReadonlyArray<number>
  /** The position of the last acknowledgement. The state machine keeps no earlier ones either. */
  readonly acknowledgement: ReadonlyArray<number>
  readonly sinceMillis: number
}

export class LocalRunner extends Context.Service<LocalRunner, RunnerState>()(
  "@effect-raft/workflows/LocalRunner"
) {
  static readonly layer = Layer.effect(
    LocalRunner,
    Effect.sync(() => new RunnerState())
  )
}

export class RunnerState {
  /** Names this process. */
  readonly id = SecureRandom.uuidV4Unsafe()
  /** The name of this runner in the state machine; `null` if the process is not a runner. */
  process: string | null = null
  /** Open when this process is a runner. */
  readonly registered = Latch.makeUnsafe(false)
  /** When the last renewal of each lock was sent, by the monotonic clock. */
  readonly renewedMillis = new Map<string, number>()
  /** How long its locks last after a renewal. */
  ttlMillis = 0
  /** Open when a read has failed, until the runner reads again. */
  readonly readFailed = Latch.makeUnsafe(false)
  /** Open when delayed requests may have been left for later, until the runner reads again. */
  readonly hasTimersLeft = Latch.makeUnsafe(false)
  readonly shutdown = new Shutdown()
  /** The highest position that was read. */
  lastRead = 0
  private readonly unanswered = new Map<string, Unanswered>()
  /** The ids of the unanswered requests with a caller, by their entity. */
  private readonly withCaller = new Index()
  /** Until when each unanswered delayed request counts for `maxTimers`. */
  private readonly timers = new Map<string, number>()

  /** Two processes may have the same address, by mistake or because one was restarted. */
  senderAt(address: string): { readonly address: string; readonly process: string } {
    return { address, process: `${address}/${this.id}` }
  }

  register(address: string): void {
    this.process = this.senderAt(address).process
    this.registered.openUnsafe()
  }

  /** Whether no other runner can have the shard: a lock lasts at least 9/10 of its time (`hasLeaseEnded`). */
  holds(shard: string, nowMillis: number): boolean {
    return nowMillis < (this.renewedMillis.get(shard) ?? -Infinity) + 0.9 * this.ttlMillis
  }

  /** The positions of the messages that were read and not answered. */
  positionsRead(nowMillis: number): ReadonlyArray<number> {
    this.forget(({ sinceMillis }) => nowMillis - sinceMillis >= repeatMillis)
    return Array.from(this.unanswered.values()).flatMap(({ acknowledgement, positions }) => [
      ...positions,
      ...acknowledgement
    ])
  }

  /** How many delayed requests may be read. */
  timerCapacity(nowMillis: number): number {
    for (const [id, untilMillis] of this.timers)
      // The wall clock may have been set back.
      if (untilMillis <= nowMillis || untilMillis > nowMillis + maxCountsMillis) this.timers.delete(id)
    return Math.max(0, maxTimers - this.timers.size)
  }

  /** A workflow run that waits for this entity. */
  callerOf(entity: string): string | undefined {
    const [id] = this.withCaller.get(entity)
    return id === undefined ? undefined : this.unanswered.get(id)!.caller
  }

  hasRead(messages: ReadonlyArray<Message>, nowMillis: number): void {
    for (const message of messages) {
      const { position, shard } = message
      const id = message._tag === "Request" ? message.id : message.requestId
      const known = this.unanswered.get(id) ?? {
        positions: [],
        acknowledgement: [],
        caller: undefined,
        sinceMillis: nowMillis
      }
      const read =
        message._tag === "Signal" && message.replyId !== null
          ? { acknowledgement: [position] }
          : { positions: [...known.positions, position] }
      const entity = entityKey(message)
      const caller = message._tag === "Request" ? message.caller : known.caller
      this.unanswered.set(id, { ...known, ...read, shard, entity, caller })
      if (caller !== undefined) this.withCaller.add(entity, id)
      if (isDelayed(message)) this.timers.set(id, nowMillis + countsMillis(message))
      this.lastRead = Math.max(this.lastRead, position)
    }
  }

  /** The messages of the request may be read again, or the request was answered. */
  forgetRequest(id: string): void {
    const request = this.unanswered.get(id)
    if (request !== undefined) this.withCaller.delete(request.entity, id)
    this.unanswered.delete(id)
    this.timers.delete(id)
  }

  forget(isForgotten: (request: Unanswered) => boolean): void {
    for (const [id, request] of this.unanswered) if (isForgotten(request)) this.forgetRequest(id)
  }
}
