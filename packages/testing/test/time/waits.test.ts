/** Time has one mover, and each wait ends at the moment at which its condition holds. */
import { StateMachine } from "@effect-raft/core"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as VirtualRuntime from "../../src/internal/time/VirtualRuntime.ts"
import * as RaftTest from "../../src/RaftTest.ts"
import * as Notebook from "../support/Notebook.ts"
import { includesSlow, sample } from "../../../../tools/vitest/Scale.ts"

class Counter extends StateMachine.Service<Counter>()("Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
}) {}
type Cluster = RaftTest.Cluster<typeof Counter>

const now = Clock.currentTimeMillis
const millisOf = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.flatMap(now, (before) =>
    Effect.map(Effect.andThen(effect, now), (after) => Math.round((after - before) * 1000) / 1000)
  )

/** A command at the leader takes exactly 2 ms. */
const start = Effect.gen(function* () {
  const cluster = yield* RaftTest.make(Counter, { network: { requestDelay: [2, 2] } })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance("1 second")
  return { cluster, leader }
})

const movers: ReadonlyArray<readonly [string, (cluster: Cluster) => Effect.Effect<unknown, unknown>]> = [
  ["advance", (cluster) => cluster.advance("10 seconds")],
  ["drive", (cluster) => cluster.drive(Effect.sleep("10 seconds"), { within: "1 minute" })],
  ["TestClock.adjust", () => TestClock.adjust("10 seconds")],
  ["many calls of TestClock.adjust", () => Effect.replicateEffect(TestClock.adjust("125 millis"), 80)]
]

describe.each(sample(movers))("while %s lets ten seconds pass", (_, move) => {
  if (includesSlow)
    it.effect("forked callers go on, and each call takes as long as it would alone", () =>
      Effect.gen(function* () {
        const { cluster, leader } = yield* start
        const durations: Array<number> = []
        const call = Effect.map(millisOf(cluster.at(Counter, leader).Add()), (millis) =>
          durations.push(millis)
        )
        for (const pause of [48, 98]) yield* Effect.forkChild(Effect.forever(Effect.delay(call, pause)))
        assert.strictEqual(yield* millisOf(move(cluster)), 10_000)
        // The last calls end at the same moment.
        yield* cluster.advance(0)
        assert.strictEqual(durations.length, 200 + 100)
        assert.deepEqual(new Set(durations), new Set([2]))
      })
    )

  it.effect(
    "until, drive and advance end at their own moments, and a wait that is in vain at its deadline",
    () =>
      Effect.gen(function* () {
        const { cluster } = yield* start
        let isSet = false
        yield* Effect.forkChild(
          Effect.delay(
            Effect.sync(() => (isSet = true)),
            1234.5
          )
        )
        const waits = [
          cluster.until("it is set", () => isSet),
          cluster.drive(Effect.sleep(777)),
          cluster.advance(3333),
          Effect.flip(cluster.until("never", () => false, { within: 4321 }))
        ]
        const waiting = yield* Effect.forEach(waits, (wait) =>
          Effect.forkChild(millisOf<unknown, unknown>(wait))
        )
        assert.strictEqual(yield* millisOf(move(cluster)), 10_000)
        assert.deepEqual(yield* Fiber.joinAll(waiting), [1234.5, 777, 3333, 4321])
      })
  )
})

it.effect("four clusters that advance by a second at once move the clock by one", () =>
  Effect.gen(function* () {
    const clusters = yield* Effect.replicateEffect(RaftTest.make(Counter), 4)
    const all = Effect.forEach(clusters, (cluster) => cluster.advance("1 second"), { concurrency: 4 })
    assert.strictEqual(yield* millisOf(all), 1000)
  })
)

it.effect("a call that needs no timer takes no time, and the clock stands still when nobody waits", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    yield* Effect.replicateEffect(cluster.client(Counter).Add(), 20)
    yield* Fiber.interrupt(yield* Effect.forkChild(cluster.advance("1 hour"), { startImmediately: true }))
    yield* Effect.replicateEffect(Effect.yieldNow, 100)
    assert.strictEqual(yield* now, 0)
  })
)

it.effect("advance also runs the timers that are due at its end, and all that follows from them", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const late = Effect.andThen(Effect.sleep(500), Effect.sleep(500))
    yield* Effect.forkChild(Effect.andThen(late, cluster.client(Counter).Add()))
    yield* cluster.advance("1 second")
    assert.strictEqual(cluster.stateOf(Counter, yield* cluster.awaitLeader()), 1)
  })
)

it.effect("a condition that throws fails its own wait, and no other", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    let calls = 0
    const other = yield* Effect.forkChild(millisOf(cluster.advance(500)))
    const broken = cluster.until("broken", () => (calls++ < 2 ? false : assert.fail("my mistake")))
    assert.include(yield* Notebook.outcomeOf(broken), "my mistake")
    assert.strictEqual(yield* Fiber.join(other), 500)
  })
)

if (includesSlow)
  it.effect("a loop of calls that keeps the clock from moving fails, and says what to do", () =>
    Effect.gen(function* () {
      const outcome = yield* Notebook.outcomeOf(
        Effect.gen(function* () {
          const cluster = yield* RaftTest.make(Counter, { trace: false })
          yield* Effect.forkChild(Effect.forever(cluster.client(Counter).Add()))
          yield* cluster.advance("1 second")
        })
      )
      assert.match(outcome, /The clock cannot advance past 0 ms.* add an Effect.sleep/)
    })
  )

it.effect("a duration that would never end is refused", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 1 })
    for (const duration of [NaN, Infinity, -1])
      assert.include(yield* Notebook.outcomeOf(cluster.advance(duration)), "expected a finite duration")
  })
)

it.live("a cluster on the real clock says that it needs a TestClock", () =>
  Effect.map(Notebook.outcomeOf(RaftTest.make(Counter)), (outcome) =>
    assert.include(outcome, "needs a TestClock")
  )
)

it("in a simulation too, a wait ends at the moment at which its condition holds", () => {
  const program = Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const never = Effect.flip(cluster.until("never", () => false, { within: 33 }))
    return [yield* millisOf(cluster.drive(Effect.sleep(7.5))), yield* millisOf(never)]
  })
  const { exit } = VirtualRuntime.run(Effect.scoped(program), { seed: "1" })
  assert.deepEqual(Effect.runSync(exit), [7.5, 33])
})

describe("a process that stands still does not change the run", () => {
  /** The limit of this clock is short, so that the test need not stand still for over a second. */
  const impatient = TestClock.layer({ warningDelay: "20 millis" })

  const traceOf = (stillMillis: number, move: (cluster: RaftTest.ClusterControl) => Effect.Effect<void>) =>
    Effect.gen(function* () {
      // The first step after the timer runs before the clock looks at its limit, and the others after it.
      const standStill = Effect.sync(() =>
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, stillMillis)
      )
      const work = Effect.all([Effect.yieldNow, standStill, Effect.replicateEffect(Effect.yieldNow, 20)])
      const cluster = yield* RaftTest.makeService(Layer.empty)
      yield* Effect.forkChild(Effect.delay(Effect.andThen(work, cluster.note("slow")), 10))
      yield* Effect.forkChild(Effect.delay(cluster.note("at the same time"), 10))
      yield* Effect.forkChild(Effect.delay(cluster.note("later"), 11))
      yield* move(cluster)
      return cluster.trace().filter((line) => line.includes(" test "))
    }).pipe(Effect.scoped)

  it.effect("that the kit moves", () =>
    Effect.gen(function* () {
      const run = (millis: number) =>
        Effect.provide(
          traceOf(millis, (cluster) => cluster.advance(50)),
          impatient,
          { local: true }
        )
      assert.deepEqual(yield* run(60), yield* run(0))
    })
  )

  if (includesSlow)
    it.effect("that the test moves on layerClock", () =>
      Effect.gen(function* () {
        const run = (millis: number) =>
          Effect.provide(
            traceOf(millis, () => TestClock.adjust(50)),
            RaftTest.layerClock
          )
        assert.deepEqual(yield* run(1100), yield* run(0))
      })
    )
})

describe("time passes for what the kit has to wait for", () => {
  it.effect("the finalizer of a call that drive gives up on", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      const slow = Effect.ensuring(Effect.never, Effect.sleep(7))
      const error = yield* Effect.flip(cluster.drive(slow, { within: 100 }))
      assert.match(error.message, /^Timed out after 100 ms .* until the call ends\nseed: 1\n[^]*RoleChanged/)
      assert.strictEqual(yield* now, 107)
    })
  )

  it.effect("a start that writes to a slow disk", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter, { size: 1 })
      yield* Effect.andThen(cluster.wipe("n1"), cluster.disk("n1").setWriteLatency(10))
      assert.isAtLeast(yield* millisOf(cluster.start("n1")), 10)
    })
  )

  it.effect("a graceful stop, but a kill in its middle does not wait", () =>
    Effect.gen(function* () {
      const app = Layer.effectDiscard(Effect.addFinalizer(() => Effect.sleep("5 seconds")))
      const cluster = yield* RaftTest.make(Counter, { app })
      assert.strictEqual(yield* millisOf(cluster.restart("n1")), 5000)
      const stopping = yield* Effect.forkChild(millisOf(cluster.stop("n2")))
      yield* cluster.advance(10)
      assert.strictEqual(yield* millisOf(cluster.kill("n2")), 0)
      assert.strictEqual(yield* Fiber.join(stopping), 10)
      yield* Effect.andThen(cluster.start("n2"), cluster.at(Counter, "n2").Add())
    })
  )
})

it("the virtual runtime runs the other ready tasks after a dispatcher was flushed", () => {
  const program = Effect.withFiber((fiber) => {
    const dispatcher = fiber.getRef(Scheduler.Scheduler).makeDispatcher()
    dispatcher.scheduleTask(() => {}, 0)
    dispatcher.flush()
    return Effect.yieldNow
  })
  assert.strictEqual(VirtualRuntime.run(program, { seed: "1" }).exit._tag, "Success")
})
