/**
 * Typed keys and values: the functions of `Kv` for the keys with a prefix. Values are stored as JSON, so
 * other clients can read them.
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
 * All entries, or the changes that follow them; see `Kv.follow`.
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
 * The functions of `Kv` for a schema. They fail with the reason `SchemaMismatch` if a key or value does not
 * match it.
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
 * Reads and writes the keys under `prefix`, with one schema for keys and one for values. The values are
 * stored as JSON.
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
  const json = Schema.fromJsonString(Schema.toCodecJson(options.value))
  const toText = Schema.encodeEffect(options.key)
  const fromText = Schema.decodeEffect(options.key)
  const toJson = Schema.encodeEffect(json)
  const fromJson = Schema.decodeEffect(json)

  const keyOf = (key: string) => matching(key, fromText(key.slice(prefix.length)))
  const textOf = (key: Key) => Effect.map(matching(prefix, toText(key)), (text) => prefix + text)

  const entryOf = (
    stored: StoredEntry
  ): Effect.Effect<Entry<Key, Value>, KvError.KvError<KvError.SchemaMismatch>> =>
    Effect.zipWith(
      keyOf(stored.key),
      matching(stored.key, fromJson(decoder.decode(stored.value))),
      (key, value) => ({ ...stored, key, value })
    )

  const changeOf = (
    change: StoredChanges["changes"][number]
  ): Effect.Effect<Change<Key, Value>, KvError.KvError<KvError.SchemaMismatch>> =>
    change._tag === "Put"
      ? Effect.map(entryOf(change.entry), (entry) => ({ _tag: "Put", entry }))
      : Effect.map(keyOf(change.key), (key) => ({ _tag: "Delete", key }))

  const followedOf = (
    item: StoredReset | StoredChanges
  ): Effect.Effect<Followed<Key, Value>, KvError.KvError<KvError.SchemaMismatch>> =>
    item._tag === "Reset"
      ? Effect.map(Effect.forEach(item.entries, entryOf), (entries) => ({
          _tag: "Reset",
          revision: item.revision,
          entries
        }))
      : Effect.map(Effect.forEach(item.changes, changeOf), (changes) => ({
          _tag: "Changes",
          revision: item.revision,
          changes
        }))

  return {
    get: Effect.fnUntraced(function* (key) {
      const kv = yield* Kv
      const found = yield* kv.get(yield* textOf(key))
      return Option.isNone(found) ? Option.none() : Option.some(yield* entryOf(found.value))
    }),
    put: Effect.fnUntraced(function* (key, value, options) {
      const kv = yield* Kv
      const text = yield* textOf(key)
      return yield* kv.put(text, encoder.encode(yield* matching(text, toJson(value))), options)
    }),
    delete: Effect.fnUntraced(function* (key, options) {
      const kv = yield* Kv
      return yield* kv.delete(yield* textOf(key), options)
    }),
    deleteAll: Kv.use((kv) => kv.deleteAll({ prefix })),
    entries: Stream.unwrap(Kv.useSync((kv) => Stream.mapEffect(kv.entries({ prefix }), entryOf))),
    follow: Stream.unwrap(Kv.useSync((kv) => Stream.mapEffect(kv.follow({ prefix }), followedOf)))
  }
}

const AnySchema = OptionSchema.opaque("a Schema", Schema.isSchema)
const optionsSchema = Schema.Struct({ prefix: Schema.String, key: AnySchema, value: AnySchema })

const decoder = new TextDecoder()
const encoder = new TextEncoder()

const matching = <A>(key: string, result: Effect.Effect<A, Schema.SchemaError>) =>
  Effect.mapError(result, ({ message }) =>
    Errors.because(new KvError.SchemaMismatch({ key, detail: message }))
  )
