/** What the nodes of the model test share with each other and with the test. It outlives their crashes. */
import type { Rng } from "@effect-raft/testing/internal/Rng"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as DurableDeferred from "effect/workflow/DurableDeferred"
import { type Entry, type Event, type StepOfRun, toId } from "./History.ts"
import type { Scenario } from "./Scenario.ts"

export class World {
  readonly scenario: Scenario
  readonly rng: Rng
  readonly history: Array<Entry> = []
  /** The approvals that workflows have asked for, and have not got yet, by `toId`. */
  readonly openApprovals = new Map<string, StepOfRun & { readonly token: DurableDeferred.Token }>()
  /** The steps for which the provider has charged, and has not refunded, by `toId`. */
  readonly charges = new Set<string>()
  /** How often the provider has been called for each step, by `toId`. */
  readonly callCounts = new Map<string, number>()
  /** The runs whose function has failed in its latest execution, instead of suspending or succeeding. */
  readonly failedRuns = new Set<string>()
  /** Whether this is the lagging follower, and the leader has applied more entries. `Nodes.ts` sets it. */
  isBehind: (nodeId: string) => boolean = () => false
  /** How often each situation has occurred. */
  readonly counts = new Map<string, number>()
  private serial = 0
  private readonly firstReachedMillis = new Map<string, number>()

  constructor(scenario: Scenario, rng: Rng) {
    this.scenario = scenario
    this.rng = rng
  }

  /** Returns another number each time. */
  nextSerial(): number {
    this.serial += 1
    return this.serial
  }

  count(situation: string): void {
    this.counts.set(situation, (this.counts.get(situation) ?? 0) + 1)
  }

  /**
   * When the workflow has first reached this step. A runner may have read the request of that execution
   * before a deletion, and then executes it as soon as a replay reaches the step.
   */
  noteReached(at: StepOfRun): Effect.Effect<number> {
    return Effect.map(Clock.currentTimeMillis, (millis) =>
      this.firstReachedMillis.getOrInsert(toId(at), millis)
    )
  }

  record(event: Event): Effect.Effect<void> {
    return Effect.map(Clock.currentTimeMillis, (millis) => {
      this.history.push({ ...event, millis: Math.floor(millis) })
    })
  }

  /** Records a call at the place in the history where it has begun. */
  recordCall<E>(call: Effect.Effect<Event, E>): Effect.Effect<void, E> {
    const { history } = this
    return Effect.gen(function* () {
      const position = history.length
      const millis = yield* Clock.currentTimeMillis
      history.splice(position, 0, { ...(yield* call), millis: Math.floor(millis) })
    })
  }

  /** Runs a step, and records the result that the workflow gets. */
  recordResult<R>(at: StepOfRun, step: Effect.Effect<string, string, R>): Effect.Effect<string, string, R> {
    return step.pipe(
      Effect.tap((result) => this.record({ _tag: "Got", ...at, result, isSuccess: true })),
      Effect.tapError((result) => this.record({ _tag: "Got", ...at, result, isSuccess: false }))
    )
  }
}
