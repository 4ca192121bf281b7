/**
 * Tests the line that a node logs when it becomes leader. The line is delayed by a second, so that the
 * clients who have waited for the election are served first. Therefore it states the time of the election.
 *
 * There is no node: the test feeds scripted statuses to `logLeadership`, on virtual time.
 */
import type { RaftStatus } from "@effect-raft/core/RaftNode"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import { logLeadership } from "../src/internal/Launch.ts"

/** A status with only the fields that `logLeadership` reads. */
const status = (role: RaftStatus["role"], term: number) => ({ nodeId: "n1", role, term }) as RaftStatus

it.effect("a leader logs its term and the time of its election once per term, after a delay", () =>
  Effect.gen(function* () {
    const logs = LogCapture.make()
    const statuses = Stream.fromArray([
      status("Follower", 1), // at 10 s
      status("Leader", 2), // at 20 s
      status("Leader", 2), // at 30 s
      status("Follower", 3), // at 40 s
      status("Leader", 4) // at 50 s
    ])
    const paced = Stream.mapEffect(statuses, (next) => Effect.delay(Effect.succeed(next), "10 seconds"))
    // Like the statuses of a running node, the stream stays open. Its end would cancel the last, delayed
    // line.
    const changes = Stream.concat(paced, Stream.never)
    const logging = yield* Effect.forkChild(Effect.provide(logLeadership(changes), logs.layer), {
      startImmediately: true
    })

    // Half a second after the first election, its line is still held back.
    yield* TestClock.adjust("20500 millis")
    assert.deepStrictEqual(logs.lines, [])

    yield* TestClock.adjust("60 seconds")
    yield* Fiber.interrupt(logging)
    assert.deepStrictEqual(logs.lines, [
      "n1 leads in term 2 since 1970-01-01T00:00:20.000Z",
      "n1 leads in term 4 since 1970-01-01T00:00:50.000Z"
    ])
  })
)
