/** How attempts are counted while leaders crash, transfer leadership, or are cut off. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { describeLastError } from "../../../src/internal/machines/schedule/LastError.ts"
import { PermanentFailure } from "../../../src/StateMachine.ts"
import { makeJobs, Tasks, withLog, type Work } from "../../support/Tasks.ts"

const crashError = describeLastError({ code: "Crashed" })
const deposedError = describeLastError({ code: "Deposed" })

const start = Effect.fnUntraced(function* (names: ReadonlyArray<string>, work: Work) {
  const { layer, runs } = makeJobs(work)
  const cluster = yield* RaftTest.make(Tasks, { app: layer })
  yield* cluster.client(Tasks).Add({ names })
  yield* cluster.advance(50)
  const leader = Effect.map(cluster.awaitLeader(), cluster.node)
  const crash = Effect.flatMap(cluster.awaitLeader(), (id) =>
    Effect.andThen(cluster.kill(id), cluster.start(id))
  )
  return { cluster, crash, leader, runs, items: Effect.flatMap(leader, (node) => node.scheduled()) }
})

it.effect("the next leader continues the count and the backoff, and onFailure runs once", () =>
  Effect.gen(function* () {
    const { cluster, crash, runs } = yield* start(["a"], () => Effect.fail("refused"))
    yield* Effect.andThen(crash, cluster.advance("2 seconds"))
    assert.deepEqual(runs, ["a 1"])
    for (let round = 0; round < 3; round++) yield* Effect.andThen(crash, cluster.advance("6 seconds"))
    assert.deepEqual([runs, yield* cluster.client(Tasks).state()], [["a 1", "a 2", "a 3"], ["a: refused"]])
  })
)

it.effect(
  "a job that crashes every leader runs alone at last, and is failed without its neighbours",
  withLog((lines) =>
    Effect.gen(function* () {
      const { cluster, crash, items, runs } = yield* start(["a", "bad", "b"], () => Effect.sleep("1 second"))
      const badRuns = () => runs.filter((run) => run.startsWith("bad"))
      for (const count of [1, 2, 3, 4]) {
        yield* cluster.until("the bad job runs", () => badRuns().length === count)
        yield* crash
      }
      yield* cluster.advance("6 seconds")
      assert.deepEqual(badRuns(), ["bad 1", "bad 1", "bad 2", "bad 3"])
      assert.deepEqual(yield* cluster.client(Tasks).state(), [`bad: ${crashError}`])
      expect(yield* items).toMatchObject([{ key: "bad", attempts: 3 }])
      assert.include(lines.join("\n"), `the job Work (${(yield* items)[0]!.id}) is starting alone`)
    })
  )
)

/** Cuts off the leader until another one is elected, and for `lateBy` after that. No process ends. */
const depose = Effect.fnUntraced(function* (
  cluster: Effect.Success<ReturnType<typeof start>>["cluster"],
  lateBy: number
) {
  const leader = yield* cluster.awaitLeader()
  yield* cluster.isolate(leader)
  yield* cluster.awaitLeader({ among: cluster.nodeIds.filter((id) => id !== leader) })
  yield* Effect.andThen(cluster.advance(lateBy), cluster.heal)
})

it.effect.each([0, 3_000])(
  "elections that a leader reports %d ms late are no crashes, but use up the attempts",
  (lateBy) =>
    withLog((lines) =>
      Effect.gen(function* () {
        const { cluster, items, runs } = yield* start(["a"], () => Effect.never)
        for (let round = 0; round < 5; round++) {
          expect(yield* items).toMatchObject([round < 4 ? { state: "Running" } : {}])
          yield* Effect.andThen(depose(cluster, lateBy), cluster.advance("10 seconds"))
        }
        // After a late report of the last attempt, the next one is already under way.
        assert.deepEqual(runs, ["a 1", "a 1", "a 2", "a 3", ...(lateBy > 0 ? ["a 4"] : [])])
        assert.deepEqual(yield* cluster.client(Tasks).state(), [
          `a: ${lateBy > 0 ? crashError : deposedError}`
        ])
        assert.notInclude(lines.join("\n"), "alone")
      })
    )()
)

it.effect("a late report takes back only its own crash, and the later ones still fail the job", () =>
  Effect.gen(function* () {
    const { cluster, crash, items, runs } = yield* start(["a"], () => Effect.never)
    yield* Effect.andThen(crash, cluster.advance("2 seconds"))
    yield* Effect.andThen(depose(cluster, 3_000), cluster.advance("3 seconds"))
    expect(yield* items).toMatchObject([{ state: "Running", attempts: 1, lastError: deposedError }])
    for (let round = 0; round < 3; round++) yield* Effect.andThen(crash, cluster.advance("3 seconds"))
    assert.deepEqual(runs, ["a 1", "a 1", "a 2", "a 3", "a 4"])
    expect(yield* items).toMatchObject([{ state: "Failed", lastError: crashError }])
  })
)

it.effect("the leader lists a job as running from its start to its end", () =>
  Effect.gen(function* () {
    const { cluster, leader } = yield* start(["slow", "failing"], (name) =>
      name === "slow"
        ? Effect.andThen(Effect.sleep("1 second"), Effect.fail("refused"))
        : Effect.fail("refused")
    )
    const node = yield* leader
    const list = (state: "Pending" | "Running") =>
      Effect.map(node.scheduled({ state }), (items) => items.map((item) => `${item.key} ${item.state}`))
    assert.deepEqual(yield* list("Pending"), ["slow Running", "failing Pending"])
    assert.deepEqual(yield* list("Running"), ["slow Running"])
    assert.isEmpty(yield* node.scheduled({ state: "Running", name: "Ring" }))
    yield* cluster.advance("1 second")
    assert.isEmpty(yield* list("Running"))
  })
)

it.effect("a leadership transfer does not count as an attempt", () =>
  Effect.gen(function* () {
    const { cluster, leader, runs } = yield* start(["a"], () => Effect.never)
    for (let round = 0; round < 4; round++) {
      yield* cluster.drive((yield* leader).transferLeadership())
      yield* cluster.advance("2 seconds")
    }
    assert.deepEqual(runs, ["a 1", "a 1", "a 1", "a 1", "a 1"])
  })
)

it.effect("a success is recorded although its node has lost the leadership", () =>
  Effect.gen(function* () {
    const mayEnd = yield* Latch.make()
    const { cluster, items } = yield* start(["a"], () => (mayEnd.isOpen() ? Effect.never : mayEnd.await))
    yield* cluster.isolate(yield* cluster.awaitLeader())
    yield* Effect.andThen(mayEnd.open, cluster.advance("3 seconds"))
    assert.lengthOf(yield* items, 1)
    yield* Effect.andThen(cluster.heal, cluster.advance("3 seconds"))
    assert.isEmpty(yield* items)
  })
)

it.effect(
  "a new leader records only as many starts as jobs may have been running",
  withLog((lines) =>
    Effect.gen(function* () {
      const names = Array.from({ length: 50 }, (_, at) => String(at))
      const { cluster, crash, items } = yield* start(names, () => Effect.sleep(200))
      yield* Effect.andThen(crash, cluster.advance("5 seconds"))
      assert.isEmpty(yield* items)
      assert.lengthOf(
        lines.filter((line) => line.includes("may have been running")),
        16
      )
    })
  )
)

/** After three crashes "a" runs alone for 5 seconds, and "b" waits for its turn. */
const startSuspects = Effect.gen(function* () {
  const started = yield* start(["a", "b"], () => Effect.sleep("5 seconds"))
  for (const count of [4, 6, 7]) {
    yield* started.crash
    yield* started.cluster.until("the jobs run", () => started.runs.length === count)
  }
  return started
})

it.effect("a pause holds a job that already waits for its turn", () =>
  Effect.gen(function* () {
    const { cluster, leader, runs } = yield* startSuspects
    yield* cluster.drive((yield* leader).pauseSchedule())
    yield* cluster.advance("7 seconds")
    assert.deepEqual(runs.slice(6), ["a 3"])
    yield* cluster.drive((yield* leader).resumeSchedule())
    yield* cluster.advance("1 second")
    assert.deepEqual(runs.slice(6), ["a 3", "b 3"])
  })
)

it.effect("a drain does not start a job that already waits for its turn", () =>
  Effect.gen(function* () {
    const { cluster, leader, runs } = yield* startSuspects
    yield* cluster.advance("1 second")
    yield* cluster.drive((yield* leader).drainJobs)
    assert.deepEqual(runs.slice(6), ["a 3"])
  })
)

it.effect("a failure that is reported after an operator's retry does not fail the job again", () =>
  Effect.gen(function* () {
    const mayFail = yield* Latch.make()
    const { cluster, items, leader } = yield* start(["a"], () =>
      Effect.andThen(mayFail.await, Effect.fail(new PermanentFailure({ message: "refused" })))
    )
    yield* cluster.isolate(yield* cluster.awaitLeader())
    yield* Effect.andThen(mayFail.open, cluster.advance("3 seconds"))
    yield* mayFail.close
    yield* cluster.drive((yield* leader).retryScheduled((yield* items)[0]!.id))
    yield* Effect.andThen(cluster.heal, cluster.advance("8 seconds"))
    assert.deepEqual(yield* cluster.client(Tasks).state(), ["a: refused"])
    expect(yield* items).toMatchObject([{ state: "Running" }])
  })
)

it.effect(
  "closing a node lets a job finish, and names a slow one without counting an attempt",
  withLog((lines) =>
    Effect.gen(function* () {
      const { cluster, items, runs } = yield* start(["quick", "slow"], (name) =>
        name === "slow" ? Effect.never : Effect.sleep("1 second")
      )
      for (let round = 0; round < 2; round++) {
        yield* cluster.restart(yield* cluster.awaitLeader())
        yield* cluster.advance("2 seconds")
      }
      assert.deepEqual(runs, ["quick 1", "slow 1", "slow 1", "slow 1"])
      assert.include(
        lines.join("\n"),
        `(${(yield* items)[0]!.id}) was interrupted after the grace period of 5 s`
      )
    })
  )
)

it.effect("a job that is cancelled while it waits to run alone holds up no other", () =>
  Effect.gen(function* () {
    const { cluster, crash, items, leader, runs } = yield* start(["a"], () => Effect.never)
    for (const count of [2, 3]) {
      yield* crash
      yield* cluster.until("the job runs", () => runs.length === count)
    }
    yield* crash
    const suspect = (yield* items)[0]!
    for (const name of ["long", "new"]) {
      yield* cluster.client(Tasks).Add({ names: [name] })
      yield* cluster.advance("2 seconds")
    }
    assert.deepEqual(runs.slice(3), ["long 1"])
    yield* cluster.drive((yield* leader).cancelScheduled(suspect.id))
    yield* cluster.advance(100)
    assert.deepEqual(runs.slice(3), ["long 1", "new 1"])
  })
)

it.effect(
  "each leader logs that its schedule is paused, and when that ends",
  withLog((lines) =>
    Effect.gen(function* () {
      const { cluster, crash, leader } = yield* start(["a"], () => Effect.never)
      yield* cluster.drive((yield* leader).pauseSchedule({ name: "Work" }))
      yield* Effect.andThen(crash, cluster.advance("3 seconds"))
      yield* cluster.drive((yield* leader).resumeSchedule())
      yield* cluster.advance(10)
      expect(lines.join("\n").match(/(?<=the schedule is )[\w ]+/g)).toEqual([
        "paused for Work",
        "paused for Work",
        "no longer paused"
      ])
    })
  )
)
