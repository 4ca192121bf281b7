/**
 * Tests that `cancelFailed` never removes a job that an operator has retried. The three nodes are real, and
 * `RaftTest` simulates their network and time. The job of `Tasks` fails for good at its first run, and its
 * second run never ends, so a job that was retried keeps running.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { PermanentFailure } from "../../../src/StateMachine.ts"
import { makeJobs, Tasks, withLog } from "../../support/Tasks.ts"

/** Starts a cluster with one failed job. Committing an entry takes 20 ms. */
const start = Effect.gen(function* () {
  const { layer, runs } = makeJobs(() =>
    runs.length === 1 ? Effect.fail(new PermanentFailure({ message: "refused" })) : Effect.never
  )
  const network = { requestDelay: [10, 10], replyDelay: [10, 10] } as const
  const cluster = yield* RaftTest.make(Tasks, { app: layer, network })
  yield* cluster.client(Tasks).Add({ names: ["a"] })
  yield* cluster.advance("200 millis")
  const leaderId = yield* cluster.awaitLeader()
  const node = cluster.node(leaderId)
  const [job] = yield* node.scheduled({ state: "Failed" })
  return { cluster, id: job!.id, leaderId, node }
})

it.effect.each([-30, -10, 0, 10, 50, 100, 300])(
  "of a cancellation and a retry that begins %i ms later, exactly one has an effect",
  (offsetMillis) =>
    withLog(() =>
      Effect.gen(function* () {
        const { cluster, id, node } = yield* start
        // On slow disks, the cancellation has to wait for an unrelated command, and a retry can arrive
        // meanwhile.
        for (const nodeId of cluster.nodeIds) yield* cluster.disk(nodeId).setWriteLatency("200 millis")
        const [isCancelled, isRetried] = yield* cluster.drive(
          Effect.all(
            [
              Effect.delay(node.cancelFailed(id), 50),
              Effect.delay(node.retryScheduled(id), 50 + offsetMillis),
              cluster.client(Tasks).Add({ names: [] })
            ],
            { concurrency: "unbounded" }
          )
        )
        assert.notStrictEqual(isCancelled, isRetried)
        assert.lengthOf(yield* node.scheduled(), isRetried ? 1 : 0)
      })
    )()
)

it.effect(
  "a job stays if its retry is in the log but not committed, and the retry's caller has left",
  withLog(() =>
    Effect.gen(function* () {
      const { cluster, id, node } = yield* start
      // With slow disks, the leader can confirm a read long before it can commit the retry.
      for (const nodeId of cluster.nodeIds) yield* cluster.disk(nodeId).setWriteLatency("200 millis")
      const retrying = yield* Effect.forkChild(node.retryScheduled(id), { startImmediately: true })
      yield* cluster.advance("30 millis")
      yield* Fiber.interrupt(retrying)
      assert.isFalse(yield* cluster.drive(node.cancelFailed(id)))
      expect(yield* node.scheduled()).toMatchObject([{ id, state: "Running" }])
    })
  )
)

it.effect(
  "a leader that is cut off does not remove a job that the next leader has retried",
  withLog(() =>
    Effect.gen(function* () {
      const { cluster, id, leaderId, node } = yield* start
      yield* cluster.isolate(leaderId)
      const cancelling = yield* Effect.forkChild(Effect.flip(node.cancelFailed(id)), {
        startImmediately: true
      })
      const among = cluster.nodeIds.filter((nodeId) => nodeId !== leaderId)
      const next = cluster.node(yield* cluster.awaitLeader({ among }))
      assert.isTrue(yield* cluster.drive(next.retryScheduled(id)))
      yield* cluster.heal
      assert.strictEqual((yield* cluster.drive(Fiber.join(cancelling))).outcome, "none")
      expect(yield* next.scheduled()).toMatchObject([{ id, state: "Running" }])
    })
  )
)

it.effect(
  "the job that has replaced a failed one under its key stays",
  withLog(() =>
    Effect.gen(function* () {
      const { cluster, id, node } = yield* start
      const cancelling = yield* Effect.forkChild(node.cancelFailed(id), { startImmediately: true })
      yield* cluster.client(Tasks).Add({ names: ["a"] })
      assert.isFalse(yield* cluster.drive(Fiber.join(cancelling)))
      expect(yield* node.scheduled()).toMatchObject([{ key: "a", state: "Running" }])
    })
  )
)
