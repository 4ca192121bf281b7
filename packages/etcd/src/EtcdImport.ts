/**
 * Copies the keys and leases of an etcd cluster, as of a single revision. `effect-raft import` uses it.
 *
 * @since 0.1.0
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Key from "@effect-raft/kv/Key"
import { KvImport } from "@effect-raft/kv/unstable"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import type { EtcdClient, EtcdError, Metadata, Response } from "./EtcdClient.ts"
import { codes } from "./internal/protocol/EtcdError.ts"

/**
 * etcd could not be read, or has data that the store cannot hold. etcd is never changed.
 *
 * @since 0.1.0
 * @category errors
 */
export class ImportFailed extends Data.TaggedError("ImportFailed")<{
  readonly message: string
  readonly cause: unknown
}> {}

/**
 * The progress of the copy.
 *
 * @since 0.1.0
 * @category models
 */
export interface Progress {
  readonly revision: number
  readonly keys: number
  readonly totalKeys: number
  /** The size of the keys and values copied so far. */
  readonly bytes: number
  readonly leases: number
}

/**
 * The options of {@link read}.
 *
 * @since 0.1.0
 * @category options
 */
export interface Options {
  /** Metadata sent with each call, such as the `token` of a user who may read everything. */
  readonly metadata?: Metadata | undefined
  /** Runs after each page. */
  readonly onProgress?: ((progress: Progress) => Effect.Effect<void>) | undefined
}

const schema = OptionSchema.struct<Options>()({
  metadata: Schema.optional(Schema.Record(Schema.String, Schema.UndefinedOr(Schema.String))),
  onProgress: Schema.optional(OptionSchema.Callback)
})

const first = Uint8Array.of(0)
const pageBytes = 8 * 1024 * 1024
const maxPageKeys = 10_000

/**
 * Reads all keys, with their revisions, versions and leases, and returns the bytes of a backup. The backup
 * does not include later writes, history, users or roles.
 *
 * **Example**
 *
 * ```ts
 * import { EtcdClient, EtcdImport } from "@effect-raft/etcd"
 * import { Effect, FileSystem, Stream } from "effect"
 *
 * const program = Effect.gen(function* () {
 *   const fs = yield* FileSystem.FileSystem
 *   const etcd = yield* EtcdClient.make({ endpoint: "127.0.0.1:2379" })
 *   const { backup } = yield* EtcdImport.read(etcd)
 *   yield* Stream.run(backup, fs.sink("etcd.backup.part"))
 *   yield* fs.rename("etcd.backup.part", "etcd.backup")
 * }).pipe(Effect.scoped)
 * ```
 *
 * @since 0.1.0
 * @category functions
 */
export const read: (
  etcd: EtcdClient,
  options?: Options
) => Effect.Effect<Progress & { readonly backup: Stream.Stream<Uint8Array> }, ImportFailed> =
  Effect.fnUntraced(
    function* (etcd: EtcdClient, options: Options = {}) {
      const { metadata } = yield* OptionSchema.decode(schema, options)
      const { onProgress = () => Effect.void } = options
      const { count, header } = yield* etcd.call(
        "Range",
        { key: first, range_end: first, count_only: true },
        metadata
      )
      const revision = header?.revision ?? 1
      const state = KvImport.make(revision)
      const leases = new Set<bigint>()
      let [keys, bytes] = [0, 0]
      const progress = (): Progress => ({ revision, keys, totalKeys: count, bytes, leases: leases.size })

      // Leases have no history. One that has ended since the revision gets the shortest time, so its keys are
      // deleted here too.
      const addLease = Effect.fnUntraced(function* (ID: bigint) {
        if (ID === 0n || leases.has(ID)) return
        leases.add(ID)
        const { grantedTTL } = yield* etcd.call("LeaseTimeToLive", { ID }, metadata)
        yield* state.addLease(ID, grantedTTL * 1000)
      })
      const listed = yield* etcd.call("LeaseLeases", {}, metadata)
      yield* Effect.forEach(listed.leases, ({ ID }) => addLease(ID), { concurrency: 32, discard: true })

      /** Values can be a million times larger than those on the previous page. */
      const page = (key: Uint8Array, limit: number): Effect.Effect<Response<"Range">, EtcdError> =>
        Effect.catchIf(
          etcd.call("Range", { key, range_end: first, revision, limit }, metadata),
          ({ code }) => code === codes.ResourceExhausted && limit > 1,
          () => page(key, Math.ceil(limit / 16))
        )

      for (let [from, limit] = [first as Uint8Array, 16]; ;) {
        const { kvs, more } = yield* page(from, limit)
        const bytesBefore = bytes
        for (const { create_revision, lease, mod_revision, value, version, ...kv } of kvs) {
          yield* addLease(lease)
          const key = Key.fromBytes(kv.key)
          yield* Effect.mapError(
            state.add({
              key,
              value,
              version,
              revision: mod_revision,
              createRevision: create_revision,
              lease: lease === 0n ? null : lease
            }),
            (cause) =>
              new ImportFailed({
                message: `Cannot copy the key ${JSON.stringify(key.slice(0, 100))}: ${cause.message}`,
                cause
              })
          )
          bytes += kv.key.byteLength + value.byteLength
        }
        keys += kvs.length
        yield* onProgress(progress())
        if (!more) return { ...progress(), backup: state.backup }
        from = Uint8Array.of(...kvs.at(-1)!.key, 0)
        limit = Math.min(maxPageKeys, 4 * limit, Math.ceil((pageBytes * kvs.length) / (bytes - bytesBefore)))
      }
    },
    Effect.mapError((cause) => {
      if (cause._tag === "ImportFailed") return cause
      const message =
        cause._tag === "EtcdError" && cause.kind === "Compacted"
          ? "etcd was compacted during the copy. Stop whatever is compacting it, such as kube-apiserver, and try again"
          : `Cannot copy from etcd: ${cause.message}`
      return new ImportFailed({ message, cause })
    })
  )
