/**
 * Tests when crons and timers fire, and what happens to crons across outages, pauses and new releases. A cron
 * _fires_ by adding an ordinary timer or job to the schedule, which is called a _run_ of the cron.
 *
 * Most tests use real nodes in simulated time, either one with `layerMemory` or a `RaftTest` cluster. Two
 * apply hand-made entries directly to a schedule table.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Cron from "effect/Cron"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as ScheduleRules from "../../../src/internal/machines/schedule/ScheduleRules.ts"
import { ScheduleTable } from "../../../src/internal/machines/schedule/ScheduleTable.ts"
import { LogIndex } from "../../../src/LogEntry.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { withLog } from "../../support/Tasks.ts"

const second = 1000
const minute = 60_000
const day = 86_400_000
const everyMinute = Cron.parseUnsafe("* * * * *")

/** A value for `failsAt` that is the time of no entry. */
const neverFails = -1

/**
 * Defines one release of a state machine whose command `Run` adds its time to the state. The release has one
 * cron that calls `Run`, or none. The cron's run at the time `failsAt` throws.
 */
const makeRelease = ({ cron, failsAt = neverFails }: { cron?: Cron.Cron | undefined; failsAt?: number }) => {
  class Runs extends StateMachine.Service<Runs>()("test/Runs", {
    state: Schema.Array(Schema.Finite),
    initial: [],
    crons: cron === undefined ? {} : { regular: { cron, run: "Run", payload: { failsAt } } },
    commands: {
      Run: {
        payload: { failsAt: Schema.Int },
        apply: (state, payload, { timestampMillis }) => {
          if (timestampMillis === payload.failsAt) throw new Error("as asked")
          return { state: [...state, timestampMillis] }
        }
      },
      /**
       * Schedules five `Run` timers: one for time 0, three with each type of `at`, and one with a negative
       * delay.
       */
      Plan: {
        apply: (state, _, meta) => {
          for (const at of [0, 3000, new Date(4000), DateTime.makeUnsafe(5000)])
            meta.schedule("Run", { failsAt: neverFails }, { at })
          meta.schedule("Run", { failsAt: neverFails }, { after: -500 })
          return { state }
        }
      }
    }
  }) {}
  return Runs
}

describe("the times of runs", () => {
  /** Lets a new node run for this long, and returns the times of its runs. */
  const runFor = (Runs: ReturnType<typeof makeRelease>, millis: number) =>
    Effect.andThen(
      TestClock.adjust(millis),
      Runs.use((runs) => runs.state())
    ).pipe(Effect.provide(Runs.layerMemory))

  it.effect("a timer runs at its time, and at once if that is past or its delay is negative", () => {
    const Runs = makeRelease({})
    return Effect.gen(function* () {
      yield* TestClock.adjust(1000)
      const runs = yield* Runs
      const node = yield* RaftNode
      yield* runs.Plan()
      const items = yield* node.scheduled()
      assert.isAtLeast(items[0]!.dueMillis, 1000, "no timer is due before it was scheduled")
      yield* TestClock.adjust(minute)
      // The first two are the timer for time 0, and the one with a negative delay.
      assert.deepEqual(yield* runs.state(), [1000, 1000, 3000, 4000, 5000])
    }).pipe(Effect.provide(Runs.layerMemory))
  })

  it.effect(
    "a cron at 02:30 in Europe/Berlin fires once a day through a year, also when that time is skipped or repeated",
    () =>
      Effect.gen(function* () {
        const start = Date.parse("2027-01-01")
        yield* TestClock.setTime(start)
        const times = yield* runFor(
          makeRelease({ cron: Cron.parseUnsafe("30 2 * * *", "Europe/Berlin") }),
          365 * day
        )
        // 02:30 in Berlin is 00:30 UTC in summer, and 01:30 UTC in winter. On 28 March, which has no 02:30,
        // the cron fires at 03:30 summer time, which is 01:30 UTC. On 31 October it fires at the first 02:30.
        const expected = Array.from({ length: 365 }, (_, dayOfYear) => {
          const midnight = start + dayOfYear * day
          const isSummer = midnight > Date.parse("2027-03-28") && midnight <= Date.parse("2027-10-31")
          return midnight + (isSummer ? 30 : 90) * minute
        })
        assert.deepEqual(times, expected)
      })
  )

  it.effect("a run that throws does not end its cron", () =>
    Effect.gen(function* () {
      const Runs = makeRelease({ cron: everyMinute, failsAt: 2 * minute })
      const runs = Context.get(yield* Layer.build(Runs.layerMemory), Runs)
      yield* TestClock.adjust(3 * minute)
      assert.deepEqual(yield* runs.state(), [minute, 3 * minute])
    }).pipe(RaftTest.expectFailure("as asked"))
  )

  it.effect(
    "a cron that a new version adds schedules a job with a new id each time, and waits while 1,000 are overdue",
    () => {
      class Mailing extends StateMachine.Service<Mailing>()("test/Runs", {
        previous: makeRelease({}),
        jobs: { Mail: {} },
        crons: { mail: { cron: everyMinute, run: "Mail" } }
      }) {}
      return Effect.gen(function* () {
        // The job has no handler yet, so the runs pile up. The cron is due 1,001 times.
        yield* TestClock.adjust(1001 * minute + second)
        const node = yield* RaftNode
        const items = yield* node.scheduled({ limit: 2000 })
        // The list includes the cron itself, which is the only item with a key.
        const overdueRuns = items.filter(({ key }) => key === null)
        assert.lengthOf(overdueRuns, 1000)

        // With a handler, those jobs run, and the cron fires for the time that it has held back.
        const ids = new Set<string>()
        yield* Layer.build(Mailing.layerJobs({ Mail: (_, { id }) => Effect.sync(() => ids.add(id)) }))
        yield* TestClock.adjust(second).pipe(Effect.repeat({ times: 20 }))
        assert.strictEqual(ids.size, 1001)
      }).pipe(Effect.provide(Mailing.layerMemory))
    }
  )
})

describe("outages, pauses and new releases", () => {
  /** With few heartbeats, a long stretch of simulated time costs little. */
  const longTimeouts = { electionTimeout: "2 seconds", heartbeatInterval: "1 second" } as const

  it.effect(
    "a cron fires once for all the times that an outage has missed, and releases can change, remove and add it",
    () =>
      Effect.gen(function* () {
        const Runs = makeRelease({ cron: everyMinute })
        const cluster = yield* RaftTest.make(Runs, { size: 1, config: longTimeouts, trace: false })

        // The cron fires in minutes 1 and 2. Then the node is down until minute 10, and runs until minute 11.
        yield* cluster.advance("130 seconds")
        yield* cluster.kill("n1")
        yield* cluster.advance("8 minutes")
        yield* cluster.start("n1")
        yield* cluster.advance("1 minute")

        // Three releases run for three minutes each. The first fires in minutes 12 and 14, the second has no
        // cron, and the third fires from minute 18 on.
        for (const cron of [Cron.parseUnsafe("*/2 * * * *"), undefined, everyMinute]) {
          yield* cluster.deploy("n1", makeRelease({ cron }))
          yield* cluster.advance("3 minutes")
          assert.lengthOf(yield* cluster.node("n1").scheduled(), cron === undefined ? 0 : 1)
        }
        const minutes = cluster.stateOf(Runs, "n1").map((millis) => Math.floor(millis / minute))
        assert.deepEqual(minutes, [1, 2, 10, 11, 12, 14, 18, 19, 20])
      })
  )

  it.effect(
    "if two releases with different crons lead in turn, each time that both crons have fires once",
    () =>
      Effect.gen(function* () {
        const Runs = makeRelease({ cron: Cron.parseUnsafe("*/5 * * * * *") })
        const cluster = yield* RaftTest.make(Runs, { trace: false })
        yield* cluster.awaitLeader()
        // Both crons are due every five seconds. But their time zones differ, so each leader replaces the
        // other's.
        yield* cluster.deploy("n2", makeRelease({ cron: Cron.parseUnsafe("*/5 * * * * *", "Asia/Tokyo") }))
        // The leader changes twice a second, for 20 seconds.
        for (let turn = 0; turn < 40; turn++) {
          yield* cluster.advance("500 millis")
          const leader = yield* cluster.awaitLeader()
          yield* cluster.drive(cluster.node(leader).transferLeadership({ to: leader === "n2" ? "n1" : "n2" }))
        }

        // Time is divided into periods of five seconds. Periods 1, 2, 3 and so on must each have one run.
        const runTimes = yield* cluster.client(Runs).state()
        const periods = runTimes.map((millis) => Math.floor(millis / 5000))
        assert.isAtLeast(periods.length, 3)
        const consecutivePeriods = Array.from({ length: periods.length }, (_, index) => index + 1)
        assert.deepEqual(periods, consecutivePeriods)
      })
  )

  it.effect(
    "a pause holds back timers and crons even under the next leader, and afterwards a cron fires only once",
    () =>
      Effect.gen(function* () {
        const Runs = makeRelease({ cron: everyMinute })
        const cluster = yield* RaftTest.make(Runs, { config: longTimeouts, trace: false })
        const runs = cluster.client(Runs)
        const firstLeader = yield* cluster.awaitLeader()
        yield* cluster.drive(cluster.node(firstLeader).pauseSchedule({ name: "Run" }))
        yield* runs.Plan()
        yield* cluster.kill(firstLeader)
        yield* cluster.advance("130 seconds")
        assert.isEmpty(yield* runs.state())
        const leader = cluster.node(yield* cluster.awaitLeader())
        const { machines } = yield* leader.status
        assert.strictEqual(machines[0]!.schedule.overdueMillis, 0, "paused items do not count as overdue")

        // The five timers of `Plan` run, and the cron fires once for the two times that it has missed.
        yield* cluster.drive(leader.resumeSchedule({ name: "Run" }))
        yield* cluster.advance("5 seconds")
        assert.lengthOf(yield* runs.state(), 5 + 1)
      })
  )

  it.effect(
    "the leader logs a cron that is added, changed or removed",
    withLog((lines) =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(makeRelease({ cron: everyMinute }), {
          size: 1,
          config: longTimeouts,
          trace: false
        })
        yield* cluster.advance(minute)
        // The first of these releases has the same cron as before, which must not be logged.
        for (const cron of [everyMinute, Cron.parseUnsafe("0 * * * *"), undefined]) {
          yield* cluster.deploy("n1", makeRelease({ cron }))
          yield* cluster.advance(minute)
        }
        const changes = lines.flatMap((line) => line.match(/(?<=the cron regular was )\w+/g) ?? [])
        assert.deepEqual(changes, ["added", "changed", "removed"])
      })
    )
  )
})

describe("the log entries of a cron", () => {
  /** The metadata of a log entry with this timestamp. */
  const entryAt = ({ timestampMillis }: { timestampMillis: number }) => ({
    index: LogIndex.make(1),
    timestampMillis
  })

  /**
   * Makes a table with one cron that is due at time 10. `setEntry` is the entry that has added it, and
   * `fireEntry` is the one that fires it and moves it to time 20.
   */
  const makeTableWithCron = () => {
    const table = new ScheduleTable()
    const setEntry = {
      _tag: "SetCron",
      label: "a",
      text: "",
      name: "Run",
      kind: "Command",
      payload: new Uint8Array(),
      nextMillis: 10
    } as const
    const readCron = () => table.scan({ state: "Cron" }, 1)[0]!
    ScheduleRules.setCron(table, setEntry, entryAt({ timestampMillis: 0 }))
    const fireEntry = { _tag: "FireCron", id: readCron().id, dueMillis: 10, nextMillis: 20 } as const
    return { table, setEntry, fireEntry, readCron }
  }

  it("an entry that fires a cron is ignored if it is early or a duplicate", () => {
    const { fireEntry, table } = makeTableWithCron()
    assert.isFalse(ScheduleRules.fireCron(table, fireEntry, entryAt({ timestampMillis: 9 })), "it is early")
    assert.isTrue(ScheduleRules.fireCron(table, fireEntry, entryAt({ timestampMillis: 10 })))
    assert.isFalse(
      ScheduleRules.fireCron(table, fireEntry, entryAt({ timestampMillis: 25 })),
      "it is a duplicate"
    )
  })

  it("an entry that changes a cron is ignored if its time has passed, and otherwise keeps an overdue time", () => {
    const { fireEntry, readCron, setEntry, table } = makeTableWithCron()
    ScheduleRules.fireCron(table, fireEntry, entryAt({ timestampMillis: 10 }))
    // This late duplicate would make the cron fire for time 10 again.
    assert.isFalse(ScheduleRules.setCron(table, setEntry, entryAt({ timestampMillis: 26 })))
    // This change takes effect, but the run for time 20 is still to come.
    assert.isTrue(
      ScheduleRules.setCron(table, { ...setEntry, nextMillis: 50 }, entryAt({ timestampMillis: 27 }))
    )
    assert.strictEqual(readCron().dueMillis, 20)
  })
})

describe("an invalid cron", () => {
  it("a cron with an unknown name or without its payload is a type error, and throws when the class is defined", () => {
    const define = StateMachine.Service()
    const rest = { state: Schema.Int, initial: 0, jobs: { Mail: { payload: { to: Schema.String } } } }
    const cron = everyMinute
    // @ts-expect-error no such name
    const misspelled = () => define("a", { ...rest, crons: { a: { cron, run: "Male" } } })
    // @ts-expect-error the payload is missing
    const incomplete = () => define("a", { ...rest, crons: { a: { cron, run: "Mail" } } })
    assert.throws(misspelled, 'the cron "a" is invalid: a has no such command or job')
    assert.throws(incomplete, 'at ["to"]')
  })

  it("a cron that is a plain string, or that matches no date, throws when the class is defined", () => {
    // @ts-expect-error a string is not a Cron
    const withString = () => makeRelease({ cron: "* * * * *" })
    assert.throws(withString, "expected a Cron such as")
    const thirtiethOfFebruary = Cron.parseUnsafe("0 0 30 2 *")
    assert.throws(() => makeRelease({ cron: thirtiethOfFebruary }), "no date matches")
  })
})
