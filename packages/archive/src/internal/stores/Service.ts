import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { ObjectStoreError } from "./ObjectStoreError.ts"

export interface ObjectInfo {
  readonly key: string
  readonly sizeBytes: number
}

export interface Service {
  /** Names the store in messages. It holds no credentials. */
  readonly url: string
  /** Stores all of `content` durably, or nothing. If the key is taken, that object stays and the call succeeds. */
  readonly put: <E>(
    key: string,
    content: Stream.Stream<Uint8Array, E>
  ) => Effect.Effect<void, ObjectStoreError | E>
  readonly get: (key: string) => Stream.Stream<Uint8Array, ObjectStoreError>
  /** The objects at any depth whose keys begin with `prefix`, sorted by key. */
  readonly list: (prefix: string) => Effect.Effect<ReadonlyArray<ObjectInfo>, ObjectStoreError>
  /** Also succeeds if there is no such object. */
  readonly delete: (key: string) => Effect.Effect<void, ObjectStoreError>
}
