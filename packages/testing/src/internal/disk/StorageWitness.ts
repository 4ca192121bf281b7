/**
 * Checks that a store keeps exactly what it has acknowledged, whatever happens before it is opened again.
 *
 * The witness wraps a node's storage and records requests and acknowledgements. At each opening the store
 * must contain all acknowledged batches, and may contain the one batch whose result is unknown. It must also
 * have the newest committed snapshot, or one whose commit was in progress. So no acknowledged entry or vote
 * is lost, and no removed entry returns. A store that violates this dies with {@link StorageBroken}.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import type * as RaftStorage from "@effect-raft/core/RaftStorage"
import { applyBatch, emptyState } from "@effect-raft/core/unstable"
import type {
  LogStore,
  RecoveredState,
  SnapshotStore,
  StoredState,
  StoreOwner,
  WriteBatch
} from "@effect-raft/core/RaftStorage"
import type { NodeId, StoredIdentity } from "@effect-raft/core/Identity"
import type { SnapshotMeta } from "@effect-raft/core/LogEntry"
import * as StorageModel from "../contracts/StorageModel.ts"

/** A store lost acknowledged data, or contains data that it should not have. */
export class StorageBroken extends Error {
  constructor(nodeId: NodeId, detail: string) {
    super(`The store of ${nodeId} does not contain what it acknowledged: ${detail}`)
    this.name = "StorageBroken"
  }
}

/**
 * A storage that is checked each time it is opened, with a record of what it has acknowledged. Useful for
 * implementing a `FaultyDisk`.
 *
 * @since 0.1.0
 * @category models
 */
export interface StorageWitness {
  /** The wrapped storage. */
  readonly storage: RaftStorage.RaftStorage["Service"]
  /** The acknowledged state of this node. Not a copy. */
  readonly acknowledged: (owner: StoreOwner) => Readonly<StoredState>
  readonly snapshot: (owner: StoreOwner) => SnapshotMeta | undefined
  readonly savedIdentity: (owner: StoreOwner) => StoredIdentity | undefined
  /** Number of acknowledged batches, including those from before the store was reopened. */
  readonly acknowledgedWrites: (owner: StoreOwner) => number
  /**
   * Must be called when a store is removed on purpose. The store is then expected to be empty when it is next
   * opened.
   */
  readonly forget: (owner: StoreOwner) => void
}

/** What one store has acknowledged. */
interface StoreRecord {
  readonly nodeId: NodeId
  acknowledged: StoredState
  /** Requested but not acknowledged: the next opening may find it or not. */
  pending: WriteBatch | undefined
  snapshot: SnapshotMeta | undefined
  identity: StoredIdentity | undefined
  /**
   * Requested but not acknowledged. A node continues after some failed saves, so the store may contain any of
   * them.
   */
  pendingIdentities: Array<StoredIdentity>
  /**
   * Snapshots whose commit did not finish, or that another of the same index replaced. The store may contain
   * any of them.
   */
  readonly pendingSnapshots: Set<SnapshotMeta>
  writes: number
}

const newRecord = (nodeId: NodeId): StoreRecord => ({
  nodeId,
  acknowledged: emptyState(),
  pending: undefined,
  snapshot: undefined,
  identity: undefined,
  pendingIdentities: [],
  pendingSnapshots: new Set(),
  writes: 0
})

/**
 * Wraps a storage, and dies if a reopened store does not contain exactly what it acknowledged.
 *
 * @since 0.1.0
 * @category constructors
 */
export const make = (storage: RaftStorage.RaftStorage["Service"]): StorageWitness => {
  const records = new Map<string, StoreRecord>()

  const keyOf = ({ clusterName, groupId, nodeId }: StoreOwner) => `${clusterName}/${groupId}/${nodeId}`
  const recordOf = (owner: StoreOwner): StoreRecord => {
    const known = records.get(keyOf(owner))
    if (known !== undefined) return known
    const record = newRecord(owner.nodeId)
    records.set(keyOf(owner), record)
    return record
  }

  return {
    storage: {
      open: (owner) => Effect.flatMap(storage.open(owner), (store) => check(recordOf(owner), store))
    },
    acknowledged: (owner) => recordOf(owner).acknowledged,
    snapshot: (owner) => recordOf(owner).snapshot,
    savedIdentity: (owner) => recordOf(owner).identity,
    acknowledgedWrites: (owner) => recordOf(owner).writes,
    forget: (owner) => void records.delete(keyOf(owner))
  }
}

const check = (record: StoreRecord, store: LogStore): Effect.Effect<LogStore> =>
  Effect.suspend(() => {
    const { identity, snapshot } = store.recovered
    const problem =
      wrongLog(record, store.recovered) ?? wrongSnapshot(record, snapshot) ?? wrongIdentity(record, identity)
    if (problem !== undefined) return broken(record, problem)
    settle(record, store.recovered)
    return Effect.succeed({
      ...store,
      write: (batch) => write(record, store, batch),
      saveIdentity: (saved) =>
        Effect.suspend(() => {
          record.pendingIdentities.push(saved)
          return Effect.map(store.saveIdentity(saved), () => {
            record.identity = saved
            record.pendingIdentities = []
          })
        }),
      snapshots: recordCommits(record, store.snapshots)
    })
  })

const broken = ({ nodeId }: StoreRecord, detail: string) => Effect.die(new StorageBroken(nodeId, detail))

const wrongLog = (record: StoreRecord, recovered: RecoveredState): string | undefined => {
  const found = StorageModel.ofRecovered(recovered)
  const problem = StorageModel.difference(StorageModel.ofRecovered(record.acknowledged), found)
  if (problem === undefined || record.pending === undefined) return problem
  const { acknowledged, pending } = record
  const withPending = { ...acknowledged, blocks: acknowledged.blocks.slice() }
  applyBatch(withPending, pending)
  const otherwise = StorageModel.difference(StorageModel.ofRecovered(withPending), found)
  return otherwise && `${problem}; and if the last write counts, ${otherwise}`
}

const wrongSnapshot = (
  { pendingSnapshots, snapshot }: StoreRecord,
  found: SnapshotMeta | undefined
): string | undefined => {
  if (found?.id === snapshot?.id) return undefined
  const wanted = `the newest snapshot is ${describe(found)}, not ${describe(snapshot)}`
  if (found === undefined || found.lastIndex < (snapshot?.lastIndex ?? 0)) return wanted
  return Array.from(pendingSnapshots).some(({ id }) => id === found.id) ? undefined : wanted
}

const wrongIdentity = (
  { identity, pendingIdentities }: StoreRecord,
  found: StoredIdentity | undefined
): string | undefined => {
  const show = (one: StoredIdentity | undefined) => JSON.stringify(one) ?? "none"
  return [identity, ...pendingIdentities].some((one) => Equal.equals(one, found))
    ? undefined
    : `its identity is ${show(found)}, not ${show(identity)}`
}

const describe = (meta: SnapshotMeta | undefined): string =>
  meta === undefined ? "none" : `${meta.id}, up to index ${meta.lastIndex}`

/** From now on the recovered state counts as acknowledged. */
const settle = (record: StoreRecord, recovered: RecoveredState): void => {
  const { base, blocks, committed, hardState, identity, snapshot } = recovered
  record.acknowledged = { hardState, base, blocks: blocks.slice(), committed }
  record.pending = undefined
  record.snapshot = snapshot
  record.identity = identity
  record.pendingIdentities = []
  record.pendingSnapshots.clear()
}

const write = (record: StoreRecord, store: LogStore, batch: WriteBatch) =>
  Effect.suspend(() => {
    const isFirstToFail = record.pending === undefined
    record.pending ??= batch
    return Effect.flatMap(store.write(batch), () => {
      if (!isFirstToFail) return broken(record, "it accepted a batch after one that had failed")
      record.pending = undefined
      applyBatch(record.acknowledged, batch)
      record.writes++
      return Effect.void
    })
  })

const recordCommits = (record: StoreRecord, snapshots: SnapshotStore): SnapshotStore => ({
  ...snapshots,
  writer: (options) =>
    Effect.map(snapshots.writer(options), (writer) => ({
      ...writer,
      commit: Effect.suspend(() => {
        record.pendingSnapshots.add(options.meta)
        return Effect.map(writer.commit, () => {
          const { snapshot } = record
          record.pendingSnapshots.delete(options.meta)
          // The node's own snapshot and the leader's may cover the same entries and be committed at the same
          // time. Either may be the newest.
          if (snapshot?.lastIndex === options.meta.lastIndex) record.pendingSnapshots.add(snapshot)
          if (options.meta.lastIndex >= (snapshot?.lastIndex ?? 0)) record.snapshot = options.meta
        })
      })
    }))
})
