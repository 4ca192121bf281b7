/**
 * An in-memory `RaftStorage`, for applications that can afford to lose their data: demos, caches, tests.
 *
 * The data exists as long as the layer, so a node that is closed and opened again finds its log. It is lost
 * when the process exits. Operations never fail. `testing/disk/MemoryDisk` simulates crashes and failures.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type {
  SnapshotPurpose,
  SnapshotReader,
  SnapshotStore,
  SnapshotWriter,
  StorageError,
  StoreOwner
} from "../ports/RaftStorage.ts"
import * as RaftStorage from "../ports/RaftStorage.ts"
import type { StoredIdentity } from "../model/ClusterIdentity.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import * as MemoryEntries from "./MemoryEntries.ts"

interface Store {
  readonly state: RaftStorage.StoredState
  readonly entries: MemoryEntries.MemoryEntries
  readonly snapshots: StoredBytes
  identity: StoredIdentity | undefined
  isOpen: boolean
}

/** Creates an empty storage. Every owner has its own store in it. */
export const make = (): RaftStorage.RaftStorage["Service"] => {
  const stores = new Map<string, Store>()

  const storeOf = (owner: StoreOwner): Store => {
    const key = locationOf(owner)
    const known = stores.get(key)
    if (known !== undefined) return known
    const state = RaftStorage.emptyState()
    const store: Store = {
      state,
      entries: MemoryEntries.make(state),
      snapshots: emptyStore(),
      identity: undefined,
      isOpen: false
    }
    stores.set(key, store)
    return store
  }

  return {
    open: (owner) => Effect.map(Effect.acquireRelease(lock(storeOf(owner), owner), unlock), toLogStore)
  }
}

const lock = (store: Store, owner: StoreOwner) =>
  Effect.suspend(() => {
    const alternative = "give a second cluster its own groupId"
    if (store.isOpen)
      return fail(
        new RaftStorage.StoreLocked({ location: locationOf(owner), owner: "this process", alternative })
      )
    store.isOpen = true
    return Effect.succeed(store)
  })

const unlock = (store: Store) =>
  Effect.sync(() => {
    store.isOpen = false
    store.entries.release()
  })

const toLogStore = (store: Store): RaftStorage.LogStore => {
  const closed = { operation: "write", location: "memory", detail: "the store is closed" }
  const expectOpen = Effect.suspend(() =>
    store.isOpen ? Effect.void : fail(new RaftStorage.IoFailed(closed))
  )
  const persist = (change: () => void) => Effect.andThen(expectOpen, Effect.sync(change))
  return {
    isVolatile: true,
    recovered: {
      ...store.state,
      blocks: store.state.blocks.slice(),
      snapshot: store.snapshots.newest?.meta,
      identity: store.identity,
      notes: []
    },
    write: (batch) => persist(() => applyBatch(store, batch)),
    entries: store.entries,
    saveIdentity: (identity) => persist(() => void (store.identity = identity)),
    snapshots: open(store.snapshots, { expectOpen, persist })
  }
}

const applyBatch = ({ entries, snapshots, state }: Store, batch: RaftStorage.WriteBatch): void => {
  const problem =
    RaftStorage.validateBatch(RaftStorage.extentOf(state), batch) ??
    RaftStorage.validateBase(batch, snapshots.newest?.meta)
  if (problem !== undefined) throw new Error(`Batch refused: ${problem}`)
  entries.apply(batch)
}

const fail = (reason: RaftStorage.StorageError["reason"]) =>
  Effect.fail(new RaftStorage.StorageError({ reason }))

const locationOf = ({ clusterName, groupId, nodeId }: StoreOwner): string =>
  `memory:${clusterName}/${groupId}/${nodeId}`

/**
 * Creates new, empty storage each time the layer is built.
 *
 * @since 0.1.0
 * @category layers
 */
export const layer: Layer.Layer<RaftStorage.RaftStorage> = Layer.sync(RaftStorage.RaftStorage, make)

/** An unfinished snapshot. */
interface Part {
  readonly meta: SnapshotMeta
  chunks: Array<Uint8Array>
  sizeBytes: number
}

interface WholeSnapshot {
  readonly meta: SnapshotMeta
  readonly bytes: Uint8Array
}

/**
 * The snapshots of a store: the newest complete one, and unfinished ones. They remain when the store is
 * closed.
 */
export interface StoredBytes {
  newest: WholeSnapshot | undefined
  readonly parts: Map<SnapshotPurpose, Part>
}

export const emptyStore = (): StoredBytes => ({ newest: undefined, parts: new Map() })

/**
 * Decides when changes become durable: immediately for `MemoryStorage`, later or never for the simulated disk
 * in tests.
 */
export interface Disk {
  /** Fails if the store must not be used any more. */
  readonly expectOpen: Effect.Effect<void, StorageError>
  /** Runs `change` when it is durable. If this fails or is interrupted, `change` may run later or never. */
  readonly persist: (change: () => void) => Effect.Effect<void, StorageError>
}

/** The snapshots of an open store. */
export const open = (snapshots: StoredBytes, disk: Disk): SnapshotStore => {
  const writing = new Set<SnapshotPurpose>()

  return {
    writer: Effect.fnUntraced(function* ({ meta, purpose, resume = false }) {
      yield* disk.expectOpen
      const claim = Effect.sync(() => {
        if (writing.has(purpose)) throw new Error(`A snapshot writer for "${purpose}" is already open`)
        writing.add(purpose)
      })
      yield* Effect.acquireRelease(claim, () => Effect.sync(() => writing.delete(purpose)))
      const left = snapshots.parts.get(purpose)
      const part: Part = resume && left?.meta.id === meta.id ? left : { meta, chunks: [], sizeBytes: 0 }
      snapshots.parts.set(purpose, part)
      return toWriter(snapshots, disk, purpose, part)
    }),
    spool: Effect.fnUntraced(function* (meta, fill) {
      yield* disk.expectOpen
      const chunks: Array<Uint8Array> = []
      yield* fill((chunk) => Effect.map(disk.expectOpen, () => void chunks.push(new Uint8Array(chunk))))
      return toReader({ meta, bytes: Bytes.concat(chunks) })
    }),
    reader: Effect.map(disk.expectOpen, () => snapshots.newest && toReader(snapshots.newest))
  }
}

const toWriter = (
  snapshots: StoredBytes,
  disk: Disk,
  purpose: SnapshotPurpose,
  part: Part
): SnapshotWriter => {
  let isCommitted = false
  const unlessCommitted = <A>(operation: Effect.Effect<A, StorageError>) =>
    Effect.suspend(() =>
      isCommitted
        ? Effect.die(new Error(`The writer of snapshot ${part.meta.id} was used after its commit`))
        : Effect.andThen(disk.expectOpen, operation)
    )

  return {
    offset: () => part.sizeBytes,
    write: (chunk) =>
      unlessCommitted(
        Effect.sync(() => {
          part.chunks.push(chunk.slice())
          part.sizeBytes += chunk.byteLength
        })
      ),
    commit: unlessCommitted(
      Effect.suspend(() => {
        isCommitted = true
        return disk.persist(() => replaceNewest(snapshots, purpose, part))
      })
    )
  }
}

const replaceNewest = (snapshots: StoredBytes, purpose: SnapshotPurpose, part: Part): void => {
  if (snapshots.parts.get(purpose) === part) snapshots.parts.delete(purpose)
  if (snapshots.newest !== undefined && part.meta.lastIndex < snapshots.newest.meta.lastIndex) return
  snapshots.newest = { meta: part.meta, bytes: Bytes.concat(part.chunks) }
}

const toReader = ({ bytes, meta }: WholeSnapshot): SnapshotReader => ({
  meta,
  sizeBytes: bytes.byteLength,
  read: (offset, maxBytes) => Effect.sync(() => bytes.subarray(offset, offset + maxBytes))
})
