/**
 * The key-value service, a linearizable store.
 *
 * `Kv.layer` uses a node in this process, `KvClient.layer` a cluster over the network. Neither retries a write with an unknown
 * outcome, because that could overwrite a later write of another client. To write again, read first, or use a condition.
 */
import type { Consistency } from "@effect-raft/core/internal/Raft"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { Access, ToResult } from "./internal/Access.ts"
import * as KvError from "./KvError.ts"
import * as Lease from "./Lease.ts"
import * as LeaseExpiry from "./internal/LeaseExpiry.ts"
import {
  type Condition,
  defaultMaxCommandBytes,
  type KvWrite,
  maxOverheadBytes,
  QuotaBytes
} from "./internal/machine/KvCommand.ts"
import { KvMachine } from "./KvMachine.ts"
import * as KvLocal from "./internal/KvLocal.ts"
import * as KvMemory from "./internal/KvMemory.ts"
import * as Quota from "./internal/Quota.ts"
import type { RangeAnswer, RangeQuery } from "./internal/machine/KvQuery.ts"
import { isNoLimit } from "./internal/machine/RangeRequest.ts"
import * as TxnCommand from "./internal/machine/TxnCommand.ts"
import { type Entry, isRevision, isStateRevision, type Revision } from "./internal/store/Entry.ts"
import * as KeyRange from "./internal/store/KeyRange.ts"
import * as KvKey from "./internal/store/KvKey.ts"
import * as Txn from "./Txn.ts"
import type { Changes, Reset } from "./internal/Changes.ts"
import * as WatchStreams from "./internal/WatchStreams.ts"
import type { WatchOptions } from "./internal/WatchStreams.ts"

/** The options of a put, with at most one condition. */
export type PutOptions = {
  /** The lease with which the key ends; see `lease`. Without it, the key belongs to no lease from now on. */
  readonly lease?: Revision
} & (
  | { readonly ifAbsent?: false; readonly ifMatch?: Revision }
  | { readonly ifAbsent: true; readonly ifMatch?: never }
)

/** The result of a compare-and-set. If it did not write, `revision` is that of the present value, or `null`. */
export type CompareAndSetResult =
  | { readonly swapped: true; readonly revision: Revision }
  | { readonly swapped: false; readonly revision: Revision | null }

/** The largest value for this `RaftConfig.maxCommandBytes`. */
export const maxValueBytesFor = (maxCommandBytes: number): number =>
  Math.max(0, maxCommandBytes - maxOverheadBytes)

/** With the default of `RaftConfig.maxCommandBytes`: 1 MiB, less the size of key and header. */
export const defaultMaxValueBytes = maxValueBytesFor(defaultMaxCommandBytes)

export class Kv extends Context.Service<
  Kv,
  {
    /** The largest value, in bytes. */
    readonly maxValueBytes: number

    /**
     * Reads a key, linearizable by default. With the native protocol, "lease" means "linearizable". You may change the value. Small values of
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
        /** Reads an older state. Fails with `Compacted` if it is not in the history, which is a few megabytes long. */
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
     * writes.
     */
    readonly txn: <
      const Then extends ReadonlyArray<Txn.Operation> = readonly [],
      const Else extends ReadonlyArray<Txn.Operation> = readonly []
    >(
      txn: Txn.Txn<Then, Else>
    ) => Effect.Effect<Txn.Outcome<Then, Else> & { readonly revision: number }, KvError.KvError>

    /** Writes a value if the present one has the `expected` revision, or does not exist if that is `null`. */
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
     * that revision: its history is only a few megabytes long. `follow` goes on in that case. Fails with `Unavailable` when there is no leader
     * for some seconds.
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
     * lease ends: then, or after this time if the program has crashed or cannot reach the store. From a second to a year.
     */
    readonly lease: (ttl: Duration.Input) => Effect.Effect<Lease.Lease, KvError.KvError, Scope.Scope>

    /** For leases that another program renews, or that are renewed by hand. */
    readonly leases: Lease.LeaseOperations
  }
>()("effect-raft/kv/Kv") {
  /** The store on the node of this process. While the node is the leader, it also ends leases that were not renewed. */
  static readonly layer: Layer.Layer<Kv, never, KvMachine> = Layer.suspend(() => Kv.layerWith())

  /** As `layer`, with options. */
  static readonly layerWith = (options?: {
    /** For a node with another `RaftConfig.maxCommandBytes` than the default. */
    readonly maxCommandBytes?: number
    /**
     * The size of all records above which writes fail with `StoreFull`: 1 byte to 2 GiB. The cluster has one quota, which this node sets
     * while it is the leader. Default: the quota stays as it is, 2 GiB in a new cluster.
     */
    readonly quotaBytes?: number | undefined
  }): Layer.Layer<Kv, never, KvMachine> =>
    Layer.effect(
      Kv,
      Effect.gen(function* () {
        const raft = yield* KvMachine.Raft
        yield* Effect.forkScoped(LeaseExpiry.run(raft))
        yield* Effect.forkScoped(Quota.warn(raft))
        const { maxCommandBytes, quotaBytes } = options ?? {}
        if (quotaBytes !== undefined)
          yield* Effect.forkScoped(Quota.enforce(raft, QuotaBytes.make(quotaBytes)))
        const maxValueBytes =
          maxCommandBytes === undefined ? defaultMaxValueBytes : maxValueBytesFor(maxCommandBytes)
        return fromAccess(KvLocal.make(raft, maxValueBytes))
      })
    )

  /**
   * The store without a cluster and without a log, for tests of programs that use it. It is lost when the layer ends. Leases end by the time of
   * the `Clock`.
   */
  static readonly layerMemory: Layer.Layer<Kv> = Layer.effect(
    Kv,
    Effect.gen(function* () {
      const node = yield* KvMemory.make
      yield* Effect.forkScoped(LeaseExpiry.whileLeader(node))
      return fromAccess(KvLocal.make(node, defaultMaxValueBytes))
    })
  )
}

/** The most keys that a step of `deleteAll` removes, if no others are created meanwhile. */
const keysOfStep = TxnCommand.maxRemovedKeys / 2

/** A step of `deleteAll`, after earlier ones have removed keys. */
const partly = <A>(
  removed: number,
  step: Effect.Effect<A, KvError.KvError>
): Effect.Effect<A, KvError.KvError> =>
  removed === 0
    ? step
    : Effect.mapError(step, ({ message }) =>
        KvError.because(
          new KvError.OutcomeUnknown({ detail: `${removed} keys were removed, and then: ${message}` })
        )
      )

/** Makes the service from a way to read and a way to write. It checks all arguments. */
export const fromAccess = (access: Access): Kv["Service"] => {
  const { maxValueBytes, read, write } = access
  const leases = Lease.operations(write)
  const put: Kv["Service"]["put"] = (key, value, options) => {
    const problem = KvKey.problemWith(key)
    if (problem !== undefined) return invalidKey(problem)
    if (value.byteLength > maxValueBytes) return tooLarge(value.byteLength, maxValueBytes)
    const condition = conditionOf(options)
    const lease = options?.lease
    const wrong = [options?.ifMatch, lease].find(isNoRevision)
    if (wrong !== undefined) return KvError.noRevision(wrong)
    const command: KvWrite =
      condition === undefined ? { _tag: "Put", key, value } : { _tag: "Put", key, value, condition }
    return write(lease === undefined ? command : { ...command, lease }, written)
  }

  const range: Kv["Service"]["range"] = (range, options = {}) => {
    const request = Txn.requestOf(range, options)
    const problem = KeyRange.mistakeIn(range)
    if (problem !== undefined) return invalidKey(problem)
    const { consistency = "linearizable", limit, revision } = options
    if (isNoLimit(limit)) return Effect.fail(KvError.because(new KvError.LimitInvalid({ limit })))
    if (revision !== undefined && !isStateRevision(revision)) return KvError.noRevision(revision)
    const query: RangeQuery = { _tag: "Range", ...request }
    return Effect.flatMap(
      access.range(revision === undefined ? query : { ...query, revision }, consistency),
      entriesOrFailure
    )
  }

  const txn: Kv["Service"]["txn"] = <
    const Then extends ReadonlyArray<Txn.Operation>,
    const Else extends ReadonlyArray<Txn.Operation>
  >(
    parts: Txn.Txn<Then, Else>
  ) =>
    Effect.suspend(() => {
      const command = Txn.txn(parts)
      const problem = TxnCommand.problemWith(command)
      if (problem !== undefined) return Effect.fail(KvError.fromProblem(problem))
      return Effect.map(write(command, applied), (done) => ({
        ...Txn.outcomeOf<Then, Else>(done),
        revision: done.revision
      }))
    })

  return Kv.of({
    maxValueBytes,
    range,
    txn,
    deleteAll: Effect.fnUntraced(function* (keys) {
      let rest = KeyRange.from(keys)
      let removed = 0
      while (true) {
        const { next } = yield* partly(removed, range(rest, { limit: keysOfStep, keysOnly: true }))
        const step = next === null ? rest : { from: rest.from, to: next.from }
        const { results } = yield* partly(removed, txn({ then: [Txn.delete(step)] }))
        removed += results[0]?.count ?? 0
        if (next === null) return removed
        rest = next
      }
    }),
    get: (key, options) => {
      const problem = KvKey.problemWith(key)
      return problem === undefined ? read(key, options?.consistency ?? "linearizable") : invalidKey(problem)
    },
    put,
    delete: (key, options) =>
      Effect.suspend(() => {
        const problem = KvKey.problemWith(key)
        if (problem !== undefined) return invalidKey(problem)
        const revision = options?.ifMatch
        if (isNoRevision(revision)) return KvError.noRevision(revision)
        return write(
          revision === undefined
            ? { _tag: "Delete", key }
            : { _tag: "Delete", key, condition: { _tag: "IfMatch", revision } },
          deleted
        )
      }),
    compareAndSet: (key, { expected, value }) =>
      put(key, value, expected === null ? { ifAbsent: true } : { ifMatch: expected }).pipe(
        Effect.map((revision): CompareAndSetResult => ({ swapped: true, revision })),
        Effect.catchReason("KvError", "ConditionFailed", ({ revision }) =>
          Effect.succeed<CompareAndSetResult>({ swapped: false, revision })
        )
      ),
    watch: (range, options) => WatchStreams.watch(access, range, options),
    follow: (range, options) => WatchStreams.follow(access, range, options),
    entries: (range) => WatchStreams.entries(access, range),
    lease: (ttl) => Lease.hold(leases, ttl),
    leases
  })
}

const entriesOrFailure = (answer: RangeAnswer): Effect.Effect<Txn.RangeResult, KvError.KvError> =>
  answer._tag === "Entries"
    ? Effect.succeed(Txn.rangeResultOf(answer))
    : Effect.fail(KvError.because(new KvError.Compacted({ oldest: answer.oldest, newest: answer.revision })))

const conditionOf = (options: PutOptions | undefined): Condition | undefined => {
  if (options?.ifAbsent === true) return { _tag: "IfAbsent" }
  return options?.ifMatch === undefined ? undefined : { _tag: "IfMatch", revision: options.ifMatch }
}

const invalidKey = (detail: string) => Effect.fail(KvError.because(new KvError.KeyInvalid({ detail })))

const isNoRevision = (revision: number | undefined): revision is number =>
  revision !== undefined && !isRevision(revision)

const tooLarge = (bytes: number, maxBytes: number) =>
  Effect.fail(KvError.because(new KvError.ValueTooLarge({ bytes, maxBytes })))

const written: ToResult<Revision> = (reply, command) =>
  reply._tag === "Written" ? Effect.succeed(reply.revision) : KvError.fromReply(reply, command)

const deleted: ToResult<boolean> = (reply, command) =>
  reply._tag === "Deleted" ? Effect.succeed(reply.deleted) : KvError.fromReply(reply, command)

const applied: ToResult<TxnCommand.TxnDone> = (reply, command) =>
  reply._tag === "TxnDone" ? Effect.succeed(reply) : KvError.fromReply(reply, command)

const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const encoder = new TextEncoder()

/** Reads a value as UTF-8 text. */
export const getText = (
  key: string,
  options?: { readonly consistency?: Consistency }
): Effect.Effect<Option.Option<string>, KvError.KvError, Kv> =>
  Effect.map(
    Kv.use((kv) => kv.get(key, options)),
    Option.map(({ value }) => decoder.decode(value))
  )

/** Writes a text as UTF-8. */
export const putText = (
  key: string,
  text: string,
  options?: PutOptions
): Effect.Effect<Revision, KvError.KvError, Kv> => Kv.use((kv) => kv.put(key, encoder.encode(text), options))
