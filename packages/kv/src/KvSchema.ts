/**
 * A typed view of the keys under one prefix of the key-value store. It has functions like those of `Kv`, but
 * encodes and decodes keys and values with Schemas. Values are stored as JSON, so other clients can read
 * them.
 *
 * **Example**
 *
 * ```ts
 * import { Schema } from "effect"
 * import { KvSchema } from "@effect-raft/kv"
 *
 * const users = KvSchema.make({
 *   prefix: "users/",
 *   key: Schema.String,
 *   value: Schema.Struct({ name: Schema.String })
 * })
 * const saved = users.put("7", { name: "Ada" })
 * ```
 *
 * @since 0.1.0
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Kv, type PutOptions } from "./Kv.ts"
import * as KvError from "./KvError.ts"
import type { Entry as StoredEntry, Revision } from "./internal/store/Entry.ts"
import type { Changes as StoredChanges, Reset as StoredReset } from "./internal/Changes.ts"
import * as Errors from "./internal/Errors.ts"

/**
 * An entry with its decoded key (without the prefix) and decoded value.
 *
 * @since 0.1.0
 * @category models
 */
export interface Entry<Key, Value> extends Omit<StoredEntry, "key" | "value"> {
  readonly key: Key
  readonly value: Value
}

/**
 * A decoded change to one key.
 *
 * @since 0.1.0
 * @category models
 */
export type Change<Key, Value> =
  | { readonly _tag: "Put"; readonly entry: Entry<Key, Value> }
  | { readonly _tag: "Delete"; readonly key: Key }

/**
 * An item of `follow`: either all current entries (`Reset`), or the changes at a later revision (`Changes`).
 * See `Kv.follow`.
 *
 * @since 0.1.0
 * @category models
 */
export type Followed<Key, Value> =
  | { readonly _tag: "Reset"; readonly revision: number; readonly entries: ReadonlyArray<Entry<Key, Value>> }
  | {
      readonly _tag: "Changes"
      readonly revision: number
      readonly changes: ReadonlyArray<Change<Key, Value>>
    }

/**
 * The functions of `Kv` for the keys under a prefix, with typed keys and values. They fail with the reason
 * `SchemaMismatch` if a key or value does not match its Schema. In `entries` and `follow`, one such entry
 * fails the whole stream.
 *
 * @since 0.1.0
 * @category models
 */
export interface KvSchema<Key, Value> {
  readonly get: (
    key: Key
  ) => Effect.Effect<
    Option.Option<Entry<Key, Value>>,
    KvError.KvError<KvError.ReadReason | KvError.SchemaMismatch>,
    Kv
  >
  readonly put: (
    key: Key,
    value: Value,
    options?: PutOptions
  ) => Effect.Effect<Revision, KvError.KvError<KvError.PutReason | KvError.SchemaMismatch>, Kv>
  readonly delete: (
    key: Key,
    options?: { readonly ifMatch?: Revision }
  ) => Effect.Effect<
    boolean,
    KvError.KvError<KvError.WriteReason | KvError.ConditionFailed | KvError.SchemaMismatch>,
    Kv
  >
  /**
   * Removes all keys under the prefix, even those that do not match the Schemas, and returns their number.
   */
  readonly deleteAll: Effect.Effect<
    number,
    KvError.KvError<KvError.ReadReason | KvError.WriteReason | KvError.RangeTooLarge>,
    Kv
  >
  readonly entries: Stream.Stream<
    Entry<Key, Value>,
    KvError.KvError<KvError.ReadReason | KvError.Compacted | KvError.SchemaMismatch>,
    Kv
  >
  readonly follow: Stream.Stream<
    Followed<Key, Value>,
    KvError.KvError<KvError.ReadReason | KvError.SchemaMismatch>,
    Kv
  >
}

/**
 * Creates the functions that read and write the keys under `prefix`. The Schema `key` encodes a key as the
 * text after the prefix, and the Schema `value` describes the values, which are stored as JSON. Throws
 * `InvalidOptions` if an option is invalid.
 *
 * @since 0.1.0
 * @category functions
 */
export const make = <Key, Value, EncodedValue>(options: {
  readonly prefix: string
  readonly key: Schema.ConstraintCodec<Key, string>
  readonly value: Schema.ConstraintCodec<Value, EncodedValue>
}): KvSchema<Key, Value> => {
  const { prefix } = OptionSchema.decodeOrThrow(optionsSchema, options)
  const valueAsJson = Schema.fromJsonString(Schema.toCodecJson(options.value))
  const keyToText = Schema.encodeEffect(options.key)
  const keyFromText = Schema.decodeEffect(options.key)
  const valueToJson = Schema.encodeEffect(valueAsJson)
  const valueFromJson = Schema.decodeEffect(valueAsJson)

  // A _stored key_ is a key as `Kv` sees it: the prefix, followed by the encoded key.
  const decodeKey = (storedKey: string) =>
    orSchemaMismatch(storedKey, keyFromText(storedKey.slice(prefix.length)))
  const encodeKey = (key: Key) =>
    Effect.map(orSchemaMismatch(prefix, keyToText(key)), (text) => prefix + text)

  const decodeEntry = (
    stored: StoredEntry
  ): Effect.Effect<Entry<Key, Value>, KvError.KvError<KvError.SchemaMismatch>> =>
    Effect.zipWith(
      decodeKey(stored.key),
      orSchemaMismatch(stored.key, valueFromJson(decoder.decode(stored.value))),
      (key, value) => ({ ...stored, key, value })
    )

  const decodeChange = (
    change: StoredChanges["changes"][number]
  ): Effect.Effect<Change<Key, Value>, KvError.KvError<KvError.SchemaMismatch>> =>
    change._tag === "Put"
      ? Effect.map(decodeEntry(change.entry), (entry) => ({ _tag: "Put", entry }))
      : Effect.map(decodeKey(change.key), (key) => ({ _tag: "Delete", key }))

  const decodeFollowed = (
    item: StoredReset | StoredChanges
  ): Effect.Effect<Followed<Key, Value>, KvError.KvError<KvError.SchemaMismatch>> =>
    item._tag === "Reset"
      ? Effect.map(Effect.forEach(item.entries, decodeEntry), (entries) => ({
          _tag: "Reset",
          revision: item.revision,
          entries
        }))
      : Effect.map(Effect.forEach(item.changes, decodeChange), (changes) => ({
          _tag: "Changes",
          revision: item.revision,
          changes
        }))

  return {
    get: Effect.fnUntraced(function* (key) {
      const kv = yield* Kv
      const storedKey = yield* encodeKey(key)
      const found = yield* kv.get(storedKey)
      if (Option.isNone(found)) return Option.none()
      return Option.some(yield* decodeEntry(found.value))
    }),
    put: Effect.fnUntraced(function* (key, value, options) {
      const kv = yield* Kv
      const storedKey = yield* encodeKey(key)
      const json = yield* orSchemaMismatch(storedKey, valueToJson(value))
      return yield* kv.put(storedKey, encoder.encode(json), options)
    }),
    delete: Effect.fnUntraced(function* (key, options) {
      const kv = yield* Kv
      const storedKey = yield* encodeKey(key)
      return yield* kv.delete(storedKey, options)
    }),
    deleteAll: Kv.use((kv) => kv.deleteAll({ prefix })),
    entries: Stream.unwrap(Kv.useSync((kv) => Stream.mapEffect(kv.entries({ prefix }), decodeEntry))),
    follow: Stream.unwrap(Kv.useSync((kv) => Stream.mapEffect(kv.follow({ prefix }), decodeFollowed)))
  }
}

const AnySchema = OptionSchema.opaque("a Schema", Schema.isSchema)
const optionsSchema = Schema.Struct({ prefix: Schema.String, key: AnySchema, value: AnySchema })

const decoder = new TextDecoder()
const encoder = new TextEncoder()

/**
 * Turns a failure to encode or decode into a `KvError` with the reason `SchemaMismatch`, which names `key`.
 */
const orSchemaMismatch = <A>(key: string, result: Effect.Effect<A, Schema.SchemaError>) =>
  Effect.mapError(result, ({ message }) =>
    Errors.because(new KvError.SchemaMismatch({ key, detail: message }))
  )
