import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RaftCluster from "../src/RaftCluster.ts"

it.effect.each([
  [{ runner: undefined }, 'runner: invalid value "undefined": expected the address'],
  [{ runner: "10.0.0.1" }, 'runner: invalid value "10.0.0.1"'],
  [{ runner: "0.0.0.0:7301" }, 'runner: invalid value "0.0.0.0:7301"'],
  [{ runner: "127.0.0.1:0" }, 'runner: invalid value "127.0.0.1:0"'],
  [{ maxBytes: "much" }, 'maxBytes: invalid value "much"'],
  [{ keepFinished: "1 fortnight" }, 'keepFinished: invalid value "1 fortnight"'],
  [{ sharding: { shardLockExpiration: "6s" } }, 'sharding.shardLockExpiration: invalid value "6s"'],
  [{ sharding: { shardLockExpiry: "6 seconds" } }, "sharding.shardLockExpiry: unknown option"]
] as const)("%o is refused with a typed error", ([options, message]) =>
  Effect.gen(function* () {
    const layer = RaftCluster.layerClient({
      endpoints: ["127.0.0.1:1"],
      runner: false,
      ...(options as object)
    })
    const error = yield* Effect.flip(Layer.build(layer))
    assert.strictEqual(error._tag, "InvalidOptions")
    assert.include(error.message, message)
  })
)
