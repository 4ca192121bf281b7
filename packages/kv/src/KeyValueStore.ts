/**
 * Implements Effect's `KeyValueStore` on top of `Kv`, so that libraries which need that service can keep
 * their data in the replicated store. When a call of `Kv` fails, its `KvError` becomes the `cause` of a
 * `KeyValueStoreError`.
 *
 * @since 0.1.0
 */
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

const optionsSchema = Schema.Struct({ prefix: Schema.String })

const encoder = new TextEncoder()
/** With `ignoreBOM`, a byte order mark at the start of a value is kept instead of being stripped. */
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

/**
 * Provides a `KeyValueStore` whose keys are stored in `Kv` under `prefix`. The application does not see the
 * prefix.
 *
 * Strings are stored as UTF-8. Binary values are stored with an extra leading byte of 255, so that `get` can
 * recognize them and return them in base64, as Effect's own stores do.
 *
 * `modify` is atomic. Its function is called again if another process has changed the value in the meantime.
 *
 * @since 0.1.0
 * @category layers
 */
export const layer = (options: {
  readonly prefix: string
}): Layer.Layer<KeyValueStore.KeyValueStore, InvalidOptions, Kv> =>
  Layer.effect(
    KeyValueStore.KeyValueStore,
    Effect.zipWith(Kv, OptionSchema.decode(optionsSchema, options), (kv, { prefix }) => make(kv, prefix))
  )

const make = (kv: Kv["Service"], prefix: string): KeyValueStore.KeyValueStore => {
  const toStoreError =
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

  /**
   * Replaces the stored bytes of a key, and returns the new bytes. If the key does not exist, it writes
   * nothing and returns `undefined`. The write requires the revision that was read, so if another write comes
   * in between, it fails with `ConditionFailed`, and the whole attempt is repeated.
   */
  const modify = (key: string, change: (stored: Uint8Array) => Uint8Array) =>
    Effect.gen(function* () {
      const found = yield* kv.get(prefix + key)
      if (Option.isNone(found)) return undefined
      const entry = found.value
      const changed = change(entry.value)
      yield* kv.put(prefix + key, changed, { ifMatch: entry.revision })
      return changed
    }).pipe(Effect.retry({ while: ({ reason }) => reason._tag === "ConditionFailed" }))

  const clearPrefix = (keyPrefix: string) => Effect.asVoid(kv.deleteAll({ prefix: prefix + keyPrefix }))

  return KeyValueStore.make({
    get: (key) => Effect.map(read(key), UndefinedOr.map(toText)).pipe(toStoreError("get", key)),
    getUint8Array: (key) =>
      Effect.map(read(key), UndefinedOr.map(toBytes)).pipe(toStoreError("getUint8Array", key)),
    set: (key, value) => kv.put(prefix + key, toStored(value)).pipe(Effect.asVoid, toStoreError("set", key)),
    remove: (key) => kv.delete(prefix + key).pipe(Effect.asVoid, toStoreError("remove", key)),
    clear: clearPrefix("").pipe(toStoreError("clear")),
    clearPrefix: (keyPrefix) => clearPrefix(keyPrefix).pipe(toStoreError("clearPrefix", keyPrefix)),
    // With a limit of 0, `range` only counts the keys.
    size: kv.range({ prefix }, { limit: 0 }).pipe(
      Effect.map(({ count }) => count),
      toStoreError("size")
    ),
    keys: kv.entries({ prefix }).pipe(
      Stream.map(({ key }) => key.slice(prefix.length)),
      Stream.runCollect,
      toStoreError("keys")
    ),
    modify: (key, f) =>
      modify(key, (stored) => toStored(f(toText(stored)))).pipe(
        Effect.map(UndefinedOr.map(toText)),
        toStoreError("modify", key)
      ),
    modifyUint8Array: (key, f) =>
      modify(key, (stored) => toStored(f(toBytes(stored)))).pipe(
        Effect.map(UndefinedOr.map(toBytes)),
        toStoreError("modifyUint8Array", key)
      )
  })
}

/** The first byte of a stored binary value. It never occurs in UTF-8, so no stored string begins with it. */
const binaryMarker = 255

const toStored = (value: string | Uint8Array): Uint8Array => {
  if (typeof value === "string") return encoder.encode(value)
  const stored = new Uint8Array(1 + value.byteLength)
  stored[0] = binaryMarker
  stored.set(value, 1)
  return stored
}

const toBytes = (stored: Uint8Array): Uint8Array => (stored[0] === binaryMarker ? stored.subarray(1) : stored)

const toText = (stored: Uint8Array): string =>
  stored[0] === binaryMarker ? Base64.encode(toBytes(stored)) : decoder.decode(stored)
