/**
 * Finds the fibers of an application that fail without anybody noticing, which Effect does not report.
 * `NodeFailures` makes one watcher each time a node starts its application. The watcher looks for two
 * problems:
 *
 * - **A fiber dies, and its defect is never observed.** A defect is _observed_ if another fiber was waiting
 *   for the exit of that very fiber, or if it is raised again in another fiber, as by `Fiber.join`,
 *   `Effect.timeout` or `Effect.all`. As a Supervisor, the watcher sees fibers start, wait and end. It also
 *   needs a Tracer, to see a defect being raised again.
 * - **A service on `Raft` stops reading `applyCh`.** A _reader_ is a fiber that has used that queue, or an
 *   ancestor of such a fiber, which could start a replacement. If the last reader ends while the node is
 *   running, the service applies no more commands. This is the only case in which an ordinary error counts,
 *   because such a loop also ends with one whenever its node stops.
 *
 * At first, either is only a suspicion, because the dead fiber may still be joined, and a new reader may
 * still appear. `review` and `conclude` report the suspicions that remain. See docs/decisions/test-kit.md.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Supervisor from "effect/Supervisor"
import * as Tracer from "effect/Tracer"

type AnyFiber = Fiber.Fiber<unknown, unknown>

export interface Options {
  /**
   * Whether the application's node is still running. Failures after its end are ignored: they are
   * consequences of it, and a real process would have exited by then.
   */
  readonly isAlive: () => boolean
  /**
   * Prepares the report of a suspected failure, with the events of the trace up to now. Calling the returned
   * function reports it. `what` completes the sentence "The app of n1 …".
   */
  readonly suspect: (what: string, cause: Cause.Cause<unknown> | undefined) => () => void
}

/** A fiber that has died. */
interface Death {
  readonly defects: ReadonlyArray<unknown>
  /** The fiber that started the dead one, and that may still join it. */
  readonly forker: AnyFiber | undefined
  readonly report: () => void
}

export class AppFailures implements Supervisor.Supervisor {
  private readonly options: Options
  /** The running fibers of the application, each with the fiber that has started it. */
  private readonly forkers = new WeakMap<AnyFiber, AnyFiber | undefined>()
  /** For each blocked fiber, the fibers whose exits it is waiting for. */
  private readonly joins = new Map<AnyFiber, ReadonlyArray<unknown>>()
  /** The deaths that have been neither observed nor reported so far. */
  private unobserved: ReadonlyArray<Death> = []
  /** The readers of `applyCh` that are still running. */
  private readonly readers = new Set<AnyFiber>()
  /** Set when the last reader has ended on its own, and cleared when a new reader appears. */
  private reportNoReader: (() => void) | undefined

  constructor(options: Options) {
    this.options = options
  }

  /** Adds this watcher to the services with which the application runs. */
  install(context: Context.Context<never>): Context.Context<never> {
    const supervisor = Context.get(context, Supervisor.Supervisor)
    const outer = Context.get(context, Tracer.Tracer)
    const tracer: Tracer.Tracer = {
      span: (options) => outer.span(options),
      // Effect calls this hook for every step of a fiber, and expects it to evaluate that step. A fiber that
      // raises a defect again evaluates an Exit with that defect.
      context: (primitive, fiber) => {
        if (this.unobserved.length > 0 && Exit.isExit(primitive)) this.markObserved(primitive)
        return outer.context ? outer.context(primitive, fiber) : primitive["~effect/Effect/evaluate"](fiber)
      }
    }
    return context.pipe(
      Context.add(Supervisor.Supervisor, supervisor ? Supervisor.combine(supervisor, this) : this),
      Context.add(Tracer.Tracer, tracer)
    )
  }

  /**
   * Wraps `applyCh`, so that each fiber that touches the queue is recorded as a reader. The Supervisor's
   * `onBlock` would miss a reader that finds a message waiting, because that reader does not block.
   */
  watchReaders<Queue extends object>(applyCh: Queue): Queue {
    return new Proxy(applyCh, {
      get: (target, key) => {
        this.addCurrentFiberToReaders()
        return target[key as keyof Queue]
      }
    })
  }

  /** Records the current fiber as a reader, and also its ancestors, as far as they run in the application. */
  private addCurrentFiberToReaders(): void {
    let fiber = Fiber.getCurrent()
    while (fiber && this.forkers.has(fiber) && !this.readers.has(fiber)) {
      this.readers.add(fiber)
      this.reportNoReader = undefined
      fiber = this.forkers.get(fiber)
    }
  }

  onStart(fiber: AnyFiber, parent: AnyFiber | undefined): void {
    // Effect gives no parent for the fibers of a race or a FiberSet. The fiber that starts them is the
    // current one.
    this.forkers.set(fiber, parent ?? Fiber.getCurrent())
  }

  /**
   * Records a wait for one fiber, as in `Fiber.await`, or for an array of them, as in `Fiber.awaitAll`. A
   * race waits for a Set of fibers. That wait is left out on purpose, because a race may drop their defects.
   */
  onBlock(fiber: AnyFiber, blockedOn: object | undefined): void {
    if (Fiber.isFiber(blockedOn)) this.joins.set(fiber, [blockedOn])
    else if (Array.isArray(blockedOn)) this.joins.set(fiber, blockedOn)
  }

  onUnblock(fiber: AnyFiber): void {
    this.joins.delete(fiber)
  }

  /**
   * Raises a suspicion if the fiber has died while nobody waited for it, or else if it was the last reader.
   */
  onEnd(fiber: AnyFiber, exit: Exit.Exit<unknown, unknown>): void {
    const forker = this.forkers.get(fiber)
    this.forkers.delete(fiber)
    const wasReader = this.readers.delete(fiber)
    const wasLastReader = wasReader && this.readers.size === 0
    const hasDied = Exit.hasDies(exit)
    if (!hasDied && !wasLastReader) return
    if (!this.options.isAlive()) return

    const cause = Exit.isFailure(exit) ? exit.cause : undefined
    if (hasDied && !this.isAwaited(fiber)) {
      const report = this.options.suspect("has a fiber that died", cause)
      this.unobserved = [...this.unobserved, { defects: defectsOf(exit), forker, report }]
      return
    }
    // An interrupted reader is not a failure, because that is how a service pauses its apply loop.
    if (wasLastReader && !Exit.hasInterrupts(exit)) {
      const advice = cause
        ? ""
        : ".\nIf the reading fiber catches its own failure, pass that on with the `failure` option"
      this.reportNoReader = this.options.suspect(`has no fiber left that reads applyCh${advice}`, cause)
    }
  }

  /**
   * Reports the unobserved deaths whose forkers have ended, and so can no longer join them. Call it only when
   * everything at the current virtual time has happened, so that a defect is not reported on its way to
   * another fiber.
   */
  review(): void {
    if (this.unobserved.length > 0)
      this.reportDeaths(({ forker }) => forker === undefined || forker.pollUnsafe() !== undefined)
  }

  /** Reports all remaining suspicions. Call it when the application or the test has ended. */
  conclude(): void {
    this.reportDeaths(() => true)
    this.reportNoReader?.()
  }

  private isAwaited(fiber: AnyFiber): boolean {
    return Array.from(this.joins.values()).some((awaited) => awaited.includes(fiber))
  }

  private reportDeaths(shouldReport: (death: Death) => boolean): void {
    const toReport = this.unobserved.filter(shouldReport)
    this.unobserved = this.unobserved.filter((death) => !toReport.includes(death))
    for (const { report } of toReport) report()
  }

  /** A fiber of the application is continuing with `exit`, so the defects in that exit have been observed. */
  private markObserved(exit: Exit.Exit<unknown, unknown>): void {
    const raised = defectsOf(exit)
    this.unobserved = this.unobserved.filter(
      ({ defects }) => !defects.some((defect) => raised.includes(defect))
    )
  }
}

export const defectsOf = (exit: Exit.Exit<unknown, unknown>): ReadonlyArray<unknown> =>
  Exit.isSuccess(exit) ? [] : exit.cause.reasons.filter(Cause.isDieReason).map(({ defect }) => defect)
