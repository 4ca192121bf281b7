import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { misconfigured, type ObjectStoreError } from "./ObjectStoreError.ts"

export interface ObjectInfo {
  readonly key: string
  readonly sizeBytes: number
}

/** Limits a listing to the keys strictly between these two. */
export interface KeyRange {
  readonly after: string
  readonly before: string
}

export interface Service {
  /** Names the store in messages. It holds no credentials. */
  readonly url: string
  /**
   * Stores all of `content` durably, or nothing. If the key already exists, its object is kept and the call
   * succeeds.
   */
  readonly put: <E>(
    key: string,
    content: Stream.Stream<Uint8Array, E>
  ) => Effect.Effect<void, ObjectStoreError | E>
  readonly get: (key: string) => Stream.Stream<Uint8Array, ObjectStoreError>
  /** The objects at any depth whose keys begin with `prefix`, sorted by key. */
  readonly list: (
    prefix: string,
    range?: KeyRange
  ) => Effect.Effect<ReadonlyArray<ObjectInfo>, ObjectStoreError>
  /** Also succeeds if there is no such object. */
  readonly delete: (key: string) => Effect.Effect<void, ObjectStoreError>
}

export const isInRange = (key: string, range: KeyRange | undefined): boolean =>
  range === undefined || (key > range.after && key < range.before)

const validateKey = (key: string): Effect.Effect<void, ObjectStoreError> =>
  key.split("/").every((name) => /^[^.\\][^\\]*$/.test(name))
    ? Effect.void
    : Effect.fail(
        misconfigured(
          `"${key}" is not a key: its path segments must not be empty, begin with a dot or contain a backslash.`
        )
      )

/** Keeps calls inside the store's directory or prefix. */
export const withKeyValidation = (store: Service): Service => ({
  ...store,
  put: (key, content) => Effect.andThen(validateKey(key), store.put(key, content)),
  get: (key) => Stream.unwrap(Effect.as(validateKey(key), store.get(key))),
  delete: (key) => Effect.andThen(validateKey(key), store.delete(key))
})
