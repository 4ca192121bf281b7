/**
 * Tests that `GET /kv/{key}` reserves memory before it copies a large value, so that many such requests
 * cannot exhaust the node's memory. The test calls the handler's `get` directly on a fake node, and replaces
 * the HTTP server's `ReserveBytes` with a stub.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Kv } from "../../src/Kv.ts"
import { get, largeValueBytes } from "../../src/internal/http/Values.ts"
import * as FakeRaft from "../support/FakeRaft.ts"
import { KvMachine } from "../../src/KvMachine.ts"

it.effect("when the server has no memory left, a small value is still read, but a large one is refused", () =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const node = yield* KvMachine.Node
    /** The size of each reservation that `get` has asked for. */
    const requestedBytes: Array<number> = []
    const read = (key: string, { hasMemory }: { readonly hasMemory: boolean }) =>
      Effect.provideService(get(node, key, {}), NodeHttp.ReserveBytes, (bytes) =>
        Effect.sync(() => {
          requestedBytes.push(bytes)
          return hasMemory
        })
      )
    yield* kv.put("small", new Uint8Array(largeValueBytes))
    yield* kv.put("large", new Uint8Array(largeValueBytes + 1))

    // A small value needs no reservation.
    assert.isTrue(Option.isSome(yield* read("small", { hasMemory: false })))
    assert.deepStrictEqual(requestedBytes, [])

    // A large value is read only if its reservation succeeds. The refusal says that it had no effect.
    const refusal = yield* Effect.flip(read("large", { hasMemory: false }))
    assert.match(refusal.message, /no memory for the value/)
    assert.propertyVal(refusal, "outcome", "none")
    assert.isTrue(Option.isSome(yield* read("large", { hasMemory: true })))
    assert.deepStrictEqual(requestedBytes, [largeValueBytes + 1, largeValueBytes + 1])
  }).pipe(Effect.provide(Layer.provideMerge(Kv.layer, FakeRaft.make().layer)))
)
