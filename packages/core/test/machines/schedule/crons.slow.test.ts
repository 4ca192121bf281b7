import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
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

const [minute, day] = [60_000, 86_400_000]
const everyMinute = Cron.parseUnsafe("* * * * *")

/** A release of a machine whose state has the time of each run. */
const makeRelease = (cron: Cron.Cron | undefined, failsAt = -1) => {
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
      Plan: {
        apply: (state, _, meta) => {
          for (const at of [0, 3000, new Date(4000), DateTime.makeUnsafe(5000)])
            meta.schedule("Run", { failsAt: -1 }, { at })
          meta.schedule("Run", { failsAt: -1 }, { after: -500 })
          return { state }
        }
      }
    }
  }) {}
  return Runs
}

const runFor = (Runs: ReturnType<typeof makeRelease>, millis: number) =>
  Effect.andThen(
    TestClock.adjust(millis),
    Runs.use((runs) => runs.state())
  ).pipe(Effect.provide(Runs.layerMemory))

it.effect("an item runs at its time, and at once if that is past or its delay is negative", () => {
  const Runs = makeRelease(undefined)
  return Effect.gen(function* () {
    yield* TestClock.adjust(1000)
    yield* (yield* Runs).Plan()
    const items = yield* (yield* RaftNode).scheduled()
    assert.isAtLeast(items[0]!.dueMillis, 1000)
    yield* TestClock.adjust(minute)
    assert.deepEqual(yield* (yield* Runs).state(), [1000, 1000, 3000, 4000, 5000])
  }).pipe(Effect.provide(Runs.layerMemory))
})

it.effect(
  "a cron at 02:30 in Europe/Berlin fires once a day through a year, also when that time is skipped or repeated",
  () =>
    Effect.gen(function* () {
      const start = Date.UTC(2027, 0, 1)
      yield* TestClock.setTime(start)
      const times = yield* runFor(makeRelease(Cron.parseUnsafe("30 2 * * *", "Europe/Berlin")), 365 * day)
      // On 28 March it fires at 03:30 summer time, and on 31 October at the first 02:30.
      const expected = Array.from({ length: 365 }, (_, at) => {
        const midnight = start + at * day
        const isSummer = midnight > Date.UTC(2027, 2, 28) && midnight <= Date.UTC(2027, 9, 31)
        return midnight + (isSummer ? 30 : 90) * minute
      })
      assert.deepEqual(times, expected)
    })
)

it.effect("a run that throws does not end its cron", () =>
  Effect.gen(function* () {
    const Runs = makeRelease(everyMinute, 2 * minute)
    const runs = Context.get(yield* Layer.build(Runs.layerMemory), Runs)
    yield* TestClock.adjust(3 * minute)
    assert.deepEqual(yield* runs.state(), [minute, 3 * minute])
  }).pipe(RaftTest.expectFailure("as asked"))
)

it.effect(
  "a cron that a new version adds runs its job with a new id each time, until 1,000 runs are overdue",
  () => {
    class Mailing extends StateMachine.Service<Mailing>()("test/Runs", {
      previous: makeRelease(undefined),
      jobs: { Mail: {} },
      crons: { mail: { cron: everyMinute, run: "Mail" } }
    }) {}
    return Effect.gen(function* () {
      yield* TestClock.adjust(1001 * minute + 1000)
      assert.strictEqual(
        (yield* (yield* RaftNode).scheduled({ limit: 2000 })).filter(({ key }) => key === null).length,
        1000
      )
      const ids = new Set<string>()
      yield* Layer.build(Mailing.layerJobs({ Mail: (_, { id }) => Effect.sync(() => ids.add(id)) }))
      yield* TestClock.adjust(1000).pipe(Effect.repeat({ times: 20 }))
      assert.strictEqual(ids.size, 1001)
    }).pipe(Effect.provide(Mailing.layerMemory))
  }
)

const slow = { electionTimeout: "2 seconds", heartbeatInterval: "1 second" } as const

it.effect("the times of an outage fire once, and a release can change, remove and add a cron", () =>
  Effect.gen(function* () {
    const Runs = makeRelease(everyMinute)
    const cluster = yield* RaftTest.make(Runs, { size: 1, config: slow, trace: false })
    yield* cluster.advance("130 seconds")
    yield* cluster.kill("n1")
    yield* cluster.advance("8 minutes")
    yield* cluster.start("n1")
    yield* cluster.advance("1 minute")
    for (const cron of [Cron.parseUnsafe("*/2 * * * *"), undefined, everyMinute]) {
      yield* cluster.deploy("n1", makeRelease(cron))
      yield* cluster.advance("3 minutes")
      assert.lengthOf(yield* cluster.node("n1").scheduled(), cron === undefined ? 0 : 1)
    }
    const minutes = cluster.stateOf(Runs, "n1").map((millis) => Math.floor(millis / minute))
    assert.deepEqual(minutes, [1, 2, 10, 11, 12, 14, 18, 19, 20])
  })
)

it.effect("two releases with different crons that lead in turn fire each common time once", () =>
  Effect.gen(function* () {
    const Runs = makeRelease(Cron.parseUnsafe("*/5 * * * * *"))
    const cluster = yield* RaftTest.make(Runs, { trace: false })
    yield* cluster.awaitLeader()
    yield* cluster.deploy("n2", makeRelease(Cron.parseUnsafe("*/5 * * * * *", "Asia/Tokyo")))
    for (let turn = 0; turn < 40; turn++) {
      yield* cluster.advance(500)
      const leader = yield* cluster.awaitLeader()
      yield* cluster.drive(cluster.node(leader).transferLeadership({ to: leader === "n2" ? "n1" : "n2" }))
    }
    const slots = (yield* cluster.client(Runs).state()).map((millis) => Math.floor(millis / 5000))
    assert.isAtLeast(slots.length, 3)
    assert.deepEqual(
      slots,
      slots.map((_, at) => at + 1)
    )
  })
)

it("entries that are early, repeated or late fire no time twice, and a change keeps a time that is overdue", () => {
  const table = new ScheduleTable()
  const at = (timestampMillis: number) => ({ index: LogIndex.make(1), timestampMillis })
  const set = {
    _tag: "SetCron",
    label: "a",
    text: "",
    name: "Run",
    kind: "Command",
    payload: new Uint8Array(),
    nextMillis: 10
  } as const
  const recorded = () => table.scan({ state: "Cron" }, 1)[0]!
  ScheduleRules.setCron(table, set, at(0))
  const fire = { _tag: "FireCron", id: recorded().id, dueMillis: 10, nextMillis: 20 } as const
  assert.deepEqual(
    [9, 10, 25].map((millis) => ScheduleRules.fireCron(table, fire, at(millis))),
    [false, true, false]
  )
  assert.isFalse(ScheduleRules.setCron(table, set, at(26)))
  assert.isTrue(ScheduleRules.setCron(table, { ...set, nextMillis: 50 }, at(27)))
  assert.strictEqual(recorded().dueMillis, 20)
})

it("a mistake in a cron is a type error, and is named when the class is defined", () => {
  const define = StateMachine.Service()
  const rest = { state: Schema.Int, initial: 0, jobs: { Mail: { payload: { to: Schema.String } } } }
  const cron = everyMinute
  // @ts-expect-error no such name
  const misspelled = () => define("a", { ...rest, crons: { a: { cron, run: "Male" } } })
  // @ts-expect-error the payload is missing
  const incomplete = () => define("a", { ...rest, crons: { a: { cron, run: "Mail" } } })
  assert.throws(misspelled, 'the cron "a" is invalid: a has no such command or job')
  assert.throws(incomplete, 'at ["to"]')
  assert.throws(() => makeRelease("* * * * *" as never), "expected a Cron such as")
  assert.throws(() => makeRelease(Cron.parseUnsafe("0 0 30 2 *")), "no date matches")
})

it.effect("a pause holds timers and crons also under the next leader, and afterwards a cron fires once", () =>
  Effect.gen(function* () {
    const Runs = makeRelease(everyMinute)
    const cluster = yield* RaftTest.make(Runs, { config: slow, trace: false })
    const runs = cluster.client(Runs)
    const first = yield* cluster.awaitLeader()
    yield* cluster.drive(cluster.node(first).pauseSchedule({ name: "Run" }))
    yield* runs.Plan()
    yield* cluster.kill(first)
    yield* cluster.advance("130 seconds")
    assert.isEmpty(yield* runs.state())
    const leader = cluster.node(yield* cluster.awaitLeader())
    assert.strictEqual((yield* leader.status).machines[0]!.schedule.overdueMillis, 0)
    yield* cluster.drive(leader.resumeSchedule({ name: "Run" }))
    yield* cluster.advance("5 seconds")
    assert.lengthOf(yield* runs.state(), 5 + 1)
  })
)

it.effect(
  "the leader logs a cron that is added, changed or removed",
  withLog((lines) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(makeRelease(everyMinute), { size: 1, config: slow, trace: false })
      yield* cluster.advance(minute)
      for (const cron of [everyMinute, Cron.parseUnsafe("0 * * * *"), undefined]) {
        yield* cluster.deploy("n1", makeRelease(cron))
        yield* cluster.advance(minute)
      }
      const changes = lines.flatMap((line) => line.match(/(?<=the cron regular was )\w+/g) ?? [])
      assert.deepEqual(changes, ["added", "changed", "removed"])
    })
  )
)
