/**
 * The process of a simulated node: an event loop that a pause or a slow handler can hold up, while the other
 * nodes go on.
 *
 * While a process is held up, none of its fibers runs, none of its timers fires, and it neither sends nor
 * receives messages. Its monotonic clock keeps running. Afterwards it resumes as Node does: first the overdue
 * timers, then the messages, then the fibers.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import { EntryResult, type Machine, type RaftTrace } from "@effect-raft/core/unstable"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scheduler from "effect/Scheduler"
import type { SetTimer } from "../time/Timers.ts"
import type { MemoryNetwork } from "../network/MemoryNetwork.ts"
import type { Counters } from "./Coverage.ts"

/** The simulation around a process. */
export interface World {
  readonly clock: Clock.Clock
  readonly scheduler: Scheduler.Scheduler
  readonly setTimer: SetTimer
  readonly network: () => Pick<MemoryNetwork, "pause" | "resume">
}

export class NodeProcess {
  readonly clock: NodeClock
  readonly scheduler: Scheduler.Scheduler
  /** How long the handler of a command takes. */
  handlerMillis = 0
  private readonly nodeId: NodeId
  private readonly world: World
  private isPaused = false
  private isBusy = false
  /** Commands that were charged when this node evaluated them, and so are free when it applies them. */
  private evaluated = 0
  /** The tasks of fibers that became ready while the process was held up. */
  private readonly held: Array<() => void> = []

  constructor(nodeId: NodeId, world: World, driftPerMille: number) {
    this.nodeId = nodeId
    this.world = world
    this.clock = new NodeClock(world.clock, driftPerMille)
    this.scheduler = {
      executionMode: world.scheduler.executionMode,
      shouldYield: (fiber) => world.scheduler.shouldYield(fiber),
      makeDispatcher: () => {
        const dispatcher = world.scheduler.makeDispatcher()
        return {
          scheduleTask: (task, priority) =>
            dispatcher.scheduleTask(() => (this.isHeldUp ? void this.held.push(task) : task()), priority),
          flush: () => dispatcher.flush()
        }
      }
    }
  }

  pause(): void {
    this.isPaused = true
    this.stall()
  }

  resume(): void {
    this.isPaused = false
    this.goOn()
  }

  /**
   * Charges `handlerMillis` for each command that the node applies, at a point where the node measures that
   * time.
   */
  makeTracer(counters: Counters): RaftTrace.RaftTracer {
    return {
      onApplied: (entry, reply) => {
        if (this.handlerMillis === 0 || !hasRunHandler(entry, reply)) return
        counters.slowHandlers += 1
        if (this.evaluated > 0) this.evaluated -= 1
        else this.onHandlerRun()
      }
    }
  }

  /** The leader of a SQL machine runs a handler before the command is in the log, so it is charged there. */
  withSlowEvaluation(machine: Machine): Machine {
    const { evaluation } = machine
    if (evaluation === undefined) return machine
    const capture: typeof evaluation.capture = (...args) => {
      if (this.handlerMillis > 0) {
        this.evaluated += 1
        this.onHandlerRun()
      }
      return evaluation.capture(...args)
    }
    return { ...machine, evaluation: { ...evaluation, capture } }
  }

  /**
   * A handler has just run. Synchronous code cannot wait for the simulation's clock, so the node's clock
   * jumps ahead, and the process is held up until the simulation has reached that time.
   */
  private onHandlerRun(): void {
    this.clock.runAhead(this.handlerMillis)
    if (this.isBusy) return
    this.isBusy = true
    this.stall()
    this.awaitWorld()
  }

  get isHeldUp(): boolean {
    return this.isPaused || this.isBusy
  }

  private awaitWorld(): void {
    const { aheadMillis } = this.clock
    if (aheadMillis > 0) return this.world.setTimer(aheadMillis, () => this.awaitWorld())
    this.isBusy = false
    this.goOn()
  }

  /** Holds up timers and messages, but not the fibers. */
  stall(): void {
    this.clock.pause()
    this.world.network().pause(this.nodeId)
  }

  /** Each step may run a handler, which holds the process up again. */
  private goOn(): void {
    if (!this.isHeldUp) this.clock.resume()
    if (!this.isHeldUp) this.world.network().resume(this.nodeId)
    while (!this.isHeldUp && this.held.length > 0) this.held.shift()!()
  }
}

const hasRunHandler = ({ kind }: LogEntry, reply: unknown): boolean => {
  const result = EntryResult.fromReply(reply)
  if (result._tag !== "SessionAnswer") return kind === "Command"
  return result.answer._tag === "Applied" && !result.answer.isRepeated
}

/**
 * A node's clock, derived from the simulation's clock. It runs slightly fast or slow, and its wall clock
 * jumps. A timer that becomes due during a pause fires after it.
 */
export class NodeClock implements Clock.Clock {
  private readonly world: Clock.Clock
  /** Seconds of this clock per second of the simulation. */
  private readonly rate: number
  private wallOffsetMillis = 0
  /** The time of the simulation up to which this clock has run ahead. */
  private aheadUntilMillis = 0
  private readonly running = Latch.makeUnsafe(true)

  constructor(world: Clock.Clock, driftPerMille: number) {
    this.world = world
    this.rate = 1 + driftPerMille / 1_000
  }

  /** Moves the wall clock. The monotonic clock does not change. */
  jump(byMillis: number): void {
    this.wallOffsetMillis += byMillis
  }

  /** Moves both clocks forward. They then stand still until the simulation's clock has caught up. */
  runAhead(millis: number): void {
    this.aheadUntilMillis = this.world.currentTimeMillisUnsafe() + this.aheadMillis + millis
  }

  get aheadMillis(): number {
    return Math.max(0, this.aheadUntilMillis - this.world.currentTimeMillisUnsafe())
  }

  pause(): void {
    this.running.closeUnsafe()
  }

  resume(): void {
    this.running.openUnsafe()
  }

  currentTimeMillisUnsafe(): number {
    const worldMillis = Math.max(this.world.currentTimeMillisUnsafe(), this.aheadUntilMillis)
    // Starts far from 0, so that a jump back does not give a negative time.
    return Math.round(1_000_000_000 + worldMillis * this.rate + this.wallOffsetMillis)
  }

  currentTimeNanosUnsafe(): bigint {
    return BigInt(this.currentTimeMillisUnsafe()) * 1_000_000n
  }

  monotonicTimeNanosUnsafe(): bigint {
    const nanos =
      this.aheadMillis > 0
        ? BigInt(Math.round(this.aheadUntilMillis * 1_000_000))
        : this.world.monotonicTimeNanosUnsafe()
    return this.rate === 1 ? nanos : BigInt(Math.round(Number(nanos) * this.rate))
  }

  readonly currentTimeMillis = Effect.sync(() => this.currentTimeMillisUnsafe())
  readonly currentTimeNanos = Effect.sync(() => this.currentTimeNanosUnsafe())
  readonly monotonicTimeNanos = Effect.sync(() => this.monotonicTimeNanosUnsafe())

  sleep(duration: Duration.Duration): Effect.Effect<void> {
    const { aheadMillis, rate } = this
    const slept = this.world.sleep(
      rate === 1 && aheadMillis === 0
        ? duration
        : Duration.millis(aheadMillis + Duration.toMillis(duration) / rate)
    )
    return Effect.andThen(slept, Latch.await(this.running))
  }
}
