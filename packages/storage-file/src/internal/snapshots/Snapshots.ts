/**
 * The snapshots of a store: the newest finished one, and at most one unfinished one for each purpose.
 *
 * A snapshot is written to a `.part` file, fsynced and renamed, and the directory is fsynced. Only then is
 * the older one removed. So after a power failure the newest snapshot is complete. If a `.part` file cannot
 * be written, it is removed, because the log needs the space on a full disk.
 */
import { join } from "node:path"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type {
  SnapshotPurpose,
  SnapshotStore,
  SnapshotWriter,
  StorageError,
  StoreOwner
} from "@effect-raft/core/RaftStorage"
import type { SnapshotMeta } from "@effect-raft/core/LogEntry"
import { diskReserveBytes } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import { type LogDirectory, type ReadableDirectory, useFile } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as SnapshotFile from "./SnapshotFile.ts"
import * as SnapshotFormat from "./SnapshotFormat.ts"

export interface SnapshotsOptions {
  readonly owner: StoreOwner
  /** Bytes of the contents with one checksum, which are also in memory while it is written. */
  readonly chunkBytes: number
  /** Frees space if the volume is running low. */
  readonly makeRoom: Effect.Effect<void>
}

export interface Snapshots extends SnapshotStore {
  readonly newest: () => SnapshotMeta | undefined
  /**
   * Removes older snapshots, and the spool files of an earlier process. The name of the newest one must be
   * durable.
   */
  readonly tidy: Effect.Effect<void, StorageError>
}

interface SnapshotDirectory extends SnapshotsOptions {
  readonly directory: LogDirectory
  newest: NamedSnapshot | undefined
  readonly writing: Set<SnapshotPurpose>
  /** Only one commit at a time, because otherwise the older of two could become the newest. */
  readonly commits: Semaphore.Semaphore
  /** No file is opened while names change, because it could be removed before that. */
  readonly names: Semaphore.Semaphore
  /** The number of spool files that were begun. */
  spools: number
  isOpen: boolean
}

/** A snapshot and the name of its file. */
export interface NamedSnapshot {
  readonly name: string
  readonly snapshot: SnapshotFile.WholeSnapshot
}

/** Finds the newest snapshot. Changes nothing. Fails if it is damaged or belongs to another store. */
export const findNewest = Effect.fnUntraced(function* (directory: ReadableDirectory, owner: StoreOwner) {
  const name = newestOf(yield* directory.list)
  if (name === undefined) return undefined
  const snapshot = yield* examine(directory, name)
  yield* StoreDirectory.expect(directory, owner, snapshot.header.owner)
  return { name, snapshot } satisfies NamedSnapshot
})

/** Opens the snapshots of a store. Fails as {@link findNewest} does. */
export const open = Effect.fnUntraced(function* (directory: LogDirectory, options: SnapshotsOptions) {
  const newest = yield* findNewest(directory, options.owner)
  const store = yield* Effect.acquireRelease(
    Effect.sync((): SnapshotDirectory => ({
      ...options,
      directory,
      newest,
      writing: new Set(),
      commits: Semaphore.makeUnsafe(1),
      names: Semaphore.makeUnsafe(1),
      spools: 0,
      isOpen: true
    })),
    (store) => Effect.sync(() => void (store.isOpen = false))
  )
  return toSnapshots(store)
})

const examine = (directory: ReadableDirectory, name: string) =>
  useFile(directory, name, (file) => SnapshotFile.examine(file, join(directory.path, name)))

const toSnapshots = (store: SnapshotDirectory): Snapshots => ({
  newest: () => store.newest?.snapshot.header.meta,
  tidy: store.names.withPermit(removeOlder(store)).pipe(
    Effect.andThen(store.directory.list),
    Effect.flatMap((names) =>
      Effect.forEach(names.filter(SnapshotFormat.isSpoolName), store.directory.remove, { discard: true })
    )
  ),
  spool: Effect.fnUntraced(function* (meta, fill) {
    const { chunkBytes, directory, owner } = store
    const name = SnapshotFormat.spoolNameOf(++store.spools)
    yield* expectOpen(store)
    yield* Effect.addFinalizer(() => removeUnfinished(store, name))
    const part = yield* Effect.acquireRelease(
      SnapshotFile.begin(directory, name, { chunkBytes, meta, owner }),
      ({ file }) => file.close
    )
    yield* fill((bytes) => Effect.andThen(expectOpen(store), append(store, part, bytes, diskReserveBytes)))
    const sizeBytes = yield* SnapshotFile.finish(part)
    return SnapshotFile.toReader(part.file, {
      location: join(directory.path, name),
      header: part.header,
      sizeBytes
    })
  }),
  writer: ({ meta, purpose, resume = false }) =>
    expectOpen(store).pipe(
      Effect.andThen(Effect.acquireRelease(claim(store, purpose), () => letGo(store, purpose))),
      Effect.andThen(
        Effect.acquireRelease(
          Effect.tapError(openPart(store, { meta, purpose, resume }), () => removePart(store, purpose)),
          ({ file }) => file.close
        )
      ),
      Effect.map((part) => toWriter(store, purpose, part))
    ),
  reader: Effect.andThen(
    expectOpen(store),
    Effect.suspend(() => {
      if (store.newest === undefined) return Effect.undefined
      const { name, snapshot } = store.newest
      return Effect.map(
        Effect.acquireRelease(store.directory.openToRead(name), (file) => file.close),
        (file) => SnapshotFile.toReader(file, snapshot)
      )
    }).pipe((open) => store.names.withPermit(open))
  )
})

/** The name of the newest snapshot. */
const newestOf = (names: ReadonlyArray<string>): string | undefined =>
  names.filter(SnapshotFormat.isSnapshotName).sort().at(-1)

const ioFailed = (store: SnapshotDirectory, detail: string) =>
  new RaftStorage.StorageError({
    reason: new RaftStorage.IoFailed({ operation: "snapshot", location: store.directory.path, detail })
  })

const expectOpen = (store: SnapshotDirectory) =>
  Effect.suspend(() => (store.isOpen ? Effect.void : Effect.fail(ioFailed(store, "the store is closed"))))

const claim = (store: SnapshotDirectory, purpose: SnapshotPurpose) =>
  Effect.suspend(() => {
    if (store.writing.has(purpose))
      return Effect.die(new Error(`A snapshot writer for "${purpose}" is already open`))
    store.writing.add(purpose)
    return Effect.void
  })

const letGo = (store: SnapshotDirectory, purpose: SnapshotPurpose) =>
  Effect.sync(() => void store.writing.delete(purpose))

const openPart = Effect.fnUntraced(function* (
  { chunkBytes, directory, owner }: SnapshotDirectory,
  options: { readonly meta: SnapshotMeta; readonly purpose: SnapshotPurpose; readonly resume: boolean }
) {
  const name = SnapshotFormat.partNameOf(options.purpose)
  const partOptions = { owner, chunkBytes, meta: options.meta }
  const isThere = (yield* directory.list).includes(name)
  const resumed =
    isThere && options.resume ? yield* SnapshotFile.resume(directory, name, partOptions) : undefined
  if (resumed !== undefined) return resumed
  if (isThere) yield* directory.remove(name)
  return yield* SnapshotFile.begin(directory, name, partOptions)
})

const removePart = (store: SnapshotDirectory, purpose: SnapshotPurpose) =>
  removeUnfinished(store, SnapshotFormat.partNameOf(purpose))

const removeUnfinished = ({ directory }: SnapshotDirectory, name: string): Effect.Effect<void> =>
  Effect.gen(function* () {
    if ((yield* directory.list).includes(name)) yield* directory.remove(name)
  }).pipe(Effect.catch((error) => Effect.logWarning("An unfinished snapshot could not be removed", error)))

/** The free space is checked each time a snapshot has grown by this much. */
const spaceCheckBytes = 4 * 1024 * 1024

/**
 * Appends to a part. Retained segments give way to it, and it fails rather than take the last `reserveBytes`.
 */
const append = Effect.fnUntraced(function* (
  store: SnapshotDirectory,
  part: SnapshotFile.SnapshotPart,
  bytes: Uint8Array,
  reserveBytes: number
) {
  if ((SnapshotFile.sizeBytes(part) % spaceCheckBytes) + bytes.byteLength >= spaceCheckBytes) {
    yield* store.makeRoom
    const { freeBytes } = yield* store.directory.space
    if (reserveBytes > 0 && freeBytes - bytes.byteLength < reserveBytes)
      return yield* ioFailed(
        store,
        `the disk is too full for a copy of the state, because ${reserveBytes} bytes are reserved for the log; free up space, or enlarge the volume`
      )
  }
  yield* SnapshotFile.write(part, bytes)
})

const toWriter = (
  store: SnapshotDirectory,
  purpose: SnapshotPurpose,
  part: SnapshotFile.SnapshotPart
): SnapshotWriter => {
  let isCommitted = false
  let ended: StorageError | undefined

  /**
   * After a failed or interrupted operation all others fail, because the contents of the file are unknown.
   */
  const lastIfItFails = (operation: Effect.Effect<void, StorageError>) =>
    Effect.suspend(() => {
      if (isCommitted)
        return Effect.die(
          new Error(`The writer of snapshot ${part.header.meta.id} was used after its commit`)
        )
      if (ended !== undefined) return Effect.fail(ended)
      return expectOpen(store).pipe(
        Effect.andThen(Effect.tapError(operation, () => removePart(store, purpose))),
        Effect.tapError((error) => Effect.sync(() => void (ended ??= error))),
        Effect.onInterrupt(() =>
          Effect.sync(() => void (ended ??= ioFailed(store, "an earlier operation was interrupted")))
        )
      )
    })

  return {
    offset: () => SnapshotFile.sizeBytes(part),
    // The node's own snapshot may use the reserve, because the log can't shrink without it.
    write: (bytes) => lastIfItFails(append(store, part, bytes, purpose === "Take" ? 0 : diskReserveBytes)),
    commit: lastIfItFails(
      Effect.andThen(
        store.commits.withPermit(commit(store, purpose, part)),
        Effect.sync(() => void (isCommitted = true))
      )
    )
  }
}

const commit = Effect.fnUntraced(function* (
  store: SnapshotDirectory,
  purpose: SnapshotPurpose,
  part: SnapshotFile.SnapshotPart
) {
  const { directory, newest } = store
  const { header } = part
  const partName = SnapshotFormat.partNameOf(purpose)
  if (newest !== undefined && header.meta.lastIndex < newest.snapshot.header.meta.lastIndex) {
    return yield* directory.remove(partName)
  }
  const sizeBytes = yield* SnapshotFile.finish(part)
  const name = SnapshotFormat.chooseName(header.meta, yield* directory.list)
  const snapshot = { location: join(directory.path, name), header, sizeBytes }
  yield* store.names.withPermit(publish(store, partName, { name, snapshot }))
})

/** Renames the part, and removes the older snapshots. Their readers continue, also on Windows. */
const publish = Effect.fnUntraced(function* (
  store: SnapshotDirectory,
  partName: string,
  newest: NamedSnapshot
) {
  const { directory } = store
  yield* directory.rename(partName, newest.name)
  yield* directory.sync
  store.newest = newest
  yield* Effect.catch(removeOlder(store), (error) =>
    Effect.logWarning("A snapshot that is no longer needed could not be removed", error)
  )
})

/**
 * Without an fsync: if an older snapshot is there again after a power failure, it is removed at the next
 * start.
 */
const removeOlder = (store: SnapshotDirectory) =>
  Effect.gen(function* () {
    const names = yield* store.directory.list
    const older = names.filter((name) => SnapshotFormat.isSnapshotName(name) && name !== store.newest?.name)
    yield* Effect.forEach(older, store.directory.remove, { discard: true })
  })
