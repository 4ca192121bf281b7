/**
 * The scheduler of `VirtualRuntime`. It runs nothing by itself: it collects the tasks of fibers in
 * `ReadyTasks`, from which the runtime takes them one at a time.
 *
 * Effect hands each task to a _dispatcher_ of the scheduler, and the tasks of one dispatcher always keep
 * their order. With `interleave`, the order between dispatchers is derived from the seed.
 */
import type * as Fiber from "effect/Fiber"
import type * as Scheduler from "effect/Scheduler"
import { hashText, Rng } from "../Rng.ts"

/**
 * The tasks that are ready to run. Each dispatcher has its own queue of them, and this class decides which
 * queue is served next: each in turn, or a random one with `interleave`.
 */
export class ReadyTasks {
  /** Chooses the next queue. It is `undefined` without `interleave`. */
  private readonly rng: Rng | undefined
  /** The queues that wait to be served, from `nextIndex` on. */
  private readonly queues: Array<TaskQueue> = []
  /**
   * The queues before this index have been served. Advancing it avoids shifting the array, which is cleared
   * once it is used up. With `interleave`, it stays 0.
   */
  private nextIndex = 0

  constructor(options: { readonly seed: string; readonly interleave?: boolean }) {
    if (options.interleave !== true) return
    this.rng = new Rng()
    this.rng.reset(hashText(`${options.seed}/order`), 0)
  }

  get hasNext(): boolean {
    return this.nextIndex < this.queues.length
  }

  add(queue: TaskQueue): void {
    this.queues.push(queue)
  }

  /** Removes and returns the next task. If its queue has further tasks, the queue goes to the back. */
  take(): (() => void) | undefined {
    const queue = this.rng === undefined ? this.takeFirst() : this.takeAny(this.rng)
    if (queue === undefined) return undefined
    const task = queue.tasks.shift()
    // The queue is empty if its dispatcher was flushed while it waited.
    if (task === undefined) return this.take()
    if (queue.tasks.length > 0) this.queues.push(queue)
    return task
  }

  private takeFirst(): TaskQueue | undefined {
    if (this.nextIndex < this.queues.length) {
      const queue = this.queues[this.nextIndex]
      this.nextIndex += 1
      return queue
    }
    this.queues.length = 0
    this.nextIndex = 0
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

/** Collects tasks in `ReadyTasks` instead of handing them to the event loop. It ignores their priorities. */
export class SimulationScheduler implements Scheduler.Scheduler {
  readonly executionMode = "sync"
  private readonly ready: ReadyTasks
  private readonly preemptAfterSteps: number

  constructor(ready: ReadyTasks, preemptAfterSteps: number) {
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
        // A queue that already had tasks is already waiting to be served.
        if (queue.tasks.length === 1) this.ready.add(queue)
      },
      flush: () => {
        for (let task = queue.tasks.shift(); task !== undefined; task = queue.tasks.shift()) task()
      }
    }
  }
}
