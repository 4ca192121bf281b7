/**
 * A _testbed_ holds what the clusters of one test or one simulated run share: the seed, the trace, the first
 * failure, and the nodes and clients that can call each other. A cluster gets a testbed of its own, unless it
 * is started beside another one.
 *
 * The checks run inside the nodes, where they cannot fail the test directly. So they record a failure in
 * `failures`, and the test dies with it when it next runs `check`, as its waits do.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Random from "effect/Random"
import { IsRepeatable } from "@effect-raft/core/unstable"
import type { Host, Network } from "../network/Rpc.ts"
import { defectsOf } from "./AppFailures.ts"
import { Failures } from "./Failures.ts"
import { TraceLog } from "./TraceLog.ts"

export class Testbed {
  readonly seed: string
  readonly trace: TraceLog
  readonly failures: Failures
  /** The nodes of all clusters, by address: `n1`, or `g1/n1` in the group `g1`. */
  readonly hosts = new Map<string, Host>()
  /** The clients that call those nodes, by name. */
  readonly clients = new Map<string, Network["Service"]>()
  /**
   * Checks that cannot decide at once whether something is a failure. For example, a fiber that has died is
   * no failure if another fiber joins it later. Each review adds to `failures` what has become certain. With
   * `isLast`, it also adds what is still undecided.
   */
  readonly reviews = new Set<(isLast: boolean) => void>()
  /** The services that `seeded` provides: a seeded `Random`, and `IsRepeatable`. */
  private readonly seededServices: Context.Context<never>

  constructor(seed: string, trace: TraceLog, seededServices: Context.Context<never>) {
    this.seededServices = seededServices
    this.seed = seed
    this.trace = trace
    this.failures = new Failures(seed, trace)
  }

  /**
   * Runs a call that the test makes with a `Random` from the seed, unless the test has provided its own. A
   * call draws the pauses between its retries in the caller's fiber, so otherwise the same seed would not
   * give the same run.
   */
  readonly seeded = <A, E, R>(call: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.updateContext(call, (own: Context.Context<R>) => Context.merge(this.seededServices, own))

  /** Runs the reviews, and returns whether any failure has been recorded. */
  readonly hasFailed = (): boolean => {
    for (const review of this.reviews) review(false)
    return this.failures.first !== undefined
  }

  /** Runs the reviews for the last time, so that they also report what is still undecided. */
  conclude(): void {
    for (const review of this.reviews) review(true)
  }

  /** Dies with the first failure, if there was one. */
  readonly check: Effect.Effect<void> = Effect.suspend(() =>
    this.hasFailed() ? Effect.die(this.failures.first) : Effect.void
  )

  /**
   * Like `check`, for a finalizer. If the test is already dying with that failure, it is not raised twice.
   */
  checkAtEnd(exit: Exit.Exit<unknown, unknown>): Effect.Effect<void> {
    const isAlreadyRaised = this.hasFailed() && defectsOf(exit).includes(this.failures.first)
    return isAlreadyRaised ? Effect.void : this.check
  }
}

/**
 * Makes a testbed whose trace takes its times from the current clock. Without `isTraced`, the trace stays
 * empty.
 */
export const make = Effect.fnUntraced(function* (seed: string, isTraced: boolean) {
  const clock = yield* Clock.Clock
  const nowMillis = () => Number(clock.monotonicTimeNanosUnsafe()) / 1_000_000
  const random = yield* Random.withSeed(Random.Random, `${seed}/test`)
  const seededServices = Context.add(Context.make(Random.Random, random), IsRepeatable, true)
  return new Testbed(seed, new TraceLog(nowMillis, isTraced), seededServices)
})
