/**
 * What clusters that run beside each other have in common: the seed, the trace, the failures, and the
 * addresses of their nodes.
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
  /** Each reports what can be judged only when a moment is over, or with `isLast` only at the end. */
  readonly reviews = new Set<(isLast: boolean) => void>()
  private readonly random: Context.Context<never>

  constructor(seed: string, trace: TraceLog, random: Context.Context<never>) {
    this.random = random
    this.seed = seed
    this.trace = trace
    this.failures = new Failures(seed, trace)
  }

  /**
   * Gives a call of the test a `Random` from the seed, unless the test has provided its own. The pauses
   * between retries are random, and they are drawn in the caller's fiber.
   */
  readonly seeded = <A, E, R>(call: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.updateContext(call, (own: Context.Context<R>) => Context.merge(this.random, own))

  readonly hasFailed = (): boolean => {
    for (const review of this.reviews) review(false)
    return this.failures.first !== undefined
  }

  /** Reports what might still have turned out well, if the test had gone on. */
  conclude(): void {
    for (const review of this.reviews) review(true)
  }

  /** Dies with the first failure, if there was one. */
  readonly check: Effect.Effect<void> = Effect.suspend(() =>
    this.hasFailed() ? Effect.die(this.failures.first) : Effect.void
  )

  /** Like `check`, unless the test is already ending with that failure. */
  checkAtEnd(exit: Exit.Exit<unknown, unknown>): Effect.Effect<void> {
    const isKnown = this.hasFailed() && defectsOf(exit).includes(this.failures.first)
    return isKnown ? Effect.void : this.check
  }
}

export const make = Effect.fnUntraced(function* (seed: string, isTraced: boolean) {
  const clock = yield* Clock.Clock
  const nowMillis = () => Number(clock.monotonicTimeNanosUnsafe()) / 1_000_000
  const random = Context.make(Random.Random, yield* Random.withSeed(Random.Random, `${seed}/test`))
  return new Testbed(seed, new TraceLog(nowMillis, isTraced), Context.add(random, IsRepeatable, true))
})
