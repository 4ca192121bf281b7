import * as RaftError from "@effect-raft/core/RaftError"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Random } from "effect"
import { TestClock } from "effect/testing"
import { persist } from "./Calls.ts"
import { Pool } from "./Pool.ts"
import { nextEvents, work } from "./Worker.ts"

/** Three nodes, and workers that run `task` for each task. */
const start = Effect.fn(function* (
  names: Array<string>,
  task: Effect.Effect<void>,
  options: RaftTest.Options<typeof Pool> = {}
) {
  const cluster = yield* RaftTest.make(Pool, { trace: false, ...options })
  const pool = cluster.client(Pool)
  const begun: Array<string> = []
  const workers = yield* Effect.forEach(names, (name) =>
    work(name, ({ input }) => Effect.suspend(() => (begun.push(input), task))).pipe(
      Effect.provideService(Pool, pool),
      Effect.forkScoped
    )
  )
  const events = Effect.map(pool.Events({ after: null }), (all) => all.map(({ text }) => text))
  return { begun, cluster, events, pool, workers }
})
type Cluster = RaftTest.Cluster<typeof Pool>

const followersOf = (cluster: Cluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => cluster.nodeIds.filter((id) => id !== leader))

const outages = {
  "a failover": Effect.fn(function* (cluster: Cluster) {
    yield* cluster.kill(yield* cluster.awaitLeader())
  }),
  "a rolling restart": Effect.fn(function* (cluster: Cluster) {
    for (const id of cluster.nodeIds) yield* Effect.andThen(cluster.restart(id), cluster.advance("5 seconds"))
  }),
  "a minute without a quorum": Effect.fn(function* (cluster: Cluster) {
    const followers = yield* followersOf(cluster)
    for (const id of followers) yield* cluster.kill(id)
    yield* cluster.advance("1 minute")
    for (const id of followers) yield* cluster.start(id)
  }),
  "a minute in which the followers' disks hang": Effect.fn(function* (cluster: Cluster) {
    const followers = yield* followersOf(cluster)
    for (const id of followers) yield* cluster.disk(id).hang
    yield* cluster.advance("1 minute")
    for (const id of followers) yield* cluster.disk(id).repair
  }),
  "a minute in which all disks hang": Effect.fn(function* (cluster: Cluster) {
    for (const id of cluster.nodeIds) yield* cluster.disk(id).hang
    yield* cluster.advance("1 minute")
    for (const id of cluster.nodeIds) yield* cluster.disk(id).repair
  })
}

for (const [name, outage] of Object.entries(outages))
  it.effect(`no healthy worker is marked down by ${name}`, () =>
    Effect.gen(function* () {
      const { cluster, events, pool, workers } = yield* start(["ann", "bob", "cy"], Effect.sleep(1000))
      yield* cluster.advance("20 seconds")
      yield* outage(cluster)
      yield* cluster.advance("40 seconds")
      yield* pool.Submit({ input: "a task" })
      yield* cluster.advance("2 seconds")
      assert.match((yield* events).join(), /^\w+ has done a task$/)
      assert.isEmpty(workers.filter((worker) => worker.pollUnsafe() !== undefined))
    })
  )

it.effect("at a full quota, the workers stay up and drain the queue", () =>
  Effect.gen(function* () {
    const config = { diskQuotaBytes: "128 KiB" } as const
    const isWorking = yield* Latch.make()
    const { cluster, events, pool } = yield* start(["ann", "bob"], isWorking.await, { config })
    const submit = Effect.andThen(pool.Submit({ input: "x".repeat(1000) }), cluster.advance("20 millis"))
    yield* Effect.flip(Effect.forever(submit))
    yield* cluster.advance("1 minute")
    assert.nestedPropertyVal(yield* Effect.flip(submit), "reason._tag", "QuotaExceeded")
    yield* isWorking.open
    yield* cluster.advance("5 seconds")
    yield* submit
    assert.notInclude((yield* events).join(), "is down")
  })
)

it.effect(
  "a worker carries on when a node freezes during its wait, but ends on a reply that it can't read",
  () =>
    Effect.gen(function* () {
      const attemptsFor = Effect.fn(function* (reason: RaftError.QueryStalled | RaftError.AnswerTooLarge) {
        let attempts = 0
        const call = Effect.suspend(() => (++attempts === 1 ? RaftError.fromReason(reason) : Effect.void))
        const fiber = yield* Effect.forkChild(persist(call))
        yield* TestClock.adjust("2 seconds")
        return yield* Effect.as(Fiber.await(fiber), attempts)
      })
      assert.strictEqual(yield* attemptsFor(new RaftError.QueryStalled({ detail: "frozen" })), 2)
      assert.strictEqual(
        yield* attemptsFor(new RaftError.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: true })),
        1
      )
    })
)

it.effect.each([
  { when: "", isAfterElection: false, seconds: 16 },
  { when: " after an election", isAfterElection: true, seconds: 31 }
])("a dead worker's task moves to another within $seconds seconds$when", ({ isAfterElection, seconds }) =>
  Effect.gen(function* () {
    const { begun, cluster, events, pool, workers } = yield* start(["ann", "bob"], Effect.sleep(600_000))
    yield* pool.Submit({ input: "a task" })
    yield* cluster.advance("20 seconds")
    const { worker } = cluster.stateOf(Pool, "n1").get<{ worker: string }>`SELECT worker FROM tasks`!
    yield* Fiber.interrupt(workers[worker === "ann" ? 0 : 1]!)
    if (isAfterElection) yield* cluster.kill(yield* cluster.awaitLeader())
    yield* cluster.awaitLeader()
    yield* cluster.until("the task is begun again", () => begun.length === 2, { within: seconds * 1000 })
    assert.deepStrictEqual(yield* events, [`${worker} is down`])
  })
)

it.effect("a reader is told if its last event is no longer in the feed", () =>
  Effect.gen(function* () {
    const { cluster, pool } = yield* start(["ann"], Effect.sleep(0))
    for (const input of ["a", "b"]) yield* pool.Submit({ input })
    const next = (after: Parameters<typeof nextEvents>[0]) =>
      cluster.drive(Effect.provideService(nextEvents(after), Pool, pool))
    const first = (yield* next(null))[0]!
    assert.strictEqual((yield* next(first))[0]!.text, "ann has done b")
    // After a restore, the same id belongs to an event with another time.
    assert.strictEqual((yield* Effect.flip(next({ ...first, atMillis: -1 })))._tag, "CursorLost")
  })
)

it.effect.each(Array.from({ length: 200 }, (_, seed) => `${seed}`))(
  "no worker sleeps beside a waiting task, with the seed %s",
  (seed) =>
    Effect.gen(function* () {
      const network = { requestDelay: [1, 20], replyDelay: [1, 20] } as const
      const names = ["ann", "bob", "cy"].slice(0, 1 + (Number(seed) % 3))
      const { begun, cluster, pool } = yield* start(names, Effect.sleep(200), { network, seed })
      for (let task = 0; task < 8; task++) {
        yield* cluster.advance(yield* Random.nextIntBetween(0, 300))
        if (task === 4 && Number(seed) % 4 === 0) yield* cluster.restart(yield* cluster.awaitLeader())
        yield* pool.Submit({ input: `${task}` })
      }
      yield* cluster.until("all tasks are begun", () => begun.length === 8, { within: "5 seconds" })
    }).pipe(Random.withSeed(seed))
)
