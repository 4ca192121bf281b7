/**
 * The process of a simulated node: an event loop that can be _held up_ while the other nodes go on. That
 * happens during a pause, and while a slow handler runs. `SimulatedCluster` gives each node the clock and the
 * scheduler of its process, and `Nemesis` injects the faults.
 *
 * While a process is held up, none of its fibers runs, none of its timers fires, and it neither sends nor
 * receives messages. Its monotonic clock keeps running. Afterwards it resumes as Node.js does: first the
 * overdue timers, then the messages, then the fibers.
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

/** The simulation around a process. Its clock shows the true time, and is never held up. */
export interface World {
  readonly clock: Clock.Clock
  readonly scheduler: Scheduler.Scheduler
  readonly setTimer: SetTimer
  readonly network: () => Pick<MemoryNetwork, "pause" | "resume">
}

export class NodeProcess {
  readonly clock: NodeClock
  readonly scheduler: Scheduler.Scheduler
  /** How long the handler of a command takes. The fault `SlowHandler` sets it. */
  handlerMillis = 0
  private readonly nodeId: NodeId
  private readonly world: World
  /** True from `pause` until `resume`. */
  private isPaused = false
  /** True from the run of a slow handler until the simulation has reached the time at which it ends. */
  private isInHandler = false
  /**
   * The number of commands for whose handlers this node has already spent the time, in `withSlowEvaluation`.
   * So many commands take no time when it applies them.
   */
  private prepaidCommands = 0
  /** The tasks of the fibers that have become ready while the process was held up. */
  private readonly heldTasks: Array<() => void> = []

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
          scheduleTask: (task, priority) => dispatcher.scheduleTask(() => this.runOrHold(task), priority),
          flush: () => dispatcher.flush()
        }
      }
    }
  }

  get isHeldUp(): boolean {
    return this.isPaused || this.isInHandler
  }

  /** Holds up the whole process until `resume`. */
  pause(): void {
    this.isPaused = true
    this.stall()
  }

  /** Holds up timers and messages, but not the fibers. On its own, it doesn't count as `isHeldUp`. */
  stall(): void {
    this.clock.pause()
    this.world.network().pause(this.nodeId)
  }

  /**
   * Ends a pause or a stall. If a slow handler is running, the process stays held up until that has ended.
   */
  resume(): void {
    this.isPaused = false
    this.releaseHeldWork()
  }

  /**
   * Returns a tracer that spends `handlerMillis` for each command that the node applies. The node calls a
   * tracer before it reads the clock at the end of an entry, so it counts that time as the handler's.
   */
  makeTracer(counters: Counters): RaftTrace.RaftTracer {
    return {
      onApplied: (entry, reply) => {
        if (this.handlerMillis === 0 || !hasRunHandler(entry, reply)) return
        counters.slowHandlers += 1
        if (this.prepaidCommands > 0) this.prepaidCommands -= 1
        else this.spendHandlerTime()
      }
    }
  }

  /**
   * The leader of a SQL machine evaluates a command (runs its handler) before the command is in the log. This
   * wraps such a state machine, so that the leader spends `handlerMillis` then, and not when it applies the
   * command. Other state machines are returned as they are.
   */
  withSlowEvaluation(machine: Machine): Machine {
    const { evaluation } = machine
    if (evaluation === undefined) return machine
    const capture: typeof evaluation.capture = (...args) => {
      if (this.handlerMillis > 0) {
        this.prepaidCommands += 1
        this.spendHandlerTime()
      }
      return evaluation.capture(...args)
    }
    return { ...machine, evaluation: { ...evaluation, capture } }
  }

  /**
   * Simulates the duration of one handler. Synchronous code cannot wait for the simulation's clock, so the
   * node's clock jumps ahead, and the process is held up until the simulation has reached that time.
   */
  private spendHandlerTime(): void {
    this.clock.runAhead(this.handlerMillis)
    if (this.isInHandler) return
    this.isInHandler = true
    this.stall()
    this.endHandlerWhenDue()
  }

  /**
   * Checks again after each timer, because more handlers of the same batch may have moved the clock further.
   */
  private endHandlerWhenDue(): void {
    const { aheadMillis } = this.clock
    if (aheadMillis > 0) return this.world.setTimer(aheadMillis, () => this.endHandlerWhenDue())
    this.isInHandler = false
    this.releaseHeldWork()
  }

  private runOrHold(task: () => void): void {
    if (this.isHeldUp) this.heldTasks.push(task)
    else task()
  }

  /**
   * Releases the timers, the messages and the fibers, in that order. Any of them may run a slow handler,
   * which holds the process up again, so `isHeldUp` is checked before each step.
   */
  private releaseHeldWork(): void {
    if (!this.isHeldUp) this.clock.resume()
    if (!this.isHeldUp) this.world.network().resume(this.nodeId)
    while (!this.isHeldUp && this.heldTasks.length > 0) {
      const task = this.heldTasks.shift()!
      task()
    }
  }
}

/** Whether an entry counts as a handler's run: it is a command, and not a duplicate within a session. */
const hasRunHandler = ({ kind }: LogEntry, reply: unknown): boolean => {
  const result = EntryResult.fromReply(reply)
  if (result._tag !== "SessionAnswer") return kind === "Command"
  return result.answer._tag === "Applied" && !result.answer.isRepeated
}

/** The wall clock starts far from 0, so that a jump back does not give a negative time. */
const wallStartMillis = 1_000_000_000

/**
 * A node's clock, derived from the simulation's clock. It can run slightly fast or slow, its wall clock can
 * jump, and it can run ahead for the duration of a handler. A timer that becomes due during a pause fires
 * after it.
 */
export class NodeClock implements Clock.Clock {
  private readonly world: Clock.Clock
  /** Seconds of this clock per second of the simulation. */
  private readonly rate: number
  /** The sum of all jumps of the wall clock. */
  private wallOffsetMillis = 0
  /** The time of the simulation up to which this clock has run ahead. */
  private aheadUntilMillis = 0
  /** Closed from `pause` until `resume`. Each sleep waits for it at its end. */
  private readonly timersMayFire = Latch.makeUnsafe(true)

  constructor(world: Clock.Clock, driftPerMille: number) {
    this.world = world
    this.rate = 1 + driftPerMille / 1_000
  }

  /** Moves the wall clock. The monotonic clock does not change. */
  jump(byMillis: number): void {
    this.wallOffsetMillis += byMillis
  }

  /**
   * Moves the wall clock and the monotonic clock forward. They then stand still until the simulation's clock
   * has caught up.
   */
  runAhead(millis: number): void {
    this.aheadUntilMillis = this.world.currentTimeMillisUnsafe() + this.aheadMillis + millis
  }

  /** How long the simulation still needs to catch up with `runAhead`. */
  get aheadMillis(): number {
    return Math.max(0, this.aheadUntilMillis - this.world.currentTimeMillisUnsafe())
  }

  /** Keeps timers from firing. The time itself still passes. */
  pause(): void {
    this.timersMayFire.closeUnsafe()
  }

  resume(): void {
    this.timersMayFire.openUnsafe()
  }

  currentTimeMillisUnsafe(): number {
    const worldMillis = Math.max(this.world.currentTimeMillisUnsafe(), this.aheadUntilMillis)
    return Math.round(wallStartMillis + worldMillis * this.rate + this.wallOffsetMillis)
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
    // The sleep starts at this clock's time, which may be ahead, and its duration passes at this clock's
    // rate.
    const worldDuration =
      rate === 1 && aheadMillis === 0
        ? duration
        : Duration.millis(aheadMillis + Duration.toMillis(duration) / rate)
    return Effect.andThen(this.world.sleep(worldDuration), Latch.await(this.timersMayFire))
  }
}
