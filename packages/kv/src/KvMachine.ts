/**
 * The state machine of the key-value store, an ordinary `StateMachine`. Run it with
 * `NodeRaft.layer(KvMachine, …)` and connect to it with `NodeRaft.layerClient(KvMachine, …)`; `Kv.layer`
 * turns either into the service that applications use.
 *
 * A revision is the log index of a write, so it identifies that write.
 *
 * @since 0.1.0
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as ByteSize from "effect/ByteSize"
import * as Schema from "effect/Schema"
import * as KvError from "./KvError.ts"
import * as AuthMethods from "./internal/auth/AuthMethods.ts"
import * as Rules from "./internal/auth/Rules.ts"
import * as KeyCodecs from "./internal/machine/KeyCodecs.ts"
import * as KeyCommand from "./internal/machine/KeyCommand.ts"
import { KvState, structure } from "./internal/machine/KvState.ts"
import * as LeaseCommand from "./internal/machine/LeaseCommand.ts"
import * as RangeRead from "./internal/machine/RangeRead.ts"
import { RangeAnswer, RangeQuery } from "./internal/machine/RangeRequest.ts"
import * as TxnApply from "./internal/machine/TxnApply.ts"
import * as TxnCodecs from "./internal/machine/TxnCodecs.ts"
import { TxnCommand, TxnDone } from "./internal/machine/TxnCommand.ts"
import { Entry, Key, Revision } from "./internal/store/Entry.ts"
import { QuotaBytes } from "./internal/store/KvStore.ts"
import { WatchRequest } from "./internal/watch/WatchCodec.ts"
import { LeaseId } from "./internal/store/LeaseId.ts"

export type { KvState }

/** The handlers change the state in place, and return a refusal as an error. */
const resultOf = <A>(state: KvState, value: A) =>
  (value instanceof Error ? { error: value } : { state, success: value }) as StateMachine.ApplyResult<
    KvState,
    Exclude<A, Error>,
    Extract<A, Error>
  >

const answerOf = <A>(value: A) =>
  (value instanceof Error ? { error: value } : value) as
    | Exclude<A, Error>
    | { readonly error: Extract<A, Error> }

const ofLease = { lease: LeaseId }

const define = <Self>(historyBytes: number) =>
  StateMachine.Service<Self>()("effect-raft/kv/KvMachine", {
    state: structure,
    initial: () => new KvState(historyBytes),
    allow: { operate: Rules.operate, session: Rules.session },
    commands: {
      AuthChange: AuthMethods.change,
      Put: {
        payload: KeyCommand.Put,
        success: Revision,
        error: Schema.Union([KvError.ConditionFailed, KvError.LeaseNotFound, KvError.LeaseFull]),
        codecs: { payload: KeyCodecs.put, success: KeyCodecs.revision },
        allow: Rules.toAllow(Rules.writeKey),
        apply: (state, put, { index }) => resultOf(state, KeyCommand.put(state.store, put, index))
      },
      /** Returns whether the key existed. */
      Delete: {
        payload: KeyCommand.Delete,
        success: Schema.Boolean,
        error: KvError.ConditionFailed,
        allow: Rules.toAllow(Rules.writeKey),
        apply: (state, remove, { index }) => resultOf(state, KeyCommand.remove(state.store, remove, index))
      },
      Txn: {
        payload: TxnCommand,
        success: TxnDone,
        error: TxnApply.TxnError,
        codecs: { payload: TxnCodecs.txn, success: TxnCodecs.txnDone },
        allow: Rules.toAllow(Rules.txn),
        apply: (state, txn, { index }) => resultOf(state, TxnApply.apply(state.store, txn, index))
      },
      /** Sets `KvState.compactedRevision`. */
      Compact: {
        payload: { revision: Schema.Natural },
        error: Schema.Union([KvError.Compacted, KvError.FutureRevision]),
        apply: (state, { revision }) => resultOf(state, KeyCommand.compact(state.store, revision))
      },
      /** Deletes nothing, even if the store exceeds the new quota. */
      SetQuota: {
        payload: { bytes: QuotaBytes },
        role: "operator",
        apply: (state, { bytes }) => {
          state.store.quotaBytes = bytes
          return { state }
        }
      },
      /** Returns the id of the lease, which is generated unless the command has one. */
      LeaseGrant: {
        payload: LeaseCommand.Grant,
        success: LeaseId,
        error: Schema.Union([KvError.LeaseExists, KvError.TooManyLeases]),
        allow: Rules.toAllow(Rules.anyWriter),
        apply: (state, grant, meta) => resultOf(state, LeaseCommand.grant(state.store, grant, meta))
      },
      /** Returns the TTL in milliseconds. */
      LeaseKeepAlive: {
        payload: ofLease,
        success: Schema.Int,
        error: KvError.LeaseNotFound,
        renewsLease: true,
        allow: Rules.toAllow(Rules.changeLease),
        apply: (state, { lease }, meta) => resultOf(state, LeaseCommand.renew(state.store, lease, meta))
      },
      LeaseRevoke: {
        payload: ofLease,
        error: KvError.LeaseNotFound,
        allow: Rules.toAllow(Rules.changeLease),
        apply: (state, { lease }, meta) => resultOf(state, LeaseCommand.revoke(state.store, lease, meta))
      },
      /**
       * Deletes expired leases with their keys. The first lease schedules it, and it schedules itself while
       * there are leases.
       */
      LeaseExpire: {
        apply: (state, _, meta) => {
          LeaseCommand.expire(state.store, meta)
          return { state }
        }
      },
      /**
       * A command, because only the log has the clock that lease expiry uses. It changes nothing, so etcd's
       * API lets a reader send it. A native client needs `writer` for any command.
       */
      LeaseGet: {
        role: "reader",
        payload: ofLease,
        success: LeaseCommand.LeaseStatus,
        error: KvError.LeaseNotFound,
        allow: Rules.toAllow(Rules.readLease),
        apply: (state, { lease }, meta) => resultOf(state, LeaseCommand.get(state.store, lease, meta))
      }
    },
    queries: {
      AuthStatus: AuthMethods.status,
      AuthNames: AuthMethods.names,
      AuthUser: { ...AuthMethods.user, allow: Rules.toAllow(Rules.ownUser) },
      AuthRole: { ...AuthMethods.role, allow: Rules.toAllow(Rules.ownRole) },
      Get: {
        payload: { key: Key },
        success: Schema.NullOr(Entry),
        codecs: { payload: KeyCodecs.get, success: KeyCodecs.entry },
        allow: Rules.toAllow(Rules.readKey),
        read: (state, { key }) => state.get(key) ?? null
      },
      Range: {
        payload: RangeQuery.fields,
        success: RangeAnswer,
        error: RangeRead.Refusal,
        codecs: { payload: TxnCodecs.rangeQuery, success: TxnCodecs.rangeAnswer },
        allow: Rules.toAllow(Rules.readRange),
        read: (state, query) => answerOf(state.range(query))
      },
      /** A transaction without writes. */
      ReadTxn: {
        payload: TxnCommand,
        success: TxnDone,
        error: TxnApply.TxnError,
        codecs: { payload: TxnCodecs.readOnlyTxn, success: TxnCodecs.txnDone },
        allow: Rules.toAllow(Rules.txn),
        read: (state, txn) => answerOf(TxnApply.apply(state.store, txn, state.revision))
      },
      /** The revision of the last write or deletion; 0 if there was none. */
      Revision: {
        success: Schema.Natural,
        allow: Rules.toAllow(Rules.anyUser),
        read: (state) => state.revision
      },
      /** The ids of all leases, oldest first. */
      Leases: {
        success: Schema.Array(LeaseId),
        read: (state) => Array.from(state.store.leases.all(), ({ id }) => id)
      }
    },
    streams: {
      /** The items are encoded records, which all watches of a change share. */
      Watch: {
        payload: WatchRequest.fields,
        success: Schema.Uint8Array,
        codecs: { success: BinaryCodec.bytes },
        allow: Rules.toAllow(Rules.readRange),
        open: (state, request, onReady) =>
          AuthMethods.woken(state, state.watches.open(request, onReady), onReady)
      }
    }
  })

const mebibyte = 1024 * 1024

/**
 * The commands, queries and streams of the store. `Kv` checks arguments and decodes records on top of them.
 *
 * **Example**
 *
 * ```ts
 * import { Layer } from "effect"
 * import { Kv } from "@effect-raft/kv/Kv"
 * import { KvMachine } from "@effect-raft/kv/KvMachine"
 * import { NodeRaft } from "@effect-raft/node"
 *
 * const client = Kv.layer.pipe(
 *   Layer.provide(NodeRaft.layerClient(KvMachine, { endpoints: ["127.0.0.1:7201"] }))
 * )
 * ```
 *
 * @since 0.1.0
 * @category services
 */
export class KvMachine extends define<KvMachine>(16 * mebibyte) {
  /**
   * `KvMachine` for a node that uses up to this much memory for recent changes, which serve watches and reads
   * at an older revision. Default: 16 MiB. Throws a `RangeError` above 1 GiB.
   */
  static readonly withHistory = (size: ByteSize.Input): ReturnType<typeof define<KvMachine>> => {
    const bytes = ByteSize.toNumberUnsafe(ByteSize.fromInputUnsafe(size))
    if (bytes > 1024 * mebibyte)
      throw new RangeError(`Invalid history size: expected 0 to 1 GiB, got ${bytes} bytes`)
    return define<KvMachine>(bytes)
  }
}

/**
 * A command of the store as a value, as in `RaftNode.committed` and in simulations.
 *
 * @since 0.1.0
 * @category models
 */
export type KvCommand = StateMachine.CommandOf<typeof KvMachine>
