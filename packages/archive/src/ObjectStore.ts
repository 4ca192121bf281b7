/**
 * Where an archive is kept: objects that are written once, and found by the prefix of their keys.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as MemoryStore from "./internal/stores/MemoryStore.ts"
import { ObjectStoreError } from "./internal/stores/ObjectStoreError.ts"
import { type ObjectInfo, type Service, withKeyValidation } from "./internal/stores/Service.ts"
import * as StoreUrl from "./internal/stores/StoreUrl.ts"

export {
  /**
   * A call to an object store failed. `reason` is `NotFound` if no object has the key, `Misconfigured` if the
   * URL, the key, the credentials or the bucket's settings are wrong, and otherwise `Unavailable`: a later
   * call may succeed.
   *
   * @since 0.1.0
   * @category errors
   */
  ObjectStoreError
}

export type {
  /**
   * An object in a listing.
   *
   * @since 0.1.0
   * @category models
   */
  ObjectInfo,
  /**
   * The operations of an object store. A key consists of names joined by `/`. No name may be empty, begin
   * with a dot or contain a backslash. A `put` or `delete` that fails may have taken effect, and may be
   * repeated.
   *
   * @since 0.1.0
   * @category models
   */
  Service
}

/**
 * The object store that holds an archive.
 *
 * @since 0.1.0
 * @category services
 */
export class ObjectStore extends Context.Service<ObjectStore, Service>()(
  "@effect-raft/archive/ObjectStore"
) {}

/**
 * An empty in-memory object store, for tests.
 *
 * @since 0.1.0
 * @category constructors
 */
export const makeMemory: Effect.Effect<Service> = Effect.sync(() => withKeyValidation(MemoryStore.make()))

/**
 * Opens an object store without contacting it. Each step of a call, such as one request, times out after a
 * minute, except that S3 has 15 minutes to join the parts of a large object. The URL has one of two forms:
 *
 * - `file:DIRECTORY` needs a file system with hard links. The directory is created unless its parent is
 *   missing or empty, as it is while a share is not mounted.
 * - `s3://BUCKET/PREFIX?endpoint=URL&region=NAME&pathStyle=false`, where all but the bucket is optional,
 *   needs the package `@aws-sdk/client-s3`, which finds the credentials. An object can be up to 78 GiB. With
 *   an endpoint, the bucket's name goes into the path of each request, unless `pathStyle` is `false`.
 *
 * **Example**
 *
 * ```ts
 * import { ObjectStore } from "@effect-raft/archive"
 * import { Effect, Stream } from "effect"
 *
 * const objects = Effect.gen(function* () {
 *   const store = yield* ObjectStore.open("s3://backups/shop?region=eu-central-1")
 *   return yield* store.list("").pipe(Stream.take(10), Stream.runCollect)
 * }).pipe(Effect.scoped)
 * ```
 *
 * @since 0.1.0
 * @category constructors
 */
export const open = (url: string): Effect.Effect<Service, ObjectStoreError, Scope.Scope> =>
  Effect.map(StoreUrl.open(url), withKeyValidation)
