/**
 * Runs Effect programs with virtual time, in one thread and without an event loop.
 *
 * {@link run} runs a program to its end in one synchronous call. Ready tasks run immediately. When none is
 * ready, the clock jumps to the next timer. So a simulated second costs only the work done in it, and the
 * same seed gives the same run on every machine. {@link start} runs a program in steps, as far as the caller
 * says.
 *
 * In a real system, fibers that are ready at the same time may run in any order. With `interleave` the order
 * is derived from the seed, which tests orders that an event loop rarely produces. The tasks of one
 * dispatcher keep their order.
 *
 * A program that waits for something outside (a promise, a socket, a real timer) can never continue here; it
 * ends with {@link Stuck}. A program that never waits ends with {@link Endless}.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { constVoid, identity } from "effect/Function"
import type * as Scheduler from "effect/Scheduler"
import * as Timers from "./Timers.ts"
import { Rng, hashText } from "../Rng.ts"
import { Endless, endWaits, inside, OfRuntime, type Time, type Wait } from "./Time.ts"

/** No task is ready, no timer is set, and the program has not ended. */
export class Stuck extends Error {
  constructor(nowMillis: number) {
    super(
      `The simulated program is waiting for something that cannot happen in a simulation (a promise, a socket, ` +
        `a real timer), or for nothing at all; virtual time is ${nowMillis} ms. Only Effects that wait for ` +
        `other fibers or for the Clock can be simulated`
    )
    this.name = "Stuck"
  }
}

/** Maximum number of steps without progress of the virtual time. */
const maxEventsAtOnce = 1_000_000

export interface Options {
  /** Determines the order of ready fibers. */
  readonly seed: string
  /**
   * Whether ready fibers run in an order derived from the seed. Default: in the order in which they became
   * ready.
   */
  readonly interleave?: boolean
  /**
   * The steps after which a fiber is preempted. A few steps test the gaps between two effects. Default:
   * 2,048.
   */
  readonly preemptAfterSteps?: number
}

/** The value of Effect's own scheduler. */
export const defaultPreemptAfterSteps = 2048

export interface Outcome<A, E> {
  readonly exit: Exit.Exit<A, E>
  /** Number of executed tasks and timers. */
  readonly events: number
  readonly virtualMillis: number
}

/** Runs a program to its end. The time starts at 0 and passes only while all fibers wait. */
export const run = <A, E>(effect: Effect.Effect<A, E>, options: Options): Outcome<A, E> => {
  const execution = start(effect, options)
  while (execution.exit === undefined && execution.step());
  const { events, nowMillis } = execution
  const exit = execution.exit ?? Exit.die(new Stuck(nowMillis))
  return { exit, events, virtualMillis: nowMillis }
}

/** Starts a program that continues only when the returned {@link Execution} is told to. */
export const start = <A, E>(effect: Effect.Effect<A, E>, options: Options): Execution<A, E> =>
  new Execution(effect, options)

/**
 * A started program. Between two steps other code can act on it, for example by adding to a queue that the
 * program reads. However its time is divided into steps, the program runs the same way.
 */
export class Execution<A, E> {
  nowMillis = 0
  /** Number of executed tasks and timers. */
  events = 0
  private eventsNow = 0
  private endless: Exit.Exit<never> | undefined
  private readonly timers = new TimerHeap()
  private readonly waits = new Set<Wait>()
  private readonly ready: ReadyTasks
  private readonly fiber: Fiber.Fiber<A, E>

  constructor(effect: Effect.Effect<A, E>, options: Options) {
    this.ready = new ReadyTasks(options)
    const program = effect.pipe(
      Effect.provideService(
        Clock.Clock,
        makeClock(this.timers, () => this.nowMillis)
      ),
      Effect.provideService(OfRuntime, {
        until: this.until,
        advance: Effect.sleep,
        track: identity,
        hold: identity
      }),
      Effect.provideService(Timers.Timers, (afterMillis, onTime) => {
        this.timers.push(dueMillisOf(this.nowMillis, afterMillis), onTime)
      })
    )
    this.fiber = Effect.runFork(program, {
      scheduler: new SimulationScheduler(this.ready, options.preemptAfterSteps)
    })
  }

  private readonly until: Time["until"] = (holds, withinMillis) =>
    Effect.callback<boolean>((resume) => {
      const deadlineMillis = dueMillisOf(this.nowMillis, withinMillis)
      // The timer only makes the clock stop at the deadline.
      const timer = Number.isFinite(withinMillis) ? this.timers.push(deadlineMillis, constVoid) : undefined
      const cancel = Effect.sync(() => {
        this.waits.delete(wait)
        if (timer !== undefined) this.timers.cancel(timer)
      })
      const wait: Wait = { holds, deadlineMillis, resume: (result) => resume(Effect.andThen(cancel, result)) }
      this.waits.add(wait)
      return cancel
    }, inside)

  /** Returns whether the current moment is over, and has ended a wait. */
  private endWaits(): boolean {
    const isMomentOver =
      this.waits.size > 0 && !this.ready.hasNext && this.timers.nextDueMillis > this.nowMillis
    return isMomentOver && endWaits(this.waits, this.nowMillis)
  }

  /** The result, as soon as the program has ended. */
  get exit(): Exit.Exit<A, E> | undefined {
    return this.endless ?? this.fiber.pollUnsafe()
  }

  /** Runs the next task, or else the next timer. Returns false if there is neither. */
  step(): boolean {
    this.events++
    if (++this.eventsNow > maxEventsAtOnce) {
      this.endless = Exit.die(new Endless(maxEventsAtOnce, this.nowMillis))
      return true
    }
    // A timer is overdue only if a test has moved the clock, for code that takes time. It comes first, as in
    // an event loop.
    const task = this.timers.nextDueMillis < this.nowMillis ? undefined : this.ready.take()
    if (task !== undefined) {
      task()
    } else if (!this.endWaits()) {
      const timer = this.timers.pop()
      if (timer === undefined) return false
      if (timer.dueMillis > this.nowMillis) this.eventsNow = 0
      this.nowMillis = Math.max(this.nowMillis, timer.dueMillis)
      timer.fire()
    }
    return true
  }

  /**
   * Runs everything that is due until the given time, and sets the clock to it. The program may end before.
   */
  runUntil(untilMillis: number): void {
    while (this.exit === undefined) {
      if (this.ready.hasNext || this.timers.nextDueMillis <= untilMillis) this.step()
      else if (!this.endWaits()) break
    }
    if (this.exit !== undefined || untilMillis <= this.nowMillis) return
    this.nowMillis = untilMillis
    this.eventsNow = 0
  }
}

/**
 * Rounds up to at least one microsecond: a sleep that does not advance the clock could repeat without end.
 */
const dueMillisOf = (nowMillis: number, afterMillis: number): number =>
  (Math.round(nowMillis * 1_000) + Math.max(1, Math.ceil(afterMillis * 1_000))) / 1_000

const makeClock = (timers: TimerHeap, nowMillis: () => number): Clock.Clock => {
  // The clock is read often and rarely changes, and creating big integers is expensive.
  let [knownMillis, knownNanos] = [0, 0n]
  const nanos = () => {
    const millis = nowMillis()
    if (millis !== knownMillis) {
      knownMillis = millis
      knownNanos = BigInt(Math.round(millis * 1_000_000))
    }
    return knownNanos
  }
  return {
    currentTimeMillisUnsafe: nowMillis,
    currentTimeMillis: Effect.sync(nowMillis),
    currentTimeNanosUnsafe: nanos,
    currentTimeNanos: Effect.sync(nanos),
    monotonicTimeNanosUnsafe: nanos,
    monotonicTimeNanos: Effect.sync(nanos),
    sleep: (duration) => {
      const millis = Duration.toMillis(duration)
      if (millis <= 0) return Effect.yieldNow
      if (!Number.isFinite(millis)) return Effect.never
      return Effect.callback((resume) => {
        const timer = timers.push(dueMillisOf(nowMillis(), millis), () => resume(Effect.void))
        return Effect.sync(() => timers.cancel(timer))
      }, inside)
    }
  }
}

/** The ready tasks, in one queue for each dispatcher. */
class ReadyTasks {
  private readonly rng: Rng | undefined
  private readonly queues: Array<TaskQueue> = []
  /** Index of the first queue that is not used up. */
  private first = 0
  private draws = 0

  constructor(options: Options) {
    if (options.interleave !== true) return
    this.rng = new Rng()
    this.rng.reset(hashText(`${options.seed}/order`), this.draws)
  }

  get hasNext(): boolean {
    return this.first < this.queues.length
  }

  add(queue: TaskQueue): void {
    this.queues.push(queue)
  }

  /** Returns the next task. A queue with further tasks moves to the end. */
  take(): (() => void) | undefined {
    const queue = this.rng === undefined ? this.takeFirst() : this.takeAny(this.rng)
    if (queue === undefined) return undefined
    const task = queue.tasks.shift()
    if (queue.tasks.length > 0) this.queues.push(queue)
    return task
  }

  private takeFirst(): TaskQueue | undefined {
    if (this.first < this.queues.length) return this.queues[this.first++]
    this.queues.length = 0
    this.first = 0
    return undefined
  }

  private takeAny(rng: Rng): TaskQueue | undefined {
    const { queues } = this
    const chosen = Math.floor(rng.next() * queues.length)
    const queue = queues[chosen]
    // Like `splice`, but without allocating an array.
    for (let at = chosen; at < queues.length - 1; at++) queues[at] = queues[at + 1]!
    queues.pop()
    return queue
  }
}

interface TaskQueue {
  readonly tasks: Array<() => void>
}

class SimulationScheduler implements Scheduler.Scheduler {
  readonly executionMode = "sync"
  private readonly ready: ReadyTasks
  private readonly preemptAfterSteps: number

  constructor(ready: ReadyTasks, preemptAfterSteps = defaultPreemptAfterSteps) {
    this.ready = ready
    this.preemptAfterSteps = preemptAfterSteps
  }

  shouldYield(fiber: Fiber.Fiber<unknown, unknown>): boolean {
    return fiber.currentOpCount >= this.preemptAfterSteps
  }

  makeDispatcher(): Scheduler.SchedulerDispatcher {
    const queue: TaskQueue = { tasks: [] }
    return {
      scheduleTask: (task) => {
        queue.tasks.push(task)
        if (queue.tasks.length === 1) this.ready.add(queue)
      },
      flush: () => {
        for (let task = queue.tasks.shift(); task !== undefined; task = queue.tasks.shift()) task()
      }
    }
  }
}

// --- timers --------------------------------------------------------------------------------------------

/** A scheduled timer. */
export interface Timer {
  readonly dueMillis: number
  readonly fire: () => void
  /** Position in the order in which timers were set. */
  readonly sequence: number
  isCancelled: boolean
}

/**
 * Timers by due time, then by the order in which they were set, in a binary heap. A cancelled timer stays
 * until it is due, which is cheaper than searching for it.
 */
class TimerHeap {
  private readonly heap: Array<Timer> = []
  private sequence = 0

  push(dueMillis: number, fire: () => void): Timer {
    const timer: Timer = { dueMillis, fire, sequence: this.sequence++, isCancelled: false }
    this.heap.push(timer)
    this.rise(this.heap.length - 1)
    return timer
  }

  cancel(timer: Timer): void {
    timer.isCancelled = true
  }

  /** When the first timer that was not cancelled is due; infinity if there is none. */
  get nextDueMillis(): number {
    while (this.heap[0]?.isCancelled === true) this.popFirst()
    return this.heap[0]?.dueMillis ?? Infinity
  }

  /** Removes and returns the first timer that was not cancelled. */
  pop(): Timer | undefined {
    let timer = this.popFirst()
    while (timer?.isCancelled === true) timer = this.popFirst()
    return timer
  }

  private popFirst(): Timer | undefined {
    const first = this.heap[0]
    const last = this.heap.pop()
    if (first === undefined || last === undefined || first === last) return first
    this.heap[0] = last
    this.sink()
    return first
  }

  private rise(from: number): void {
    let at = from
    while (at > 0) {
      const parent = (at - 1) >> 1
      if (isBefore(this.heap[parent]!, this.heap[at]!)) return
      this.swap(at, parent)
      at = parent
    }
  }

  private sink(): void {
    let at = 0
    while (true) {
      const first = this.firstOf(this.firstOf(at, 2 * at + 1), 2 * at + 2)
      if (first === at) return
      this.swap(at, first)
      at = first
    }
  }

  /** Returns the position of the timer that is due first; `b` may be past the end. */
  private firstOf(a: number, b: number): number {
    return b < this.heap.length && isBefore(this.heap[b]!, this.heap[a]!) ? b : a
  }

  private swap(a: number, b: number): void {
    const held = this.heap[a]!
    this.heap[a] = this.heap[b]!
    this.heap[b] = held
  }
}

const isBefore = (a: Timer, b: Timer): boolean =>
  a.dueMillis < b.dueMillis || (a.dueMillis === b.dueMillis && a.sequence < b.sequence)
