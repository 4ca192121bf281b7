/**
 * Tests that the handler of a job with `maxAttempts: 1` starts again only after an operator's retry, and that
 * such a job is not failed before it has started. The nodes are real, and `RaftTest` simulates their network,
 * disks and time. `support/Wires.ts` has the state machine.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { startBilling } from "../../support/FailingBilling.ts"
import { wires } from "../../support/Wires.ts"

/** Runs a test in simulated time, in which SQL statements take no time, and hides its warnings. */
const simulate = <A, E>(test: Effect.Effect<A, E, Scope.Scope>) =>
  test.pipe(
    Effect.scoped,
    Effect.provide([RaftTest.layerClock, LogCapture.make().layer]),
    TestStopwatch.provide
  )

/** Each message takes this long, so that a fault can hit any step of recording a start. */
const delay = [3, 3] as const

describe.each(["in SQL", "in memory"] as const)("%s", (kind) => {
  const Wires = wires[kind]

  /** Returns the layer whose jobs run `work`, and the growing list of the ids of the jobs that it starts. */
  const makeJobs = (work: Effect.Effect<unknown>) => {
    const starts: Array<string> = []
    const Wire = (_: object, { id }: { readonly id: string }) => {
      starts.push(id)
      return work
    }
    return { starts, app: Wires.layerJobs({ Wire }) }
  }

  const start = Effect.fnUntraced(function* (
    work: Effect.Effect<unknown>,
    options: { readonly size?: number; readonly seed?: string } = {}
  ) {
    const { app, starts } = makeJobs(work)
    const network = { requestDelay: delay, replyDelay: delay }
    const cluster = yield* RaftTest.make(Wires, { ...options, app, network, trace: false })
    const leader = Effect.map(cluster.awaitLeader(), cluster.node)
    const items = Effect.flatMap(leader, (node) => node.scheduled({ limit: 10_000 }))
    return { cluster, client: cluster.client(Wires), items, leader, starts }
  })
  type Cluster = Effect.Success<ReturnType<typeof start>>["cluster"]
  type Fault = (cluster: Cluster, leaderId: string) => Effect.Effect<unknown, Error>

  /** What can happen to the leader. Each fault is over when its Effect ends. */
  const faults = {
    crashes: (cluster: Cluster, id: string) => Effect.andThen(cluster.kill(id), cluster.start(id)),
    restarts: (cluster: Cluster, id: string) => cluster.restart(id),
    "is cut off": (cluster: Cluster, id: string) =>
      cluster.isolate(id).pipe(Effect.andThen(cluster.advance("3 seconds")), Effect.andThen(cluster.heal)),
    "transfers its leadership": (cluster: Cluster, id: string) =>
      cluster.drive(cluster.node(id).transferLeadership()),
    "pauses the schedule": (cluster: Cluster, id: string) =>
      cluster.drive(Effect.andThen(cluster.node(id).pauseSchedule(), cluster.node(id).resumeSchedule()))
  }

  it.effect.each([
    ["crashes", 3],
    ["restarts", 3],
    ["is cut off", 3],
    ["transfers its leadership", 3],
    ["crashes", 1],
    ["restarts", 1]
  ] as const)(
    "a running job fails, and only a retry starts it again, if its leader %s (%i nodes)",
    ([fault, size]) =>
      simulate(
        Effect.gen(function* () {
          const { client, cluster, items, leader, starts } = yield* start(Effect.sleep("8 seconds"), { size })
          yield* client.Send({ afterMillis: 0 })
          yield* cluster.until("the job has started", () => starts.length > 0)
          yield* faults[fault](cluster, yield* cluster.awaitLeader())
          yield* cluster.advance("10 seconds")
          assert.lengthOf(starts, 1)
          expect(yield* items).toMatchObject([{ state: "Failed", attempts: 1 }])
          assert.strictEqual(yield* client.Failures(), 1)

          assert.isTrue(yield* cluster.drive((yield* leader).retryScheduled(starts[0]!)))
          yield* cluster.advance("10 seconds")
          assert.lengthOf(starts, 2)
          assert.isEmpty(yield* items)
        })
      )
  )

  it.effect.each(["restarts", "transfers its leadership", "pauses the schedule"] as const)(
    "a job still starts if its leader %s while the start is recorded",
    (fault) =>
      simulate(
        Effect.gen(function* () {
          const { client, cluster, items, starts } = yield* start(Effect.void)
          // A round trip takes 6 ms, so the faults begin from two round trips before the job is due until two
          // after.
          for (let offsetMillis = -12; offsetMillis <= 12; offsetMillis += 2) {
            yield* client.Send({ afterMillis: 100 })
            const { dueMillis, id } = (yield* items).at(-1)!
            const nowMillis = yield* Effect.clockWith((clock) => clock.currentTimeMillis)
            yield* cluster.advance(dueMillis + offsetMillis - nowMillis)
            yield* faults[fault](cluster, yield* cluster.awaitLeader())
            yield* cluster.advance("2 seconds")
            assert.deepEqual(starts.splice(0), [id], `at ${offsetMillis} ms`)
          }
        })
      )
  )

  it.effect("a running job does not start again when the application rebuilds its layerJobs", () =>
    simulate(
      Effect.gen(function* () {
        const { app, starts } = makeJobs(Effect.never)
        const runForASecond = Effect.scoped(
          Effect.andThen(Layer.build(Layer.fresh(app)), TestClock.adjust("1 second"))
        )
        yield* (yield* Wires).Send({ afterMillis: 0 })
        yield* runForASecond
        yield* runForASecond
        assert.lengthOf(starts, 1)
        expect(yield* RaftNode.use((node) => node.scheduled())).toMatchObject([{ state: "Failed" }])
      }).pipe(Effect.provide(Wires.layerMemory))
    )
  )

  it.effect("a job whose command the quota refuses fails, and does not start again when there is space", () =>
    simulate(
      Effect.gen(function* () {
        const { add, cluster, countAttempts, exceedQuota, freeSpace, list } = yield* startBilling(kind)
        yield* exceedQuota
        yield* add("Wire", "settle")
        yield* cluster.advance("1 second")
        yield* freeSpace
        yield* cluster.advance("20 seconds")
        assert.strictEqual(countAttempts("settle"), 1)
        assert.lengthOf(yield* list("Failed"), 1)
      })
    )
  )

  it.effect.each(Array.from({ length: scaled(8) }, (_, seed) => seed))(
    "under random faults, each job starts at most once, and once more for each retry (seed %i)",
    (seed) =>
      simulate(
        Effect.gen(function* () {
          const size = seed % 4 === 3 ? 1 : 3
          const work = Effect.flatMap(Random.nextIntBetween(0, 1_500), Effect.sleep)
          const { client, cluster, items, leader, starts } = yield* start(work, { size, seed: `${seed}` })
          const lossy = { requestLoss: 0.05, replyLoss: 0.05, duplication: 0.1, heldRequests: 0.05 }
          /** The ids of the retries that have had an effect, or may have. */
          const retries: Array<string> = []
          const jobIds = new Set<string>()

          for (let round = 0; round < 15; round++) {
            // Schedule jobs that become due before, during and after the fault.
            for (let job = 0; job < 6; job++)
              yield* client.Send({ afterMillis: yield* Random.nextIntBetween(100, 1_000) })
            const scheduled = yield* items
            for (const { id } of scheduled) jobIds.add(id)
            const failed = scheduled.find(({ state }) => state === "Failed")
            if (failed !== undefined) {
              retries.push(failed.id)
              yield* cluster.drive(Effect.result((yield* leader).retryScheduled(failed.id)))
            }

            // An operator's call may fail on the lossy network. The schedule must not stay paused because of
            // that.
            yield* cluster.setLinks(lossy)
            yield* cluster.advance(yield* Random.nextIntBetween(0, 1_000))
            const fault: Fault = yield* Random.choice(Object.values(faults))
            yield* Effect.result(fault(cluster, yield* cluster.awaitLeader()))
            yield* cluster.advance(yield* Random.nextIntBetween(0, 1_000))
            yield* cluster.setLinks({ requestLoss: 0, replyLoss: 0, duplication: 0, heldRequests: 0 })
            yield* cluster.advance("3 seconds")
            yield* cluster.drive((yield* leader).resumeSchedule())
          }
          yield* cluster.advance("10 seconds")

          const count = (ids: ReadonlyArray<string>, id: string) => ids.filter((each) => each === id).length
          for (const id of new Set(starts)) assert.isAtMost(count(starts, id), 1 + count(retries, id), id)
          const left = yield* items
          assert.isEmpty(left.filter(({ state }) => state !== "Failed"))
          const accountedFor = new Set([...starts, ...left.map(({ id }) => id)])
          assert.containsAllKeys(accountedFor, [...jobIds], "a job has neither started nor failed")
          assert.isNotEmpty(retries, "no fault has hit a job")
        }).pipe(Random.withSeed(seed))
      )
  )
})
