/**
 * Tests that a lane also binds a job that has waited for the record of its start, as each job with
 * `maxAttempts: 1` does. The node's disk hangs for a while, which delays those records.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Lane } from "../../../src/StateMachine.ts"
import { wires } from "../../support/Wires.ts"

const Wires = wires["in memory"]

/** Starts a node with four jobs, which are due in 50 ms. `starts` gets the time of each call of a handler. */
const start = Effect.fnUntraced(function* (lane: Lane) {
  const starts: Array<number> = []
  const Wire = () => Effect.map(Clock.currentTimeMillis, (millis) => starts.push(millis))
  const app = Wires.layerJobs({ Wire }, { lanes: { Wire: () => lane } })
  const cluster = yield* RaftTest.make(Wires, { app, size: 1 })
  yield* Effect.replicateEffect(cluster.client(Wires).Send({ afterMillis: 50 }), 4)
  const leader = yield* cluster.awaitLeader()
  return { cluster, disk: cluster.disk(leader), node: cluster.node(leader), starts }
})

it.effect("jobs whose records are committed together still start at their lane's rate", () =>
  Effect.gen(function* () {
    const { cluster, disk, starts } = yield* start({ perSecond: 10 })
    yield* disk.hang
    yield* cluster.advance("400 millis")
    yield* disk.repair
    yield* cluster.advance("2 seconds")
    assert.lengthOf(starts, 4)
    // A start may be a fifth of the gap of 100 ms early.
    for (const [index, millis] of starts.slice(1).entries()) assert.isAtLeast(millis - starts[index]!, 80)
  })
)

it.effect("a job whose lane is paused while its start is recorded waits, and keeps its only attempt", () =>
  Effect.gen(function* () {
    const { cluster, disk, node, starts } = yield* start({ key: "a" })
    const lane = { name: "Wire", lane: "a" }
    // The pause gets into the log before the records, but is applied only together with them.
    yield* disk.hang
    const pause = yield* Effect.forkChild(node.pauseSchedule(lane))
    yield* cluster.advance("100 millis")
    yield* disk.repair
    yield* cluster.drive(Fiber.join(pause))
    yield* cluster.advance("2 seconds")
    assert.isEmpty(starts)

    yield* cluster.drive(node.resumeSchedule(lane))
    yield* cluster.advance("2 seconds")
    assert.lengthOf(starts, 4)
  })
)
