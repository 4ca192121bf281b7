/** Effect's `KeyValueStore` on top of `Kv`, for libraries that store their data there. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import { Kv } from "./Kv.ts"
import type { KvError } from "./KvError.ts"

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

/**
 * The keys with a prefix, which is not part of the keys that the program sees. Texts are stored in UTF-8. `modify` is atomic; its function is called
 * again if another process has changed the value meanwhile.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: {
  readonly prefix: string
}): Layer.Layer<KeyValueStore.KeyValueStore, never, Kv> =>
  Layer.effect(
    KeyValueStore.KeyValueStore,
    Kv.useSync((kv) => make(kv, options.prefix))
  )

const make = (kv: Kv["Service"], prefix: string): KeyValueStore.KeyValueStore => {
  const failing =
    (method: string, key?: string) =>
    <A>(effect: Effect.Effect<A, KvError>) =>
      Effect.mapError(
        effect,
        (cause) =>
          new KeyValueStore.KeyValueStoreError({
            method,
            message: cause.message,
            cause,
            ...(key === undefined ? {} : { key })
          })
      )

  const read = (key: string) =>
    Effect.map(kv.get(prefix + key), Option.match({ onNone: () => undefined, onSome: ({ value }) => value }))

  const modify = (key: string, change: (value: Uint8Array) => Uint8Array) =>
    Effect.gen(function* () {
      const found = yield* kv.get(prefix + key)
      if (Option.isNone(found)) return undefined
      const value = change(found.value.value)
      yield* kv.put(prefix + key, value, { ifMatch: found.value.revision })
      return value
    }).pipe(Effect.retry({ while: ({ reason }) => reason._tag === "ConditionFailed" }))

  const clearPrefix = (before: string) => Effect.asVoid(kv.deleteAll({ prefix: prefix + before }))

  return KeyValueStore.make({
    get: (key) => Effect.map(read(key), toText).pipe(failing("get", key)),
    getUint8Array: (key) => read(key).pipe(failing("getUint8Array", key)),
    set: (key, value) =>
      kv
        .put(prefix + key, typeof value === "string" ? encoder.encode(value) : value)
        .pipe(Effect.asVoid, failing("set", key)),
    remove: (key) => kv.delete(prefix + key).pipe(Effect.asVoid, failing("remove", key)),
    clear: clearPrefix("").pipe(failing("clear")),
    clearPrefix: (before) => clearPrefix(before).pipe(failing("clearPrefix", before)),
    size: kv.range({ prefix }, { limit: 0 }).pipe(
      Effect.map(({ count }) => count),
      failing("size")
    ),
    keys: kv.entries({ prefix }).pipe(
      Stream.map(({ key }) => key.slice(prefix.length)),
      Stream.runCollect,
      failing("keys")
    ),
    modify: (key, f) =>
      modify(key, (value) => encoder.encode(f(decoder.decode(value)))).pipe(
        Effect.map(toText),
        failing("modify", key)
      ),
    modifyUint8Array: (key, f) => modify(key, f).pipe(failing("modifyUint8Array", key))
  })
}

const toText = (value: Uint8Array | undefined): string | undefined =>
  value === undefined ? undefined : decoder.decode(value)
