/**
 * Makes a backup of the store from the data of another system, with the revisions that the keys have there. A
 * cluster that is restored from it continues above them. The data is held in memory, as on a node.
 */
import { QuotaExceeded } from "@effect-raft/core/RaftError"
import * as Backup from "@effect-raft/core/Backup"
import { LogIndex } from "@effect-raft/core/LogEntry"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as Context from "effect/Context"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import type { Entry } from "../Kv.ts"
import * as KvError from "../KvError.ts"
import { KvMachine } from "../KvMachine.ts"
import type * as Lease from "../Lease.ts"
import * as Errors from "./Errors.ts"
import * as LeaseCommand from "./machine/LeaseCommand.ts"
import { isRevision } from "./store/Entry.ts"
import * as KvKey from "./store/KvKey.ts"
import { KvStore } from "./store/KvStore.ts"
import { maxLeases, maxTtlMillis, minTtlMillis } from "./store/Leases.ts"

/** The data so far. */
export interface KvImport {
  /**
   * The lease's time begins when the restored cluster starts, and is clamped to a second up to 285 years.
   * Fails with `TooManyLeases`.
   */
  readonly addLease: (id: Lease.Id, ttlMillis: number) => Effect.Effect<void, KvError.KvError>
  /**
   * Its lease must be there. Fails as a put does, and with `InvalidRevision` above the revision of the state.
   */
  readonly add: (entry: Entry) => Effect.Effect<void, KvError.KvError>
  /** The bytes of the backup. Add nothing once it runs. */
  readonly backup: Stream.Stream<Uint8Array>
}

/** An empty state at this revision. */
export const make = (revision: number): KvImport => {
  const store = new KvStore()
  return {
    addLease: (id, ttlMillis) =>
      Effect.suspend((): Effect.Effect<void, KvError.KvError> => {
        if (store.leases.get(id) !== undefined) return Errors.fail(new KvError.LeaseExists({ lease: id }))
        if (store.leases.size >= maxLeases) return Errors.fail(new KvError.TooManyLeases())
        store.leases.grant(id, Math.min(maxTtlMillis, Math.max(minTtlMillis, Math.ceil(ttlMillis))), 0)
        return Effect.void
      }),
    add: (entry) =>
      Effect.suspend((): Effect.Effect<void, KvError.KvError> => {
        const problem = KvKey.validate(entry.key)
        if (problem !== undefined) return Errors.invalidKey(problem)
        const invalid = [entry.revision, entry.createRevision].find(
          (one) => !isRevision(one) || one > revision
        )
        if (invalid !== undefined) return Errors.invalidRevision(invalid)
        const refusal = store.hasCapacityFor([entry])
          ? LeaseCommand.checkKeys(store, [entry])
          : new QuotaExceeded({ resource: "store" })
        return refusal === undefined ? Effect.sync(() => store.putEntry(entry)) : Errors.fail(refusal)
      }),
    backup: Stream.unwrap(backupOf(store, revision)).pipe(Stream.provide(Digest.layerWebCrypto), Stream.orDie)
  }
}

/** Only a node knows what surrounds the state in a snapshot, so one is started in memory. */
const backupOf = Effect.fnUntraced(function* (store: KvStore, revision: number) {
  const layer = KvMachine.layer({ nodeId: "import", members: { import: "import" }, exactlyOnce: false }).pipe(
    Layer.provide([RaftStorage.layerMemory, RaftTransport.layerMemory]),
    // A node's warnings are about its cluster, such as that a slow step may cause an election.
    Layer.provide(Layer.succeed(References.MinimumLogLevel, "Error")),
    Layer.fresh
  )
  const context = yield* Layer.build(layer)
  store.current.revision = revision
  store.deletions.forgetUpTo(revision)
  // The node has no peer that could differ from it.
  yield* Context.get(context, KvMachine.Node).read((state) => state.watches.restored(store, revision))
  // It schedules the expiry of the leases. And a snapshot has only a machine that has had an entry.
  yield* Context.get(context, KvMachine).LeaseExpire()
  const { contents, header } = yield* Backup.open((yield* Context.get(context, RaftNode).backup).bytes)
  // A restore continues above this index.
  const lastIndex = LogIndex.make(Math.max(header.snapshot.lastIndex, revision))
  return Backup.encode({ ...header, isImport: true, snapshot: { ...header.snapshot, lastIndex } }, contents)
})
