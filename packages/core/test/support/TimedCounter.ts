/**
 * Runs a counter on one real node, on virtual time, for the tests of slow live queries.
 *
 * The counter's only query, `Get`, takes as long as its payload says. It moves the virtual clock forward
 * synchronously, so nothing else runs during that time, as if the query had blocked the event loop.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import * as StateMachine from "../../src/StateMachine.ts"
import type { Machine } from "../../src/internal/machines/definition/Machine.ts"

/** The payload of the query `Get`. Queries with equal payloads share their runs. */
export interface Query {
  /** Keeps queries with the same costs apart. */
  readonly id: number
  /** How long the query's handler takes. */
  readonly millis: number
  /** How long its `allow` rule takes. Default: 0. */
  readonly ruleMillis?: number
}

/** Whether the subscribers are in the node's process (`cluster.at`), or remote clients (`cluster.remote`). */
export type Via = "at" | "remote"

/** What the counter's queries have done so far. */
interface Work {
  /** The time that all queries and rules have taken. */
  spentMillis: number
  /** How often a query's handler has run. */
  runs: number
  /** The next run of a query without a cost takes this long instead, as if the garbage collector ran. */
  nextPauseMillis: number
}

/** The running counter. */
export interface TimedCounter {
  /** Adds 1 to the count, which outdates every query. */
  readonly Add: () => Effect.Effect<unknown, unknown>
  /** Makes the `allow` rule of `Get` deny every caller from now on. */
  readonly Ban: () => Effect.Effect<unknown, unknown>
  /** Follows `Get` as a live query. */
  readonly changes: (query: Query) => Stream.Stream<number, unknown>
  /** Encodes queries and decodes answers, for a client that speaks the protocol itself. */
  readonly machine: Machine
  readonly work: Work
}

/** Adding to `nowMillis` makes virtual time pass. */
interface VirtualTime {
  nowMillis: number
}

type TestEffect = Effect.Effect<unknown, unknown, Scope.Scope>

/** Makes a test function that starts the counter, and runs `body` with it. */
export const simulate =
  (via: Via, body: (counter: TimedCounter) => Generator<TestEffect, void, never>) => () =>
    runOnVirtualTime((time) => Effect.flatMap(start(via, time), (counter) => Effect.gen(() => body(counter))))

/** Runs `test` to its end, and throws if it fails. */
const runOnVirtualTime = (test: (time: VirtualTime) => TestEffect): void => {
  // The time belongs to the execution, which exists only once the program has started. So the program begins
  // by waiting for it.
  const time = Deferred.makeUnsafe<VirtualTime>()
  const program = Deferred.await(time).pipe(
    Effect.flatMap(test),
    Effect.scoped,
    Effect.provideService(References.MinimumLogLevel, "Error")
  )
  const execution = VirtualRuntime.start(program, { seed: "1" })
  Deferred.doneUnsafe(time, Effect.succeed(execution))

  while (execution.exit === undefined) {
    const hasProgressed = execution.step()
    if (!hasProgressed) break
  }
  Effect.runSync(execution.exit ?? Effect.die(new VirtualRuntime.Stuck(execution.nowMillis)))
}

/** Starts a cluster of one node with the default configuration, and waits until that node leads. */
const start = Effect.fnUntraced(function* (via: Via, time: VirtualTime) {
  const work: Work = { spentMillis: 0, runs: 0, nextPauseMillis: 0 }
  const Counter = defineCounter(time, work)
  const cluster = yield* TestCluster.make(Counter, { size: 1, seed: "1" })
  const nodeId = yield* cluster.awaitLeader()
  const { Add, Ban } = cluster.at(nodeId)
  const { Get } = via === "remote" ? cluster.remote(Counter, nodeId) : cluster.at(nodeId)
  const counter: TimedCounter = { Add, Ban, changes: Get.changes, machine: Counter.internals.machine, work }
  return counter
})

/** Defines the state machine. Its query moves `time` forward, and records that in `work`. */
const defineCounter = (time: VirtualTime, work: Work) => {
  const spend = (millis: number): void => {
    time.nowMillis += millis
    work.spentMillis += millis
  }
  const Get = {
    payload: { id: Schema.Int, millis: Schema.Finite, ruleMillis: Schema.optionalKey(Schema.Finite) },
    success: Schema.Int,
    allow: ({ isBanned }: { readonly isBanned: boolean }, { ruleMillis = 0 }: Query) => {
      spend(ruleMillis)
      return !isBanned
    },
    read: ({ count }: { readonly count: number }, { millis }: Query) => {
      work.runs++
      if (millis > 0) {
        spend(millis)
      } else {
        spend(work.nextPauseMillis)
        work.nextPauseMillis = 0
      }
      return count
    }
  }
  class Counter extends StateMachine.Service<Counter>()("test/Counter", {
    state: Schema.Struct({ count: Schema.Int, isBanned: Schema.Boolean }),
    initial: { count: 0, isBanned: false },
    commands: {
      Add: { apply: (state) => ({ state: { ...state, count: state.count + 1 } }) },
      Ban: { apply: (state) => ({ state: { ...state, isBanned: true } }) }
    },
    queries: { Get }
  }) {}
  return Counter
}

/** How long `repeatFor` and `writeFor` sleep after each step. */
export const stepIntervalMillis = 10

/** Repeats `step` for `millis`. Returns the share of that time that queries and rules have taken. */
export const repeatFor = Effect.fnUntraced(function* (
  { work }: TimedCounter,
  millis: number,
  step: TestEffect
) {
  const clock = yield* Clock.Clock
  const beganMillis = clock.currentTimeMillisUnsafe()
  const elapsedMillis = () => clock.currentTimeMillisUnsafe() - beganMillis
  const spentBeforeMillis = work.spentMillis
  while (elapsedMillis() < millis) yield* Effect.andThen(step, Effect.sleep(stepIntervalMillis))
  return (work.spentMillis - spentBeforeMillis) / elapsedMillis()
})

/** Keeps adding 1 to the count for `millis`. Returns the same share as `repeatFor`. */
export const writeFor = (counter: TimedCounter, millis: number) => repeatFor(counter, millis, counter.Add())
