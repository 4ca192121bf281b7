/**
 * The key-value service, a linearizable store.
 *
 * `Kv.layer` is built on the methods of `KvMachine`, so it is the same on a node, in a remote client and in memory.
 *
 * @since 0.1.0
 */
import * as Leadership from "@effect-raft/core/Leadership"
import { InvalidOptions, toBytes } from "@effect-raft/core/RaftConfig"
import type { Consistency } from "@effect-raft/core/StateMachine"
import type * as ByteSize from "effect/ByteSize"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type * as KvError from "./KvError.ts"
import { KvMachine } from "./KvMachine.ts"
import type * as Lease from "./Lease.ts"
import type * as Txn from "./Txn.ts"
import type { Changes, Reset } from "./internal/Changes.ts"
import * as KvService from "./internal/KvService.ts"
import * as Quota from "./internal/Quota.ts"
import type { WatchOptions } from "./internal/WatchStreams.ts"
import { maxOverheadBytes } from "./internal/machine/KeyCodecs.ts"
import type { Entry, Revision } from "./internal/store/Entry.ts"
import type * as KeyRange from "./internal/store/KeyRange.ts"
import { maxQuotaBytes } from "./internal/store/KvStore.ts"

export type { Change, Changes, Reset } from "./internal/Changes.ts"
export type { WatchOptions } from "./internal/WatchStreams.ts"
export type { Entry, Revision } from "./internal/store/Entry.ts"
export type { Bounds, KeyRange } from "./internal/store/KeyRange.ts"

/**
 * The options of a put, with at most one condition.
 *
 * @category options
 * @since 0.1.0
 */
export type PutOptions = {
  /** The lease with which the key ends; see `lease`. Without it, the key belongs to no lease from now on. */
  readonly lease?: Lease.Id
} & (
  | { readonly ifAbsent?: false; readonly ifMatch?: Revision }
  | { readonly ifAbsent: true; readonly ifMatch?: never }
)

/**
 * The result of a compare-and-set. If it did not write, `revision` is that of the current value, or `null`.
 *
 * @category models
 * @since 0.1.0
 */
export type CompareAndSetResult =
  | { readonly swapped: true; readonly revision: Revision }
  | { readonly swapped: false; readonly revision: Revision | null }

/**
 * The `maxCommandBytes` for nodes that accept every request that etcd does: 1.5 MiB, and 64 KiB for the larger encoding. `effect-raft serve`
 * uses it. A node's own default is 1 MiB.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxCommandBytes = (1536 + 64) * 1024

/**
 * The largest value on nodes with {@link maxCommandBytes}, and the default limit of a remote client: a little more than 1.5 MiB.
 *
 * @category constants
 * @since 0.1.0
 */
export const defaultMaxValueBytes = maxCommandBytes - maxOverheadBytes

/**
 * The options of `Kv.layerWith`.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options {
  /**
   * Larger values fail without being sent. Default of a remote client: `defaultMaxValueBytes`.
   * On a node the default follows from its own setting.
   */
  readonly maxValueBytes?: ByteSize.Input | undefined
  /**
   * On a node: the size of all records above which writes fail with `StoreFull`, from 1 byte to 2 GiB. The cluster has
   * one quota, which this node sets while it is the leader. Default: it stays as it is, 2 GiB in a new cluster.
   */
  readonly quotaBytes?: ByteSize.Input | undefined
}

/**
 * A linearizable key-value store.
 *
 * @example
 * ```ts
 * import { Effect } from "effect"
 * import { Kv } from "@effect-raft/kv/Kv"
 *
 * const program = Effect.gen(function* () {
 *   const kv = yield* Kv
 *   const revision = yield* kv.put("greeting", new TextEncoder().encode("hello"))
 *   return yield* kv.delete("greeting", { ifMatch: revision })
 * }).pipe(Effect.provide(Kv.layerMemory))
 * ```
 *
 * @category services
 * @since 0.1.0
 */
export class Kv extends Context.Service<
  Kv,
  {
    /** The largest value, in bytes. */
    readonly maxValueBytes: number

    /**
     * Reads a key, linearizable by default. For a remote client, "lease" means "linearizable". You may change the value. Small values of
     * a remote store share a buffer of a few kilobytes, so copy them if you keep only a few of many for a long time.
     */
    readonly get: (
      key: string,
      options?: { readonly consistency?: Consistency }
    ) => Effect.Effect<Option.Option<Entry>, KvError.KvError>

    /** Writes a value and returns its revision. Fails with `ConditionFailed` if the condition does not hold. */
    readonly put: (
      key: string,
      value: Uint8Array,
      options?: PutOptions
    ) => Effect.Effect<Revision, KvError.KvError>

    /** Removes a key. Returns whether it existed. */
    readonly delete: (
      key: string,
      options?: { readonly ifMatch?: Revision }
    ) => Effect.Effect<boolean, KvError.KvError>

    /**
     * Reads the keys of a range in order, at most 10,000 entries and 4 MiB. The rest is in `next`: read it in the same way, or use `entries` for
     * all at one revision.
     */
    readonly range: (
      range: KeyRange.KeyRange,
      options?: Txn.RangeOptions & {
        readonly consistency?: Consistency
        /** Reads an older state. Fails with `Compacted` if it is not in the history, and with `FutureRevision` if it is not reached. */
        readonly revision?: number
      }
    ) => Effect.Effect<Txn.RangeResult, KvError.KvError>

    /**
     * Removes all keys of a range, and returns their number. Up to some thousand keys are removed at once, and more in several steps, between
     * which others see a part of them.
     */
    readonly deleteAll: (range: KeyRange.KeyRange) => Effect.Effect<number, KvError.KvError>

    /**
     * Applies operations together, depending on comparisons: see the module `Txn`. `revision` is that of the state afterwards, and of all its
     * writes. If neither branch has a write, it is a read with this `consistency`, and takes no entry of the log.
     */
    readonly txn: <
      const Then extends ReadonlyArray<Txn.Operation> = readonly [],
      const Else extends ReadonlyArray<Txn.Operation> = readonly []
    >(
      txn: Txn.Txn<Then, Else>,
      options?: { readonly consistency?: Consistency }
    ) => Effect.Effect<Txn.TxnResult<Then, Else> & { readonly revision: number }, KvError.KvError>

    /**
     * From now on, reads at an older revision fail with `Compacted` on all nodes, and so do watches that begin with the changes of an older one,
     * as in etcd. The store never needs it: its history is bounded. Fails with `Compacted` at or below the last such revision, and with
     * `FutureRevision` above the current one.
     */
    readonly compact: (revision: number) => Effect.Effect<void, KvError.KvError>

    /** Writes a value if the current one has the `expected` revision, or does not exist if that is `null`. */
    readonly compareAndSet: (
      key: string,
      options: { readonly expected: Revision | null; readonly value: Uint8Array }
    ) => Effect.Effect<CompareAndSetResult, KvError.KvError>

    /**
     * The changes of a range, in order: all of a revision at once, each once, and none is left out. They begin after the revision `after`, by
     * default after the state when the stream is started. Remember the last revision that you have processed, and continue there after an error or a
     * restart.
     *
     * A remote client continues at another node when its node stops. Fails with `Compacted` if the node does not have all changes after
     * that revision; `follow` continues in that case. Fails with `FutureRevision` if the cluster has not reached it, and with `Unavailable` when
     * there is no leader for some seconds.
     */
    readonly watch: (
      range: KeyRange.KeyRange,
      options?: WatchOptions & { readonly after?: number }
    ) => Stream.Stream<Changes, KvError.KvError>

    /**
     * All entries of a range, and then its changes; see `watch`. If changes are missing in the history, all entries follow again, as another
     * `Reset`.
     */
    readonly follow: (
      range: KeyRange.KeyRange,
      options?: WatchOptions
    ) => Stream.Stream<Reset | Changes, KvError.KvError>

    /**
     * All entries of a range at one revision, in the order of their keys, however many they are. Fails with `Compacted` if the node is lost and
     * no other one has the rest of them in its history, or if you read slowly while much is written.
     * Values share buffers of 64 kilobytes, so copy them if you keep only a few for a long time.
     */
    readonly entries: (range: KeyRange.KeyRange) => Stream.Stream<Entry, KvError.KvError>

    /**
     * Requests a lease, renews it in the background, and revokes it when the Scope closes. Keys that are put with `lease.id` are deleted when the
     * lease ends: then, or after this time if the process has crashed or cannot reach the store. From a second to 285 years.
     */
    readonly lease: (ttl: Duration.Input) => Effect.Effect<Lease.Lease, KvError.KvError, Scope.Scope>

    /** For leases that another process renews, or that are renewed by hand. */
    readonly leases: Lease.LeaseOperations
  }
>()("effect-raft/kv/Kv") {
  /**
   * The store on top of `KvMachine`: a node, a remote client, or a test cluster. It is not memoized, so a process can use
   * it for several clusters or groups.
   */
  static readonly layer: Layer.Layer<Kv, never, KvMachine> = Layer.fresh(
    Layer.effect(
      Kv,
      Effect.suspend(() => make(undefined))
    )
  )

  /** Like `layer`, with options. */
  static readonly layerWith = (options: Options): Layer.Layer<Kv, InvalidOptions, KvMachine> =>
    Layer.effect(
      Kv,
      Effect.gen(function* () {
        const maxValueBytes = yield* toBytes("maxValueBytes", options.maxValueBytes, undefined)
        const quotaBytes = yield* toBytes("quotaBytes", options.quotaBytes, undefined, maxQuotaBytes)
        if (quotaBytes !== undefined) yield* enforceQuota(quotaBytes)
        return yield* make(maxValueBytes)
      })
    )

  /**
   * The store without a cluster and without a log, for tests of applications that use it. It is lost when the layer is
   * released. Leases expire by the time of the `Clock`. Values are limited as on a node with the default `maxCommandBytes`.
   */
  static readonly layerMemory: Layer.Layer<Kv> = Layer.effect(
    Kv,
    Effect.suspend(() => make(1024 * 1024 - maxOverheadBytes))
  ).pipe(Layer.provide(Layer.fresh(KvMachine.layerMemory)))
}

const ownNode = Effect.map(Effect.serviceOption(KvMachine.Node), Option.getOrUndefined)

const make = (maxValueBytes: number | undefined): Effect.Effect<Kv["Service"], never, KvMachine> =>
  Effect.zipWith(KvMachine, ownNode, (machine, node) => {
    const byDefault =
      node === undefined ? defaultMaxValueBytes : Math.max(0, node.config.maxCommandBytes - maxOverheadBytes)
    return KvService.make(machine, maxValueBytes ?? byDefault)
  })

const enforceQuota = Effect.fnUntraced(function* (bytes: number) {
  const node = yield* ownNode
  if (node === undefined) {
    const detail = "only a node can set the quota; provide NodeRaft.layer(KvMachine, …), or omit the option"
    return yield* new InvalidOptions({ option: "quotaBytes", detail })
  }
  yield* Leadership.run(KvMachine, () => Quota.enforce(node, bytes)).pipe(
    Effect.provideService(KvMachine.Node, node),
    // It fails only with the node, which logs why.
    Effect.ignore,
    Effect.forkScoped
  )
})

const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const encoder = new TextEncoder()

/**
 * Reads a value as UTF-8 text.
 *
 * @category functions
 * @since 0.1.0
 */
export const getText = (
  key: string,
  options?: { readonly consistency?: Consistency }
): Effect.Effect<Option.Option<string>, KvError.KvError, Kv> =>
  Effect.map(
    Kv.use((kv) => kv.get(key, options)),
    Option.map(({ value }) => decoder.decode(value))
  )

/**
 * Writes a text as UTF-8.
 *
 * @category functions
 * @since 0.1.0
 */
export const putText = (
  key: string,
  text: string,
  options?: PutOptions
): Effect.Effect<Revision, KvError.KvError, Kv> => Kv.use((kv) => kv.put(key, encoder.encode(text), options))
