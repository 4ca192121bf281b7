/**
 * The interface of an _object store_, the bucket or directory that holds an archive. `FileStore`, `S3Store`
 * and `MemoryStore` implement it, and `ObjectStore.ts` exports it to users.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { misconfigured, type ObjectStoreError } from "./ObjectStoreError.ts"

export interface ObjectInfo {
  readonly key: string
  readonly sizeBytes: number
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
  /** The contents of an object. Fails with the reason `NotFound` if there is none with this key. */
  readonly get: (key: string) => Stream.Stream<Uint8Array, ObjectStoreError>
  /**
   * The objects at any depth whose keys begin with `prefix` and sort after `after`, in the order of their
   * keys. They are fetched page by page, so a consumer that stops early does not pay for the rest.
   */
  readonly list: (prefix: string, after?: string) => Stream.Stream<ObjectInfo, ObjectStoreError>
  /** Also succeeds if there is no such object. */
  readonly delete: (key: string) => Effect.Effect<void, ObjectStoreError>
}

/** A part of a key between slashes: it is not empty, does not begin with a dot, and has no backslash. */
const namePattern = /^[^.\\][^\\]*$/

const validateKey = (key: string): Effect.Effect<void, ObjectStoreError> =>
  key.split("/").every((name) => namePattern.test(name))
    ? Effect.void
    : Effect.fail(
        misconfigured(
          `"${key}" is not a key: its path segments must not be empty, begin with a dot or contain a backslash.`
        )
      )

/**
 * Rejects keys such as "../x" that could reach outside the store's directory or prefix. A backslash could do
 * that too, because it separates paths on Windows.
 */
export const withKeyValidation = (store: Service): Service => ({
  ...store,
  put: (key, content) => Effect.andThen(validateKey(key), store.put(key, content)),
  get: (key) => Stream.unwrap(Effect.as(validateKey(key), store.get(key))),
  delete: (key) => Effect.andThen(validateKey(key), store.delete(key))
})
