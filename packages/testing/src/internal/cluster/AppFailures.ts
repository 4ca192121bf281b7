/**
 * Finds the fibers of an application that fail without anybody noticing. Effect does not report those.
 *
 * A defect is _observed_ if it is raised again in another fiber, as by `Fiber.join`, `Effect.timeout` or
 * `Effect.all`, or if another fiber was waiting for that very fiber's exit. A Supervisor sees a fiber die and
 * wait, and a Tracer sees a defect being raised.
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
   * Whether its node still runs. What fails afterwards is a consequence, and a real process would have
   * exited.
   */
  readonly isAlive: () => boolean
  /** Describes a failure with the events up to now. It is reported if the returned function is called. */
  readonly suspect: (what: string, cause: Cause.Cause<unknown> | undefined) => () => void
}

interface Defect {
  readonly defects: ReadonlyArray<unknown>
  readonly forker: AnyFiber | undefined
  readonly report: () => void
}

export class AppFailures implements Supervisor.Supervisor {
  private readonly options: Options
  /** The running fibers of the application, each with the fiber that has started it. */
  private readonly forkers = new WeakMap<AnyFiber, AnyFiber | undefined>()
  /** The fibers for whose exits each blocked fiber waits. */
  private readonly joins = new Map<AnyFiber, ReadonlyArray<unknown>>()
  private unobserved: ReadonlyArray<Defect> = []
  /** The running fibers that have used `applyCh`, or have started one that has. */
  private readonly readers = new Set<AnyFiber>()
  /** Set while the last of those has ended by itself. */
  private reportReader: (() => void) | undefined

  constructor(options: Options) {
    this.options = options
  }

  /** Adds this watcher to the services with which the application runs. */
  install(context: Context.Context<never>): Context.Context<never> {
    const supervisor = Context.get(context, Supervisor.Supervisor)
    const outer = Context.get(context, Tracer.Tracer)
    const tracer: Tracer.Tracer = {
      span: (options) => outer.span(options),
      context: (primitive, fiber) => {
        if (this.unobserved.length > 0 && Exit.isExit(primitive)) this.onExit(primitive)
        return outer.context ? outer.context(primitive, fiber) : primitive["~effect/Effect/evaluate"](fiber)
      }
    }
    return context.pipe(
      Context.add(Supervisor.Supervisor, supervisor ? Supervisor.combine(supervisor, this) : this),
      Context.add(Tracer.Tracer, tracer)
    )
  }

  /**
   * The same queue, whose readers are noted. A Supervisor would miss one that finds a message waiting, and so
   * never blocks.
   */
  watchReaders<Queue extends object>(applyCh: Queue): Queue {
    return new Proxy(applyCh, {
      get: (target, key) => {
        let fiber = Fiber.getCurrent()
        for (
          ;
          fiber && this.forkers.has(fiber) && !this.readers.has(fiber);
          fiber = this.forkers.get(fiber)
        ) {
          this.readers.add(fiber)
          this.reportReader = undefined
        }
        return target[key as keyof Queue]
      }
    })
  }

  onStart(fiber: AnyFiber, forker: AnyFiber | undefined): void {
    // The fibers of a race or a FiberSet have no parent.
    this.forkers.set(fiber, forker ?? Fiber.getCurrent())
  }

  /** A race waits for a Set of fibers, and may drop their defects. */
  onBlock(fiber: AnyFiber, on: object | undefined): void {
    if (Fiber.isFiber(on) || Array.isArray(on)) this.joins.set(fiber, Array.isArray(on) ? on : [on])
  }

  onUnblock(fiber: AnyFiber): void {
    this.joins.delete(fiber)
  }

  onEnd(fiber: AnyFiber, exit: Exit.Exit<unknown, unknown>): void {
    const forker = this.forkers.get(fiber)
    this.forkers.delete(fiber)
    const wasLastReader = this.readers.delete(fiber) && this.readers.size === 0
    const hasDied = Exit.hasDies(exit)
    if (!(hasDied || wasLastReader) || !this.options.isAlive()) return
    const cause = Exit.isFailure(exit) ? exit.cause : undefined
    if (hasDied && !Array.from(this.joins.values()).some((fibers) => fibers.includes(fiber))) {
      const report = this.options.suspect("has a fiber that died", cause)
      this.unobserved = [...this.unobserved, { defects: defectsOf(exit), forker, report }]
    } else if (wasLastReader && !Exit.hasInterrupts(exit)) {
      // An interruption is how a service pauses its loop.
      const advice = cause
        ? ""
        : ".\nIf the reading fiber catches its own failure, pass that on with the `failure` option"
      this.reportReader = this.options.suspect(`has no fiber left that reads applyCh${advice}`, cause)
    }
  }

  /** Reports the defects that their forkers can no longer observe. Call it when a moment is over. */
  review(): void {
    if (this.unobserved.length > 0)
      this.reportDefects(({ forker }) => forker === undefined || forker.pollUnsafe() !== undefined)
  }

  /** Reports all that is left. Call it when the application has ended. */
  conclude(): void {
    this.reportDefects(() => true)
    this.reportReader?.()
  }

  private reportDefects(isFinal: (defect: Defect) => boolean): void {
    const final = this.unobserved.filter(isFinal)
    this.unobserved = this.unobserved.filter((defect) => !final.includes(defect))
    for (const { report } of final) report()
  }

  /** Some fiber of the application continues with this exit. */
  private onExit(exit: Exit.Exit<unknown, unknown>): void {
    const raised = defectsOf(exit)
    this.unobserved = this.unobserved.filter(({ defects }) => !defects.some((one) => raised.includes(one)))
  }
}

export const defectsOf = (exit: Exit.Exit<unknown, unknown>): ReadonlyArray<unknown> =>
  Exit.isSuccess(exit) ? [] : exit.cause.reasons.filter(Cause.isDieReason).map(({ defect }) => defect)
