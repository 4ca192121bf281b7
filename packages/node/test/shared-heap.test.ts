/**
 * Tests that all nodes of a process get the same `Heap` service from `V8Heap.layer`. The core relies on that
 * to add up the states that share the heap. An application with several Raft groups may build each with
 * `Layer.fresh`, so the memoization of layers would not be enough.
 */
import { Heap } from "@effect-raft/core/RaftNode"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import * as V8Heap from "../src/internal/V8Heap.ts"

it.effect("fresh copies of the layer share one Heap, and get a new one after all have been released", () =>
  Effect.gen(function* () {
    const acquireHeap = Effect.map(Layer.build(Layer.fresh(V8Heap.layer)), Context.get(Heap))
    const [first, second] = yield* Effect.scoped(Effect.all([acquireHeap, acquireHeap]))
    assert.strictEqual(first, second)

    const afterRelease = yield* Effect.scoped(acquireHeap)
    assert.notStrictEqual(afterRelease, first)
  })
)
