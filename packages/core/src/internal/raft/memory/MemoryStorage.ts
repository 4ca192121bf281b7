/**
 * An in-memory `RaftStorage`, for applications that can afford to lose their data: demos, caches, tests.
 *
 * The data exists as long as the layer, so a node that is closed and opened again finds its log. It is lost
 * when the process exits. There are no I/O errors: an operation fails only if it opens a store that is
 * already open, or uses one that is closed.
 *
 * `MemoryDisk` in `@effect-raft/testing` simulates crashes and failures. It shares the second half of this
 * file, which stores snapshots.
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
import * as StoredState from "../ports/StoredState.ts"
import type { StoredIdentity } from "../model/ClusterIdentity.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import * as MemoryEntries from "./MemoryEntries.ts"

/** The data of one node of one group. It remains when the node closes the store. */
interface Store {
  /** The term, the vote and the log. Only `entries.apply` changes them. */
  readonly state: StoredState.StoredState
  readonly entries: MemoryEntries.MemoryEntries
  readonly snapshots: StoredBytes
  identity: StoredIdentity | undefined
  /** Serves as the lock that keeps a second node from opening the store. */
  isOpen: boolean
  /** Tells a `LogStore` that it was closed, even if the store has been opened again since. */
  closeCount: number
}

/** Creates an empty storage. Each combination of cluster, group and node gets its own store in it. */
export const make = (): RaftStorage.RaftStorage["Service"] => {
  const stores = new Map<string, Store>()

  const storeOf = (owner: StoreOwner): Store => {
    const key = locationOf(owner)
    const known = stores.get(key)
    if (known !== undefined) return known
    const state = StoredState.emptyState()
    const store: Store = {
      state,
      entries: MemoryEntries.make(state),
      snapshots: emptyStore(),
      identity: undefined,
      isOpen: false,
      closeCount: 0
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
    store.closeCount += 1
    store.entries.release()
  })

/** The interface through which a node uses a store that it has just opened. */
const toLogStore = (store: Store): RaftStorage.LogStore => {
  const closedError = { operation: "write", location: "memory", detail: "the store is closed" }
  const closeCountAtOpen = store.closeCount
  const expectOpen = Effect.suspend(() =>
    store.closeCount === closeCountAtOpen ? Effect.void : fail(new RaftStorage.IoFailed(closedError))
  )
  const persist = (change: () => void) => Effect.andThen(expectOpen, Effect.sync(change))
  return {
    isVolatile: true,
    recovered: {
      ...store.state,
      // Later writes change the store's array in place.
      blocks: store.state.blocks.slice(),
      snapshot: store.snapshots.newest?.meta,
      identity: store.identity,
      notes: []
    },
    write: (batch) => persist(() => applyBatch(store, batch)),
    entries: store.entries,
    saveIdentity: (identity) =>
      persist(() => {
        store.identity = identity
      }),
    snapshots: open(store.snapshots, { expectOpen, persist })
  }
}

/** A batch that does not fit the log is a bug in the node, so it is a defect and not a `StorageError`. */
const applyBatch = ({ entries, snapshots, state }: Store, batch: RaftStorage.WriteBatch): void => {
  const problem =
    StoredState.validateBatch(StoredState.extentOf(state), batch) ??
    StoredState.validateBase(batch, snapshots.newest?.meta)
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

/** A snapshot that is being written, or whose writer was closed before its commit. */
interface PartialSnapshot {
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
  /** At most one snapshot that the node is taking, and one that it is receiving from a leader. */
  readonly parts: Map<SnapshotPurpose, PartialSnapshot>
}

/** The snapshots of a new store. */
export const emptyStore = (): StoredBytes => ({ newest: undefined, parts: new Map() })

/**
 * Decides when changes become durable: immediately for `MemoryStorage`, later or never for the simulated disk
 * in tests.
 */
export interface Disk {
  /** Fails if the store must not be used any more. */
  readonly expectOpen: Effect.Effect<void, StorageError>
  /**
   * Runs `change` at the moment when the write becomes durable. If this fails or is interrupted, `change` may
   * run later or never.
   */
  readonly persist: (change: () => void) => Effect.Effect<void, StorageError>
}

/** Creates the `SnapshotStore` through which an open store reads and writes `snapshots`. */
export const open = (snapshots: StoredBytes, disk: Disk): SnapshotStore => {
  /** The purposes for which a writer is open. Each may have only one. */
  const busyPurposes = new Set<SnapshotPurpose>()

  return {
    writer: Effect.fnUntraced(function* ({ meta, purpose, resume = false }) {
      yield* disk.expectOpen
      const claim = Effect.sync(() => {
        if (busyPurposes.has(purpose)) throw new Error(`A snapshot writer for "${purpose}" is already open`)
        busyPurposes.add(purpose)
      })
      yield* Effect.acquireRelease(claim, () => Effect.sync(() => busyPurposes.delete(purpose)))
      const leftover = snapshots.parts.get(purpose)
      const canResume = resume && leftover?.meta.id === meta.id
      const part: PartialSnapshot = canResume ? leftover : { meta, chunks: [], sizeBytes: 0 }
      snapshots.parts.set(purpose, part)
      return toWriter(snapshots, disk, purpose, part)
    }),
    // A spooled snapshot is a temporary copy for a peer, so only its reader refers to it.
    spool: Effect.fnUntraced(function* (meta, fill) {
      yield* disk.expectOpen
      const chunks: Array<Uint8Array> = []
      const write = (chunk: Uint8Array) =>
        Effect.map(disk.expectOpen, () => {
          chunks.push(new Uint8Array(chunk))
        })
      yield* fill(write)
      return toReader({ meta, bytes: Bytes.concat(chunks) })
    }),
    reader: Effect.map(disk.expectOpen, () => snapshots.newest && toReader(snapshots.newest))
  }
}

const toWriter = (
  snapshots: StoredBytes,
  disk: Disk,
  purpose: SnapshotPurpose,
  part: PartialSnapshot
): SnapshotWriter => {
  /** Set as soon as `commit` begins, even if the snapshot never becomes durable. */
  let isCommitted = false
  /** Runs an operation of this writer. It dies after the commit, and fails if the store is closed. */
  const ifUsable = <A>(operation: Effect.Effect<A, StorageError>) =>
    Effect.suspend(() =>
      isCommitted
        ? Effect.die(new Error(`The writer of snapshot ${part.meta.id} was used after its commit`))
        : Effect.andThen(disk.expectOpen, operation)
    )

  return {
    offset: () => part.sizeBytes,
    write: (chunk) =>
      ifUsable(
        Effect.sync(() => {
          // The caller may reuse the chunk, and `slice` would not copy a Node `Buffer`.
          part.chunks.push(new Uint8Array(chunk))
          part.sizeBytes += chunk.byteLength
        })
      ),
    commit: ifUsable(
      Effect.suspend(() => {
        isCommitted = true
        return disk.persist(() => replaceNewest(snapshots, purpose, part))
      })
    )
  }
}

/** Makes a committed snapshot the newest one, unless the store already has one that ends later. */
const replaceNewest = (snapshots: StoredBytes, purpose: SnapshotPurpose, part: PartialSnapshot): void => {
  // On a simulated disk this may run late, when another writer has already begun a different snapshot.
  if (snapshots.parts.get(purpose) === part) snapshots.parts.delete(purpose)
  if (snapshots.newest !== undefined && part.meta.lastIndex < snapshots.newest.meta.lastIndex) return
  snapshots.newest = { meta: part.meta, bytes: Bytes.concat(part.chunks) }
}

const toReader = ({ bytes, meta }: WholeSnapshot): SnapshotReader => ({
  meta,
  sizeBytes: bytes.byteLength,
  read: (offset, maxBytes) => Effect.sync(() => bytes.subarray(offset, offset + maxBytes))
})
