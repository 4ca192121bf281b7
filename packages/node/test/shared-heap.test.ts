import { Heap } from "@effect-raft/core/RaftNode"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import * as V8Heap from "../src/internal/V8Heap.ts"

it.effect("groups with fresh layers share one Heap, until the last of them is closed", () =>
  Effect.gen(function* () {
    const build = Effect.map(Layer.build(Layer.fresh(V8Heap.layer)), Context.get(Heap))
    const [first, second] = yield* Effect.scoped(Effect.all([build, build]))
    assert.strictEqual(first, second)
    assert.notStrictEqual(yield* Effect.scoped(build), first)
  })
)
