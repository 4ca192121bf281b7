/**
 * How long a runner, a process of Effect's cluster, waits for its connection to another runner to open. If it
 * gave up sooner than the server does, a busy server would spend its time on handshakes that are already
 * abandoned. The test uses `TestClock`, and opens no real socket.
 */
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
  /** Counts an attempt to connect, whose handshake never ends. */
  const dial = Effect.andThen(
    Effect.sync(() => {
      dials += 1
    }),
    Effect.never
  )
  return Effect.gen(function* () {
    const { make } = yield* Runners.RpcClientProtocol
    yield* make(RunnerAddress.make("127.0.0.1", 1))

    // Just before the timeout, the first attempt is still waiting.
    yield* TestClock.adjust(4900)
    assert.strictEqual(dials, 1)

    // This covers the timeout, and the pause that Effect's RPC client makes before it retries.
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
