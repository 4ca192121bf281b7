/**
 * Tests the pool with real workers and a test cluster. Time is virtual, so `cluster.advance` lets minutes
 * pass without waiting for them. The tests rely on these rules of `Pool.ts`:
 *
 * - The pool _ticks_ once a second. A worker that sends no heartbeat for 15 ticks is _marked down_, and its
 *   task goes back into the queue.
 * - For 15 seconds after an election, the _grace period_, no ticks are counted, so that workers can
 *   reconnect.
 * - The _feed_ lists what has happened, in events such as "ann has done a task" and "bob is down".
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Random } from "effect"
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

/** Outages of the cluster, for which the workers are not to blame. */
const outages = {
  "a failover": Effect.fn(function* (cluster: Cluster) {
    yield* cluster.kill(yield* cluster.awaitLeader())
  }),
  "a rolling restart": Effect.fn(function* (cluster: Cluster) {
    for (const id of cluster.nodeIds) {
      yield* cluster.restart(id)
      yield* cluster.advance("5 seconds")
    }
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
    let isFull = false
    while (!isFull) isFull = yield* Effect.isFailure(submit)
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

// 15 missed ticks take up to 16 seconds. After an election, the grace period of 15 seconds comes first.
it.effect.each([
  { hasElection: false, seconds: 16 },
  { hasElection: true, seconds: 16 + 15 }
])(
  "a dead worker's task moves to another within $seconds seconds (election: $hasElection)",
  ({ hasElection, seconds }) =>
    Effect.gen(function* () {
      const names = ["ann", "bob"]
      const { begun, cluster, events, pool, workers } = yield* start(names, Effect.sleep("10 minutes"))
      yield* pool.Submit({ input: "a task" })
      // Let the grace period of the first election pass.
      yield* cluster.advance("20 seconds")

      // Kill the worker that has the task.
      const { worker } = cluster.stateOf(Pool, "n1").get<{ worker: string }>`SELECT worker FROM tasks`!
      yield* Fiber.interrupt(workers[names.indexOf(worker)]!)
      if (hasElection) yield* cluster.kill(yield* cluster.awaitLeader())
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

const teams = [["ann"], ["ann", "bob"], ["ann", "bob", "cy"]]

/** Each run has its own seed. The teams take turns, and every fourth run also restarts the leader. */
const runs = Array.from({ length: 200 }, (_, run) => ({
  seed: `${run}`,
  team: teams[run % teams.length]!,
  restartsLeader: run % 4 === 0
}))

// A worker could miss a task that arrives just as it begins to wait. The seeds vary that timing.
it.effect.each(runs)(
  "tasks that arrive at random times are all begun (seed: $seed, team: $team, restart: $restartsLeader)",
  ({ restartsLeader, seed, team }) =>
    Effect.gen(function* () {
      const taskCount = 8
      // Each request and each reply takes 1 to 20 milliseconds.
      const network = { requestDelay: [1, 20], replyDelay: [1, 20] } as const
      const { begun, cluster, pool } = yield* start(team, Effect.sleep("200 millis"), { network, seed })
      for (let task = 0; task < taskCount; task++) {
        // The pause may be shorter or longer than a task, so the workers may be busy or waiting.
        const pauseMillis = yield* Random.nextIntBetween(0, 300)
        yield* cluster.advance(pauseMillis)
        const isHalfway = task === taskCount / 2
        if (restartsLeader && isHalfway) yield* cluster.restart(yield* cluster.awaitLeader())
        yield* pool.Submit({ input: `${task}` })
      }
      yield* cluster.until("all tasks are begun", () => begun.length === taskCount, { within: "5 seconds" })
    }).pipe(Random.withSeed(seed))
)
