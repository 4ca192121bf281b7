/** Helpers for the tests of the files: an owner, temporary directories, and a store to open. */
import { accessSync, constants, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import {
  type LogStore,
  RaftStorage,
  type StorageError,
  type StoreOwner,
  type WriteBatch
} from "@effect-raft/core/RaftStorage"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { Snapshot } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import * as FileStore from "@effect-raft/storage-file/internal/FileStore"
import { sample } from "../../../../tools/vitest/Scale.ts"
import { checksum } from "../../src/internal/fs/Checksum.ts"
import type { LogFileSystem, ReadableFile } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import type { MemoryLogFileSystem } from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { offsetOf, sectorBytes } from "../../src/internal/log/SectorFormat.ts"
import * as SegmentHeader from "../../src/internal/log/SegmentHeader.ts"
import * as SegmentReader from "../../src/internal/log/SegmentReader.ts"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"

export const owner: StoreOwner = {
  clusterName: ClusterName.make("test"),
  groupId: defaultGroup,
  nodeId: NodeId.make("n1")
}

export const segmentBytes = 16 * 1024

/** Where the tests on files in memory have their store. */
export const directory = "/store"

/** The files of the lock, which need not survive a power failure. */
export const lockFiles = /store\.(lock|owner)/

/** In memory if the system supports that, because these tests do not need durable fsyncs. */
const temporaryRoot = (): string => {
  try {
    accessSync("/dev/shm", constants.W_OK)
    return "/dev/shm"
  } catch {
    return tmpdir()
  }
}

/** A real directory that is removed with the scope. */
export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(temporaryRoot(), "effect-raft-"))),
  (path) => Effect.sync(() => rmSync(path, { recursive: true, force: true }))
)

/** Opens the store until the Scope closes. */
export const openStore = (
  files: Layer.Layer<LogFileSystem>,
  options: FileStore.Options = { directory, segmentBytes }
) =>
  Effect.provide(
    RaftStorage.use((storage) => storage.open(owner)),
    Layer.provide(FileStore.layer(options), files)
  )

/** Opens the store for as long as `use` runs. */
export const withStore = <A, E>(
  files: Layer.Layer<LogFileSystem>,
  use: (store: LogStore) => Effect.Effect<A, E, Scope.Scope>,
  options: FileStore.Options = { directory, segmentBytes }
): Effect.Effect<A, E | StorageError> =>
  RaftStorage.use((storage) => Effect.scoped(Effect.flatMap(storage.open(owner), use))).pipe(
    Effect.provide(Layer.provide(FileStore.layer(options), files))
  )

export const writeAll = (store: LogStore, batches: ReadonlyArray<WriteBatch>) =>
  Effect.forEach(batches, (batch) => store.write(batch), { discard: true })

/** The states after each batch of a list. They are cached, because a list is compared with many stores. */
const prefixes = new WeakMap<ReadonlyArray<WriteBatch>, ReadonlyArray<StorageModel.StorageModel>>()

const prefixesOf = (batches: ReadonlyArray<WriteBatch>): ReadonlyArray<StorageModel.StorageModel> => {
  const known = prefixes.get(batches)
  if (known?.length === batches.length + 1) return known
  const sums = [StorageModel.empty]
  for (const batch of batches) sums.push(StorageModel.after(sums.at(-1)!, batch))
  prefixes.set(batches, sums)
  return sums
}

/** The number of `batches` after which a store has this state, or -1. */
export const prefixOf = (batches: ReadonlyArray<WriteBatch>, store: LogStore): number => {
  const found = StorageModel.ofRecovered(store.recovered)
  return prefixesOf(batches).findLastIndex((sum) => StorageModel.difference(sum, found) === undefined)
}

/**
 * The bytes from `from` to `to`, every `step`, that are worth a test each: all at the edges of records and
 * sectors, and every 13th of the others. Within a payload one byte is like the next.
 */
export const bytesToTry = ({
  edges,
  from = 0,
  step = 1,
  to
}: {
  readonly edges: ReadonlyArray<number>
  readonly from?: number
  readonly step?: number
  readonly to: number
}): ReadonlyArray<number> => {
  const bytes = Array.from(
    { length: Math.ceil((to - from) / step) },
    (_, count) => from + count * step
  ).filter(
    (at, count) =>
      count % 13 === 0 ||
      (at + 8) % sectorBytes < 12 ||
      edges.some((edge) => at >= edge - 12 && at < edge + 72)
  )
  return sample(
    bytes,
    (at) => (at + step) % sectorBytes <= step || edges.some((edge) => Math.abs(at - edge) <= step)
  )
}

/** Reads the newest snapshot from end to end and compares. */
export const expectSnapshot = (store: LogStore, { bytes, meta }: Snapshot) =>
  Effect.scoped(
    Effect.gen(function* () {
      const reader = yield* store.snapshots.reader
      assert.deepStrictEqual(reader?.meta, meta)
      assert.deepStrictEqual(yield* reader?.read(0, bytes.byteLength + 1) ?? Effect.undefined, bytes)
    })
  )

const headerOf = (name: string, bytes: Uint8Array): SegmentHeader.SegmentHeader => {
  const header = SegmentHeader.decode(bytes, name)
  if ("_tag" in header) throw header
  return header
}

export const scanOf = (name: string, bytes: Uint8Array): SegmentReader.SegmentScan =>
  segmentOf(name, bytes).scan

/** The segment whose file has these bytes. */
export const segmentOf = (name: string, bytes: Uint8Array): SegmentReader.Segment =>
  Effect.runSync(
    SegmentReader.readRecords(fileOf(bytes), name, headerOf(name, bytes), Number.POSITIVE_INFINITY)
  )

/** A file with these bytes, which are not changed. */
export const fileOf = (bytes: Uint8Array): ReadableFile => ({
  sizeBytes: Effect.succeed(bytes.byteLength),
  read: (position, count) => Effect.succeed(bytes.slice(position, position + count)),
  close: Effect.void
})

/** The header of a segment or a snapshot, of `headerBytes` bytes, with another format version. */
export const withVersion = (file: Uint8Array, headerBytes: number, version: number): Uint8Array => {
  // Not `slice`: of a Buffer that is a view.
  const bytes = new Uint8Array(file)
  const view = new DataView(bytes.buffer)
  view.setUint32(8, version, true)
  view.setUint32(headerBytes - 4, checksum(bytes.subarray(0, headerBytes - 4)), true)
  return bytes
}

/** The position of the next record of a segment. */
export const endOf = (name: string, bytes: Uint8Array): number => scanOf(name, bytes).end

/** The last segment that was begun. */
export const lastSegment = (files: MemoryLogFileSystem) => {
  const segments = files
    .namesOf(directory)
    .filter((one) => one.endsWith(".wal"))
    .toSorted()
    .map((name) => ({ name, bytes: files.bytesOf(directory, name) }))
  return segments.findLast(({ bytes, name }) => scanOf(name, bytes).opening !== undefined)!
}

/** Whether the last segment is in a reused file: it has old bytes after its last sector. */
export const isInReusedFile = (files: MemoryLogFileSystem): boolean => {
  const { bytes, name } = lastSegment(files)
  const offset = offsetOf(endOf(name, bytes))
  return bytes.subarray(Math.ceil(offset / sectorBytes) * sectorBytes).some((byte) => byte !== 0)
}

/** Opens the store on real files and returns the error. */
export const openFailure = (directory: string) =>
  Effect.flip(withStore(NodeLogFileSystem.layer, () => Effect.void, { directory, segmentBytes }))
