/** The hashing that `RaftRunner.layerMemory` provides, and the options of `layerMemoryWith`. */
import { assert, describe, it } from "@effect/vitest"
import { WebCrypto } from "effect/crypto/WebCrypto"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"

describe("the WebCrypto of layerMemory", () => {
  const provided = Effect.provide(
    WebCrypto,
    Layer.provide(RaftRunner.layerMemory, ClusterMachine.layerMemory)
  )
  const bytes = new TextEncoder().encode("order 17")

  it.effect("has computed the real SHA-256 before any other thread could answer", () =>
    Effect.gen(function* () {
      const { subtle } = yield* provided
      // If both promises are already resolved, the first one wins.
      const hash = yield* Effect.promise(() =>
        Promise.race([subtle.digest("SHA-256", bytes), Promise.resolve("still pending")])
      )
      assert.deepEqual(hash, yield* Effect.promise(() => crypto.subtle.digest("SHA-256", bytes)))
    })
  )

  it.effect("also signs, draws random values, and computes other hashes", () =>
    Effect.flatMap(provided, (webCrypto) =>
      Effect.promise(async () => {
        const { subtle } = webCrypto
        const key = await subtle.generateKey({ name: "HMAC", hash: "SHA-256" }, false, ["sign", "verify"])
        assert.isTrue(await crypto.subtle.verify("HMAC", key, await subtle.sign("HMAC", key, bytes), bytes))
        assert.notStrictEqual(webCrypto.randomUUID(), webCrypto.randomUUID())
        assert.lengthOf(webCrypto.getRandomValues(new Uint8Array(4)), 4)
        assert.strictEqual((await subtle.digest({ name: "SHA-512" }, bytes.buffer)).byteLength, 64)
      })
    )
  )
})

describe("layerMemoryWith", () => {
  it.effect("a finished workflow runs again only after keepFinished", () => {
    const Count = Workflow.make("Count", { payload: {}, idempotencyKey: () => "one" })
    let runs = 0
    const app = Count.toLayer(() => Effect.asVoid(Effect.sync(() => runs++))).pipe(
      Layer.provideMerge(RaftRunner.layerMemoryWith({ keepFinished: "5 minutes" })),
      Layer.provide(ClusterMachine.layerMemory)
    )
    const executeAndWait = Effect.andThen(Count.execute({}, { discard: true }), TestClock.adjust("4 minutes"))
    return Effect.gen(function* () {
      yield* executeAndWait
      yield* executeAndWait
      assert.strictEqual(runs, 1)
      yield* executeAndWait
      assert.strictEqual(runs, 2)
    }).pipe(Effect.provide(app))
  })

  it.effect("an invalid option fails with InvalidOptions", () =>
    Effect.gen(function* () {
      const runner = RaftRunner.layerMemoryWith({ keepFinished: "1 fortnight" as never })
      const error = yield* Effect.flip(Layer.build(Layer.provide(runner, ClusterMachine.layerMemory)))
      assert.strictEqual(error._tag, "InvalidOptions")
      assert.include(error.message, 'keepFinished: invalid value "1 fortnight"')
    })
  )
})
