/** Effect's `KeyValueStore` on top of `Kv`, for libraries that store their data there. */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as UndefinedOr from "effect/UndefinedOr"
import * as Base64 from "effect/encoding/Base64"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import { Kv } from "./Kv.ts"
import type { KvError } from "./KvError.ts"

const schema = Schema.Struct({ prefix: Schema.String })

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

/**
 * Stores the keys under a prefix, which the application does not see. Strings are stored as UTF-8. Binary
 * values get a leading byte of 255, so that `get` can return them in base64, as Effect's stores do. `modify`
 * is atomic; its function is called again if another process has changed the value in the meantime.
 *
 * @since 0.1.0
 * @category layers
 */
export const layer = (options: {
  readonly prefix: string
}): Layer.Layer<KeyValueStore.KeyValueStore, InvalidOptions, Kv> =>
  Layer.effect(
    KeyValueStore.KeyValueStore,
    Effect.zipWith(Kv, OptionSchema.decode(schema, options), (kv, { prefix }) => make(kv, prefix))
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
    get: (key) => Effect.map(read(key), UndefinedOr.map(toText)).pipe(failing("get", key)),
    getUint8Array: (key) =>
      Effect.map(read(key), UndefinedOr.map(toBytes)).pipe(failing("getUint8Array", key)),
    set: (key, value) => kv.put(prefix + key, toStored(value)).pipe(Effect.asVoid, failing("set", key)),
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
      modify(key, (value) => toStored(f(toText(value)))).pipe(
        Effect.map(UndefinedOr.map(toText)),
        failing("modify", key)
      ),
    modifyUint8Array: (key, f) =>
      modify(key, (value) => toStored(f(toBytes(value)))).pipe(
        Effect.map(UndefinedOr.map(toBytes)),
        failing("modifyUint8Array", key)
      )
  })
}

/** This byte never occurs in UTF-8. */
const bytesMarker = 255

const toStored = (value: string | Uint8Array): Uint8Array => {
  if (typeof value === "string") return encoder.encode(value)
  const stored = new Uint8Array(1 + value.byteLength)
  stored[0] = bytesMarker
  stored.set(value, 1)
  return stored
}

const toBytes = (stored: Uint8Array): Uint8Array => (stored[0] === bytesMarker ? stored.subarray(1) : stored)

const toText = (stored: Uint8Array): string =>
  stored[0] === bytesMarker ? Base64.encode(toBytes(stored)) : decoder.decode(stored)
