import * as RaftError from "@effect-raft/core/RaftError"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Random } from "effect"
import { TestClock } from "effect/testing"
import { retryThroughOutages } from "./Calls.ts"
import { type Event, Pool, type Task } from "./Pool.ts"
import { nextEvents, work } from "./Worker.ts"

/**
 * Starts three nodes, and one worker for each name. A worker adds each task's input to `begun`, and then runs
 * `doTask`. `events` reads the texts of the feed.
 */
const start = Effect.fn(function* (
  names: Array<string>,
  doTask: Effect.Effect<void>,
  options: RaftTest.Options<typeof Pool> = {}
) {
  const cluster = yield* RaftTest.make(Pool, { trace: false, ...options })
  const pool = cluster.client(Pool)
  const begun: Array<string> = []
  const handle = ({ input }: Task) =>
    Effect.suspend(() => {
      begun.push(input)
      return doTask
    })
  const workers = yield* Effect.forEach(names, (name) =>
    work(name, handle).pipe(Effect.provideService(Pool, pool), Effect.forkScoped)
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
      const { cluster, events, pool, workers } = yield* start(["ann", "bob", "cy"], Effect.sleep("1 second"))
      // Both waits are longer than the grace period. The second also leaves time to miss 15 ticks after it.
      yield* cluster.advance("20 seconds")
      yield* outage(cluster)
      yield* cluster.advance("40 seconds")
      yield* pool.Submit({ input: "a task" })
      yield* cluster.advance("2 seconds")
      // The feed has this one event, and none that says "is down".
      assert.match((yield* events).join(), /^\w+ has done a task$/)
      const endedWorkers = workers.filter((worker) => worker.pollUnsafe() !== undefined)
      assert.isEmpty(endedWorkers)
    })
  )

it.effect("at a full quota, the workers stay up and drain the queue", () =>
  Effect.gen(function* () {
    const config = { diskQuotaBytes: "128 KiB" } as const
    const tasksMayFinish = yield* Latch.make()
    const { cluster, events, pool } = yield* start(["ann", "bob"], tasksMayFinish.await, { config })
    const submit = Effect.andThen(pool.Submit({ input: "x".repeat(1000) }), cluster.advance("20 millis"))

    // Fill the quota while no task can finish, and keep it full for longer than 15 ticks.
    yield* Effect.flip(Effect.forever(submit))
    yield* cluster.advance("1 minute")
    assert.nestedPropertyVal(yield* Effect.flip(submit), "reason._tag", "QuotaExceeded")

    // The workers empty the queue, which makes room for a new task.
    yield* tasksMayFinish.open
    yield* cluster.advance("5 seconds")
    assert.isFalse(yield* pool.HasWork())
    yield* submit
    assert.notInclude((yield* events).join(), "is down")
  })
)

/** Gives `retryThroughOutages` a call that fails once for this reason, and would then succeed. */
const failOnceWith = Effect.fn(function* (reason: RaftError.QueryStalled | RaftError.AnswerTooLarge) {
  let attempts = 0
  const call = Effect.suspend(() => {
    attempts++
    return attempts === 1 ? RaftError.fromReason(reason) : Effect.void
  })
  const fiber = yield* Effect.forkChild(retryThroughOutages(call))
  yield* TestClock.adjust("2 seconds")
  const exit = yield* Fiber.await(fiber)
  return { attempts, outcome: exit._tag }
})

it.effect("a call is retried if a node froze during its query", () =>
  Effect.gen(function* () {
    const result = yield* failOnceWith(new RaftError.QueryStalled({ detail: "frozen" }))
    assert.deepStrictEqual(result, { attempts: 2, outcome: "Success" })
  })
)

it.effect("a call fails without a retry if its reply is too large", () =>
  Effect.gen(function* () {
    const result = yield* failOnceWith(
      new RaftError.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: true })
    )
    assert.deepStrictEqual(result, { attempts: 1, outcome: "Failure" })
  })
)

// 15 missed ticks take up to 16 seconds. After an election, a grace period of 15 seconds comes first.
it.effect.each([
  { when: "", isAfterElection: false, seconds: 16 },
  { when: " after an election", isAfterElection: true, seconds: 31 }
])("a dead worker's task moves to another within $seconds seconds$when", ({ isAfterElection, seconds }) =>
  Effect.gen(function* () {
    const { begun, cluster, events, pool, workers } = yield* start(["ann", "bob"], Effect.sleep("10 minutes"))
    yield* pool.Submit({ input: "a task" })
    yield* cluster.advance("20 seconds")

    // Kill the worker that has the task.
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
    const eventsAfter = (after: Event | null) =>
      cluster.drive(Effect.provideService(nextEvents(after), Pool, pool))
    const first = (yield* eventsAfter(null))[0]!
    const second = (yield* eventsAfter(first))[0]!
    assert.strictEqual(second.text, "ann has done b")
    // After a restore, the same id belongs to an event with another time.
    const error = yield* Effect.flip(eventsAfter({ ...first, atMillis: -1 }))
    assert.strictEqual(error._tag, "CursorLost")
  })
)

// A worker could miss a task that arrives just as it begins to wait. The seeds vary that timing.
it.effect.each(Array.from({ length: 200 }, (_, seed) => `${seed}`))(
  "tasks that arrive at random times are all begun, with the seed %s",
  (seed) =>
    Effect.gen(function* () {
      const network = { requestDelay: [1, 20], replyDelay: [1, 20] } as const
      const workerCount = 1 + (Number(seed) % 3)
      const restartsLeader = Number(seed) % 4 === 0
      const names = ["ann", "bob", "cy"].slice(0, workerCount)
      const { begun, cluster, pool } = yield* start(names, Effect.sleep("200 millis"), { network, seed })
      for (let task = 0; task < 8; task++) {
        yield* cluster.advance(yield* Random.nextIntBetween(0, 300))
        if (restartsLeader && task === 4) yield* cluster.restart(yield* cluster.awaitLeader())
        yield* pool.Submit({ input: `${task}` })
      }
      yield* cluster.until("all tasks are begun", () => begun.length === 8, { within: "5 seconds" })
    }).pipe(Random.withSeed(seed))
)
