/**
 * Tests how virtual time passes in a cluster from `RaftTest.make`, on Effect's `TestClock`.
 *
 * A _wait_ is a call that lets time pass: `advance` for a duration, `drive` until an effect ends, and `until`
 * until a condition holds. Each wait must end at the exact virtual time at which it is over, however many
 * other waits there are, and even if the test adjusts the clock itself. The test kit achieves that with a
 * single fiber that moves the clock for all waits (see TestClockMover.ts).
 *
 * Durations without a unit are in milliseconds.
 */
import { StateMachine } from "@effect-raft/core"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import * as Scheduler from "effect/Scheduler"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as VirtualRuntime from "../../src/internal/time/VirtualRuntime.ts"
import * as RaftTest from "../../src/RaftTest.ts"
import { outcomeOf } from "../support/Notebook.ts"
import { includesSlow, sample } from "../../../../tools/vitest/Scale.ts"

class Counter extends StateMachine.Service<Counter>()("Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
}) {}
type Cluster = RaftTest.Cluster<typeof Counter>

const now = Clock.currentTimeMillis

/** Runs an effect, and returns the virtual time that it took, rounded to whole microseconds. */
const millisOf = Effect.fnUntraced(function* <A, E>(effect: Effect.Effect<A, E>) {
  const before = yield* now
  yield* effect
  const after = yield* now
  return Math.round((after - before) * 1000) / 1000
})

/** Blocks the thread for this much real time, by waiting for a change that never comes. */
const blockThread = (millis: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)

/** The time that a command takes at the leader of `startCluster`: that of one request to the followers. */
const commandMillis = 2

/** Starts a cluster whose requests have a fixed delay, and lets it elect a leader and become idle. */
const startCluster = Effect.gen(function* () {
  const cluster = yield* RaftTest.make(Counter, { network: { requestDelay: [commandMillis, commandMillis] } })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance("1 second")
  return { cluster, leader }
})

/** The ways in which a test can let ten seconds pass. */
const waysToPassTenSeconds: ReadonlyArray<{
  readonly way: string
  readonly passTenSeconds: (cluster: Cluster) => Effect.Effect<unknown, unknown>
}> = [
  { way: "advance", passTenSeconds: (cluster) => cluster.advance("10 seconds") },
  {
    way: "drive",
    passTenSeconds: (cluster) => cluster.drive(Effect.sleep("10 seconds"), { within: "1 minute" })
  },
  { way: "TestClock.adjust", passTenSeconds: () => TestClock.adjust("10 seconds") },
  {
    way: "many calls of TestClock.adjust",
    passTenSeconds: () => Effect.replicateEffect(TestClock.adjust("125 millis"), 80)
  }
]

// Short test runs leave out some cases: `sample` thins out a list, and `includesSlow` is false.
describe.each(sample(waysToPassTenSeconds))("while $way lets ten seconds pass", ({ passTenSeconds }) => {
  if (includesSlow)
    it.effect("forked callers keep calling, and each call takes as long as it would alone", () =>
      Effect.gen(function* () {
        const { cluster, leader } = yield* startCluster
        const durations: Array<number> = []
        const call = Effect.map(millisOf(cluster.at(Counter, leader).Add()), (millis) =>
          durations.push(millis)
        )
        // One caller completes a call every 50 ms, and the other every 100 ms.
        for (const periodMillis of [50, 100])
          yield* Effect.forkChild(Effect.forever(Effect.delay(call, periodMillis - commandMillis)))

        assert.strictEqual(yield* millisOf(passTenSeconds(cluster)), 10_000)
        // The last calls end exactly after ten seconds. Let their fibers record that.
        yield* cluster.advance(0)
        assert.strictEqual(durations.length, 10_000 / 50 + 10_000 / 100)
        assert.deepEqual(new Set(durations), new Set([commandMillis]))
      })
    )

  it.effect("concurrent calls of until, drive and advance each end at their own exact time", () =>
    Effect.gen(function* () {
      const { cluster } = yield* startCluster
      // The four durations are arbitrary, but not round, so that a clock that moves in steps would miss them.
      let isSet = false
      const setFlag = Effect.sync(() => {
        isSet = true
      })
      yield* Effect.forkChild(Effect.delay(setFlag, 1234.5))
      const waits = [
        cluster.until("it is set", () => isSet),
        cluster.drive(Effect.sleep(777)),
        cluster.advance(3333),
        // This wait fails at its deadline.
        Effect.flip(cluster.until("never", () => false, { within: 4321 }))
      ]
      const waiting = yield* Effect.forEach(waits, (wait) =>
        Effect.forkChild(millisOf<unknown, unknown>(wait))
      )

      assert.strictEqual(yield* millisOf(passTenSeconds(cluster)), 10_000)
      assert.deepEqual(yield* Fiber.joinAll(waiting), [1234.5, 777, 3333, 4321])
    })
  )
})

describe("how far the clock moves", () => {
  it.effect("if four clusters each advance by a second concurrently, only one second passes", () =>
    Effect.gen(function* () {
      const clusters = yield* Effect.replicateEffect(RaftTest.make(Counter), 4)
      const all = Effect.forEach(clusters, (cluster) => cluster.advance("1 second"), { concurrency: 4 })
      assert.strictEqual(yield* millisOf(all), 1000)
    })
  )

  it.effect("a call that needs no timer takes no time, and the clock stands still when nobody waits", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      // The default network has no delays, so these calls need no timer.
      yield* Effect.replicateEffect(cluster.client(Counter).Add(), 20)

      // Begin a wait and cancel it at once. Then yield often enough that the clock would move if it still
      // could.
      const waiting = yield* Effect.forkChild(cluster.advance("1 hour"), { startImmediately: true })
      yield* Fiber.interrupt(waiting)
      yield* Effect.replicateEffect(Effect.yieldNow, 100)
      assert.strictEqual(yield* now, 0)
    })
  )

  it.effect("advance also runs the timers that are due at its end, and the work that they start", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      // The second sleep ends exactly when `advance` does. The command after it must still be applied.
      const sleepOneSecond = Effect.andThen(Effect.sleep(500), Effect.sleep(500))
      yield* Effect.forkChild(Effect.andThen(sleepOneSecond, cluster.client(Counter).Add()))
      yield* cluster.advance("1 second")
      assert.strictEqual(cluster.stateOf(Counter, yield* cluster.awaitLeader()), 1)
    })
  )
})

describe("a wait that is misused", () => {
  it.effect("a condition that throws fails its own wait, and no other", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      let evaluations = 0
      /** Returns false twice, so that it throws only after the wait has begun. */
      const throwsTheThirdTime = () => {
        evaluations += 1
        return evaluations <= 2 ? false : assert.fail("my mistake")
      }
      const other = yield* Effect.forkChild(millisOf(cluster.advance(500)))
      const broken = cluster.until("broken", throwsTheThirdTime)
      // `outcomeOf` returns the text with which an effect fails.
      assert.include(yield* outcomeOf(broken), "my mistake")
      assert.strictEqual(yield* Fiber.join(other), 500)
    })
  )

  if (includesSlow)
    it.effect(
      "advance fails, and says what to do, if an endless loop of calls keeps the clock from moving",
      () =>
        Effect.gen(function* () {
          const outcome = yield* outcomeOf(
            Effect.gen(function* () {
              const cluster = yield* RaftTest.make(Counter, { trace: false })
              yield* Effect.forkChild(Effect.forever(cluster.client(Counter).Add()))
              yield* cluster.advance("1 second")
            })
          )
          assert.match(outcome, /The clock cannot advance past 0 ms.* add an Effect.sleep/)
        })
    )

  it.effect("advance refuses a duration that is NaN, infinite or negative", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter, { size: 1 })
      for (const duration of [NaN, Infinity, -1])
        assert.include(yield* outcomeOf(cluster.advance(duration)), "expected a finite duration")
    })
  )

  it.live("a cluster on the real clock says that it needs a TestClock", () =>
    Effect.map(outcomeOf(RaftTest.make(Counter)), (outcome) => assert.include(outcome, "needs a TestClock"))
  )
})

// A `TestClock` waits only `warningDelay` of real time for the fibers that a timer has woken, and then fires
// the next timer. Unless the test kit lifts that limit, a breakpoint or a busy host changes the order of
// events.
describe("a process that stands still does not change the run", () => {
  /** The limit of this clock is short, so that the test need not stand still for over a second. */
  const impatientClock = TestClock.layer({ warningDelay: "20 millis" })

  /**
   * Lets three fibers each write a note into a cluster's trace, and returns those lines with their virtual
   * times. The first fiber blocks the whole process for `blockedMillis` of real time before it writes.
   */
  const recordNotes = (
    blockedMillis: number,
    passTime: (cluster: RaftTest.ClusterControl) => Effect.Effect<void>
  ) =>
    Effect.gen(function* () {
      const blockProcess = Effect.sync(() => blockThread(blockedMillis))
      // The first yield lets the clock start its real timer before the process blocks. The later ones keep
      // the fiber busy when that timer expires.
      const work = Effect.all([Effect.yieldNow, blockProcess, Effect.replicateEffect(Effect.yieldNow, 20)])
      const cluster = yield* RaftTest.makeService(Layer.empty)
      yield* Effect.forkChild(Effect.delay(Effect.andThen(work, cluster.note("slow")), 10))
      yield* Effect.forkChild(Effect.delay(cluster.note("at the same time"), 10))
      yield* Effect.forkChild(Effect.delay(cluster.note("later"), 11))
      yield* passTime(cluster)
      // The trace names "test" as the author of a note.
      return cluster.trace().filter((line) => line.includes(" test "))
    }).pipe(Effect.scoped)

  it.effect("if cluster.advance moves an ordinary TestClock", () =>
    Effect.gen(function* () {
      const notesIfBlockedFor = (millis: number) =>
        Effect.provide(
          recordNotes(millis, (cluster) => cluster.advance(50)),
          impatientClock,
          { local: true }
        )
      // 60 ms are three times the clock's limit.
      assert.deepEqual(yield* notesIfBlockedFor(60), yield* notesIfBlockedFor(0))
    })
  )

  if (includesSlow)
    it.effect("if TestClock.adjust moves the clock of RaftTest.layerClock", () =>
      Effect.gen(function* () {
        const notesIfBlockedFor = (millis: number) =>
          Effect.provide(
            recordNotes(millis, () => TestClock.adjust(50)),
            RaftTest.layerClock
          )
        // 1,100 ms exceed the default limit of one second.
        assert.deepEqual(yield* notesIfBlockedFor(1100), yield* notesIfBlockedFor(0))
      })
    )
})

describe("time passes while the cluster waits", () => {
  it.effect("for an app's RcMap to release an entry that was last used at a fractional time", () =>
    Effect.gen(function* () {
      let isReleased = false
      const release = Effect.sync(() => {
        isReleased = true
      })
      const useTwice = Effect.gen(function* () {
        const map = yield* RcMap.make({
          lookup: () => Effect.addFinalizer(() => release),
          idleTimeToLive: 100
        })
        // The uses are at 0.1 and 0.2 ms, so the map sleeps until 100.1 ms, and then for 0.1 ms more. As
        // floats, these add up to slightly less than its deadline of 100.2 ms.
        const use = Effect.delay(Effect.scoped(RcMap.get(map, "key")), 0.1)
        yield* Effect.replicateEffect(use, 2)
      })
      const cluster = yield* RaftTest.make(Counter, { size: 1, app: Layer.effectDiscard(useTwice) })
      yield* cluster.advance(200)
      assert.isTrue(isReleased)
    })
  )

  it.effect("for the finalizer of an effect that drive has interrupted at its deadline", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      const withSlowFinalizer = Effect.ensuring(Effect.never, Effect.sleep(7))
      const error = yield* Effect.flip(cluster.drive(withSlowFinalizer, { within: 100 }))
      // The message also has the cluster's seed, and the last events of its trace.
      assert.match(error.message, /^Timed out after 100 ms .* until the call ends\nseed: 1\n[^]*RoleChanged/)
      assert.strictEqual(yield* now, 100 + 7)
    })
  )

  it.effect("for a node that starts on an empty, slow disk", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter, { size: 1 })
      const writeMillis = 10
      yield* cluster.wipe("n1")
      yield* cluster.disk("n1").setWriteLatency(writeMillis)
      assert.isAtLeast(yield* millisOf(cluster.start("n1")), writeMillis)
    })
  )

  it.effect("for the finalizer of an app in a graceful stop, unless a kill cuts the stop short", () =>
    Effect.gen(function* () {
      const app = Layer.effectDiscard(Effect.addFinalizer(() => Effect.sleep("5 seconds")))
      const cluster = yield* RaftTest.make(Counter, { app })

      // A restart includes a graceful stop, which waits for the finalizer.
      assert.strictEqual(yield* millisOf(cluster.restart("n1")), 5000)

      // A kill 10 ms into a stop takes no time, and ends the stop too.
      const stopping = yield* Effect.forkChild(millisOf(cluster.stop("n2")))
      yield* cluster.advance(10)
      assert.strictEqual(yield* millisOf(cluster.kill("n2")), 0)
      assert.strictEqual(yield* Fiber.join(stopping), 10)

      // The killed node can start again, and takes commands.
      yield* cluster.start("n2")
      yield* cluster.at(Counter, "n2").Add()
    })
  )
})

describe("VirtualRuntime, which the simulator uses instead of a TestClock", () => {
  it("lets drive end exactly with its effect, and until at its deadline", () => {
    const program = Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      const never = Effect.flip(cluster.until("never", () => false, { within: 33 }))
      const driveMillis = yield* millisOf(cluster.drive(Effect.sleep(7.5)))
      const untilMillis = yield* millisOf(never)
      return { driveMillis, untilMillis }
    })
    const { exit } = VirtualRuntime.run(Effect.scoped(program), { seed: "1" })
    assert.deepEqual(Effect.runSync(exit), { driveMillis: 7.5, untilMillis: 33 })
  })

  // Flushing leaves an empty queue among the scheduler's ready ones. If the runtime took that to mean that no
  // task is ready, the program would never return from `yieldNow`, and would end with `Stuck`.
  it("runs the other ready tasks after a dispatcher was flushed", () => {
    const program = Effect.withFiber((fiber) => {
      const dispatcher = fiber.getRef(Scheduler.Scheduler).makeDispatcher()
      dispatcher.scheduleTask(() => {}, 0)
      dispatcher.flush()
      return Effect.yieldNow
    })
    assert.strictEqual(VirtualRuntime.run(program, { seed: "1" }).exit._tag, "Success")
  })
})
