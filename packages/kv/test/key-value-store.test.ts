/** Effect's `KeyValueStore` on `Kv`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { KeyValueStore, type KeyValueStoreError, layerMemory } from "effect/persistence/KeyValueStore"
import { getText, Kv, putText } from "../src/Kv.ts"
import * as KvKeyValueStore from "../src/KeyValueStore.ts"

const run = (program: Effect.Effect<void, unknown, Kv | KeyValueStore>) =>
  Effect.provide(program, KvKeyValueStore.layer({ prefix: "app/" }).pipe(Layer.provideMerge(Kv.layerMemory)))

describe("the key-value store of Effect", () => {
  it.effect("has the keys with its prefix, and removes no others", () =>
    run(
      Effect.gen(function* () {
        const store = yield* KeyValueStore
        yield* putText("other", "1")
        yield* store.set("a", "text")
        yield* store.set("b/1", Uint8Array.of(1, 2))
        yield* store.set("b/2", "x")
        assert.deepStrictEqual([yield* store.get("a"), yield* store.get("c")], ["text", undefined])
        assert.deepStrictEqual(yield* store.getUint8Array("b/1"), Uint8Array.of(1, 2))
        assert.deepStrictEqual(yield* store.keys, ["a", "b/1", "b/2"])
        assert.deepStrictEqual(yield* getText("app/a"), Option.some("text"))
        yield* store.clearPrefix("b/")
        assert.deepStrictEqual([yield* store.size, yield* store.has("a")], [1, true])
        yield* store.remove("a")
        assert.isTrue(yield* store.isEmpty)
        yield* store.set("a", "again")
        yield* store.clear
        assert.deepStrictEqual([yield* store.size, (yield* getText("other"))._tag], [0, "Some"])
      })
    )
  )

  it.effect.each([
    ["Effect's store in memory", layerMemory],
    ["this store", Layer.provide(KvKeyValueStore.layer({ prefix: "" }), Kv.layerMemory)]
  ] as const)("%s returns bytes as base64, and a text as UTF-8", ([_, layer]) =>
    Effect.gen(function* () {
      const store = yield* KeyValueStore
      yield* store.set("bytes", Uint8Array.of(97))
      yield* store.set("text", "a")
      assert.deepStrictEqual([yield* store.get("bytes"), yield* store.get("text")], ["YQ==", "a"])
      assert.deepStrictEqual(yield* store.getUint8Array("text"), Uint8Array.of(97))
      yield* store.modifyUint8Array("text", (bytes) => Uint8Array.of(255, ...bytes))
      assert.strictEqual(yield* store.get("text"), "/2E=")
      assert.strictEqual(yield* store.modify("bytes", (text) => `${text}!`), "YQ==!")
    }).pipe(Effect.provide(layer))
  )

  it.effect("changes a value again if another process has written it meanwhile", () =>
    run(
      Effect.gen(function* () {
        const kv = yield* Kv
        yield* putText("app/count", "1")
        const seen: Array<string> = []
        // The other process writes between the first read and its write.
        const interfere = () =>
          seen.length === 0 ? Effect.orDie(kv.put("app/count", new TextEncoder().encode("5"))) : Effect.void
        const racing = Layer.succeed(Kv, { ...kv, get: (key) => Effect.tap(kv.get(key), interfere) })
        const store = yield* Effect.provide(
          KeyValueStore,
          Layer.provide(KvKeyValueStore.layer({ prefix: "app/" }), racing)
        )
        const changed = yield* store.modify("count", (value) => {
          seen.push(value)
          return String(Number(value) + 1)
        })
        assert.deepStrictEqual([changed, yield* store.get("count"), seen], ["6", "6", ["1", "5"]])
        assert.isUndefined(yield* store.modify("missing", (value) => value))
      })
    )
  )

  it.effect("fails with its own error, which has the reason", () =>
    run(
      Effect.gen(function* () {
        const store = yield* KeyValueStore
        const error: KeyValueStoreError = yield* Effect.flip(store.get("k".repeat(5000)))
        assert.deepInclude(error, { method: "get", key: "k".repeat(5000) })
        assert.match(error.message, /at most 4096 bytes/)
      })
    )
  )
})
