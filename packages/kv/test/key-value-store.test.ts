/**
 * Tests the adapter that implements Effect's `KeyValueStore` service on top of `Kv`, which runs in memory
 * here. `store` is always the adapter, while `kv`, `putText` and `getText` bypass it and see the full keys.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { KeyValueStore, type KeyValueStoreError, layerMemory } from "effect/persistence/KeyValueStore"
import { getText, Kv, putText } from "../src/Kv.ts"
import * as KvKeyValueStore from "../src/KeyValueStore.ts"

/** Runs a program with an empty `Kv`, and an adapter that keeps its keys under `app/`. */
const withAdapter = (program: Effect.Effect<void, unknown, Kv | KeyValueStore>) =>
  Effect.provide(program, KvKeyValueStore.layer({ prefix: "app/" }).pipe(Layer.provideMerge(Kv.layerMemory)))

describe("Effect's KeyValueStore on top of Kv", () => {
  it.effect("reads, lists and removes the keys under its prefix, and no others", () =>
    withAdapter(
      Effect.gen(function* () {
        const store = yield* KeyValueStore
        // Write one key outside the prefix, and three through the adapter.
        yield* putText("other", "1")
        yield* store.set("a", "text")
        yield* store.set("b/1", Uint8Array.of(1, 2))
        yield* store.set("b/2", "x")

        // The adapter hides the prefix, and `Kv` shows it.
        assert.deepStrictEqual([yield* store.get("a"), yield* store.get("c")], ["text", undefined])
        assert.deepStrictEqual(yield* store.getUint8Array("b/1"), Uint8Array.of(1, 2))
        assert.deepStrictEqual(yield* store.keys, ["a", "b/1", "b/2"])
        assert.deepStrictEqual(yield* getText("app/a"), Option.some("text"))

        // Remove keys in each of the three ways. The key outside the prefix stays.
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
    ["Effect's own in-memory store, for comparison,", layerMemory],
    ["the adapter", Layer.provide(KvKeyValueStore.layer({ prefix: "" }), Kv.layerMemory)]
  ] as const)("%s converts stored bytes to base64, and stored text to UTF-8", ([_, layer]) =>
    Effect.gen(function* () {
      const store = yield* KeyValueStore
      // 97 is "a" in UTF-8, and "YQ==" in base64.
      yield* store.set("bytes", Uint8Array.of(97))
      yield* store.set("text", "a")
      assert.deepStrictEqual([yield* store.get("bytes"), yield* store.get("text")], ["YQ==", "a"])
      assert.deepStrictEqual(yield* store.getUint8Array("text"), Uint8Array.of(97))

      // The modifying methods convert in the same way. The adapter marks binary values with a leading 255, so
      // it must not lose one that belongs to the value. "/2E=" is the base64 of the bytes 255 and 97.
      yield* store.modifyUint8Array("text", (bytes) => Uint8Array.of(255, ...bytes))
      assert.strictEqual(yield* store.get("text"), "/2E=")
      assert.strictEqual(yield* store.modify("bytes", (text) => `${text}!`), "YQ==!")
    }).pipe(Effect.provide(layer))
  )

  it.effect("modify starts again from the new value if another process has written in between", () =>
    withAdapter(
      Effect.gen(function* () {
        const kv = yield* Kv
        yield* putText("app/count", "1")
        /** The values with which `modify` has called its function. */
        const seen: Array<string> = []
        // The other process writes between the first read and its write.
        const interfere = () =>
          seen.length === 0 ? Effect.orDie(kv.put("app/count", new TextEncoder().encode("5"))) : Effect.void
        const racingKv = Layer.succeed(Kv, { ...kv, get: (key) => Effect.tap(kv.get(key), interfere) })
        const store = yield* Effect.provide(
          KeyValueStore,
          Layer.provide(KvKeyValueStore.layer({ prefix: "app/" }), racingKv)
        )

        const changed = yield* store.modify("count", (value) => {
          seen.push(value)
          return String(Number(value) + 1)
        })
        assert.deepStrictEqual(seen, ["1", "5"])
        assert.strictEqual(changed, "6")
        assert.strictEqual(yield* store.get("count"), "6")
      })
    )
  )

  it.effect("modify returns undefined for a key that does not exist", () =>
    withAdapter(
      Effect.gen(function* () {
        const store = yield* KeyValueStore
        assert.isUndefined(yield* store.modify("missing", (value) => value))
      })
    )
  )

  it.effect("a failure is a KeyValueStoreError with the method, the key and Kv's message", () =>
    withAdapter(
      Effect.gen(function* () {
        const store = yield* KeyValueStore
        const tooLongKey = "k".repeat(5000)
        const error: KeyValueStoreError = yield* Effect.flip(store.get(tooLongKey))
        assert.deepInclude(error, { method: "get", key: tooLongKey })
        assert.match(error.message, /at most 4096 bytes/)
      })
    )
  )
})
