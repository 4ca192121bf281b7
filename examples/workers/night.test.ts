import { RaftNode } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { Pool } from "./Pool.ts"

it.effect("a silent worker keeps its task while the ticks are paused, and loses it afterwards", () =>
  Effect.gen(function* () {
    const pool = yield* Pool
    const node = yield* RaftNode.RaftNode
    yield* pool.Submit({ input: "a task" })
    yield* pool.Register({ worker: "ann" })
    yield* pool.Take({ worker: "ann" })

    yield* node.pauseSchedule({ name: "Tick" })
    yield* TestClock.adjust("1 day")
    assert.isFalse(yield* pool.HasWork())

    yield* node.resumeSchedule({ name: "Tick" })
    yield* TestClock.adjust("16 seconds")
    assert.isTrue(yield* pool.HasWork())
  }).pipe(Effect.provide(Pool.layerMemory))
)
