import { assert, it } from "@effect/vitest"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as Runners from "effect/cluster/Runners"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as TestClock from "effect/testing/TestClock"
import { layerClient } from "../../src/internal/runner/RunnerSockets.ts"

it.effect("a runner gives a handshake five seconds before it dials again", () => {
  let dials = 0
  const dial = Effect.andThen(
    Effect.sync(() => dials++),
    Effect.never
  )
  return Effect.gen(function* () {
    const { make } = yield* Runners.RpcClientProtocol
    yield* make(RunnerAddress.make("127.0.0.1", 1))
    yield* TestClock.adjust(4900)
    assert.strictEqual(dials, 1)
    yield* TestClock.adjust(2000)
    assert.strictEqual(dials, 2)
  }).pipe(
    Effect.provide(
      Layer.provide(
        layerClient(() => dial),
        RpcSerialization.layerNdjson
      )
    )
  )
})
