/**
 * Finds the fibers of an application that fail without anybody noticing. Effect does not report those.
 *
 * A defect is *observed* if another fiber was waiting for its fiber, or if it is raised again in another fiber, as by a later
 * `Fiber.join`. A Supervisor sees the first, and a Tracer the second. The Supervisor alone is not enough: `Effect.timeout` and
 * `Effect.all` do not wait for a fiber that dies in its first step.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Supervisor from "effect/Supervisor"
import * as Tracer from "effect/Tracer"

type AnyFiber = Fiber.Fiber<unknown, unknown>

export interface Options {
  /** A queue that the application has to go on reading. */
  readonly applyCh: object | undefined
  /** Whether its node still runs. What fails afterwards is a consequence, and a real process would have exited. */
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
  private readonly forkers = new WeakMap<AnyFiber, AnyFiber>()
  /** What each blocked fiber waits for, if that is a fiber or a collection. */
  private readonly joins = new Map<AnyFiber, AnyFiber | Iterable<unknown>>()
  private unobserved: ReadonlyArray<Defect> = []
  /** The fiber that has last waited for `applyCh`. */
  private reader: AnyFiber | undefined
  /** Set while that fiber has ended, and no other has taken over. */
  private reportReader: (() => void) | undefined
  /** A reported defect is the likely reason why the reader has ended, and the test may expect it. */
  private hasReported = false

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

  onStart(fiber: AnyFiber, forker: AnyFiber | undefined): void {
    if (forker !== undefined) this.forkers.set(fiber, forker)
  }

  onBlock(fiber: AnyFiber, on: object | undefined): void {
    if (Fiber.isFiber(on) || Array.isArray(on) || on instanceof Set) this.joins.set(fiber, on)
    else if (on !== undefined && on === this.options.applyCh)
      [this.reader, this.reportReader] = [fiber, undefined]
  }

  onUnblock(fiber: AnyFiber): void {
    this.joins.delete(fiber)
  }

  onEnd(fiber: AnyFiber, exit: Exit.Exit<unknown, unknown>): void {
    const hasDied = Exit.hasDies(exit)
    const wasReading = fiber === this.reader && !Exit.hasInterrupts(exit)
    if (!(hasDied || wasReading) || !this.options.isAlive() || this.isAwaited(fiber)) return
    const cause = Exit.isFailure(exit) ? exit.cause : undefined
    if (hasDied) {
      const report = this.options.suspect("has a fiber that has died", cause)
      this.unobserved = [
        ...this.unobserved,
        { defects: defectsOf(exit), forker: this.forkers.get(fiber), report }
      ]
    } else {
      const advice = cause
        ? ""
        : ".\nIf the fiber that did catches its cause, pass it on with the option `failure`"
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
    if (!this.hasReported) this.reportReader?.()
  }

  private reportDefects(isFinal: (defect: Defect) => boolean): void {
    const final = this.unobserved.filter(isFinal)
    this.unobserved = this.unobserved.filter((defect) => !final.includes(defect))
    this.hasReported ||= final.length > 0
    for (const { report } of final) report()
  }

  private isAwaited(fiber: AnyFiber): boolean {
    return Array.from(this.joins.values()).some((on) =>
      Fiber.isFiber(on) ? on === fiber : Array.from(on).includes(fiber)
    )
  }

  /** Some fiber of the application goes on with this exit. */
  private onExit(exit: Exit.Exit<unknown, unknown>): void {
    const raised = defectsOf(exit)
    this.unobserved = this.unobserved.filter(({ defects }) => !defects.some((one) => raised.includes(one)))
  }
}

export const defectsOf = (exit: Exit.Exit<unknown, unknown>): ReadonlyArray<unknown> =>
  Exit.isSuccess(exit) ? [] : exit.cause.reasons.filter(Cause.isDieReason).map(({ defect }) => defect)
