/** The memory for copies of large values, which a server limits for its clients. */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Kv } from "../../src/Kv.ts"
import { get, largeValueBytes } from "../../src/internal/http/Values.ts"
import * as FakeRaft from "../support/FakeRaft.ts"
import { KvMachine } from "../../src/KvMachine.ts"

describe("a reader without memory", () => {
  it.effect("gets small values, and an error without effect for large ones", () =>
    Effect.gen(function* () {
      const kv = yield* Kv
      const node = yield* KvMachine.Node
      const asked: Array<number> = []
      const reading = (isReserved: boolean, key: string) =>
        Effect.provideService(get(node, key, {}), NodeHttp.ReserveBytes, (bytes) =>
          Effect.sync(() => {
            asked.push(bytes)
            return isReserved
          })
        )
      yield* kv.put("small", new Uint8Array(largeValueBytes))
      yield* kv.put("large", new Uint8Array(largeValueBytes + 1))
      assert.isTrue(Option.isSome(yield* reading(false, "small")))
      assert.deepStrictEqual(asked, [])
      assert.match((yield* Effect.flip(reading(false, "large"))).message, /no memory for the value/)
      assert.isTrue(Option.isSome(yield* reading(true, "large")))
      assert.deepStrictEqual(asked, [largeValueBytes + 1, largeValueBytes + 1])
    }).pipe(Effect.provide(Layer.provideMerge(Kv.layer, FakeRaft.make().layer)))
  )
})
