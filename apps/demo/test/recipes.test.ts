/** The queue of docs/guides/recipes.md while its workers and leaders crash. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Jobs, LeaseLost } from "../examples/recipes/jobs/Jobs.ts"

it.effect("a job belongs to its worker until the lease has ended, then to the next one", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Jobs, { size: 3, seed: "jobs" })
    const jobs = cluster.client(Jobs)
    yield* jobs.Enqueue({ task: "mail" })
    const { attempt, id, task } = (yield* jobs.Claim())!
    assert.deepStrictEqual([task, attempt], ["mail", 1])

    yield* cluster.advance("2 seconds")
    yield* jobs.Renew({ id, attempt: 1 })
    yield* cluster.kill(yield* cluster.awaitLeader())
    yield* cluster.advance("2 seconds")
    assert.isNull(yield* jobs.Claim())

    yield* cluster.advance("2 seconds")
    assert.deepInclude(yield* jobs.Claim(), { id, attempt: 2 })
    assert.deepStrictEqual(yield* Effect.flip(jobs.Complete({ id, attempt: 1 })), new LeaseLost({ id }))
    yield* jobs.Complete({ id, attempt: 2 })
    assert.deepStrictEqual(yield* jobs.state(), { jobs: [], scheduledMillis: 0 })
  })
)

it.effect("a job of the schedule is added once, also if two leaders enqueue it", () =>
  Effect.gen(function* () {
    const jobs = (yield* RaftTest.make(Jobs, { size: 3, seed: "schedule" })).client(Jobs)
    for (const scheduledMillis of [5000, 10_000, 5000, 10_000])
      yield* jobs.Enqueue({ task: "report", scheduledMillis })
    yield* jobs.Enqueue({ task: "mail" })
    const queue = yield* jobs.state()
    assert.deepStrictEqual(
      queue.jobs.map(({ task }) => task),
      ["report", "report", "mail"]
    )
    assert.strictEqual(queue.scheduledMillis, 10_000)
  })
)
