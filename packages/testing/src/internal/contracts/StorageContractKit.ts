/** Tools for the cases of the storage contract: sessions, comparisons, and snapshots with known contents. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import {
  type LogStore,
  RaftStorage,
  type SnapshotReader,
  type SnapshotWriter,
  type StorageError,
  type StoreOwner,
  type WriteBatch
} from "@effect-raft/core/RaftStorage"
import { defaultGroup, LogIndex } from "@effect-raft/core/unstable"
import * as Membership from "@effect-raft/core/Membership"
import { ClusterName, type GroupId, NodeId } from "@effect-raft/core/Identity"
import type { SnapshotMeta, Term } from "@effect-raft/core/LogEntry"
import * as StorageModel from "./StorageModel.ts"
import { type Case, ContractViolation } from "../../Contract.ts"

export type ContractCase<R = never> = Case<StorageError, RaftStorage | R>

export const ownerOf = (
  nodeId: string,
  groupId: GroupId = defaultGroup,
  clusterName = "contract"
): StoreOwner => ({
  clusterName: ClusterName.make(clusterName),
  groupId,
  nodeId: NodeId.make(nodeId)
})

export const home = ownerOf("n1")

export const violated = (detail: string) => Effect.fail(new ContractViolation({ detail }))

/** Opens the store of `owner` while `use` runs. */
export const session = <A, E, R>(
  owner: StoreOwner,
  use: (store: LogStore) => Effect.Effect<A, E, R | Scope.Scope>
) => Effect.scoped(RaftStorage.use((storage) => Effect.flatMap(storage.open(owner), use)))

export const expectStored = (expected: StorageModel.StorageModel, store: LogStore, when: string) => {
  const problem = StorageModel.difference(expected, StorageModel.ofRecovered(store.recovered))
  return problem === undefined ? Effect.void : violated(`${when}, ${problem}`)
}

export const expectReopened = (expected: StorageModel.StorageModel, owner = home) =>
  session(owner, (store) => expectStored(expected, store, "reopened"))

/** Writes a batch. If it moves the beginning of the log, writes a snapshot up to there first. */
export const writeCovered = (store: LogStore, batch: WriteBatch): Effect.Effect<void, StorageError> =>
  batch.base === undefined
    ? store.write(batch)
    : Effect.andThen(
        takeSnapshot(store, snapshotOf(batch.base.index, { term: batch.base.term })),
        store.write(batch)
      )

export const writeAll = (store: LogStore, batches: ReadonlyArray<WriteBatch>) =>
  Effect.forEach(batches, (batch) => writeCovered(store, batch), { discard: true })

export const sumOf = (batches: ReadonlyArray<WriteBatch>): StorageModel.StorageModel =>
  StorageModel.afterAll(StorageModel.empty, batches)

export const expectReason = <A, R>(
  effect: Effect.Effect<A, StorageError, R>,
  tag: StorageError["reason"]["_tag"],
  what: string
) =>
  Effect.flatMap(Effect.exit(effect), (exit) => {
    if (Exit.isSuccess(exit)) return violated(`${what} succeeded instead of failing with ${tag}`)
    const error = exit.cause.reasons.find((reason) => reason._tag === "Fail")?.error
    return error?.reason._tag === tag
      ? Effect.void
      : violated(`${what} ended with ${Cause.pretty(exit.cause)}instead of ${tag}`)
  })

export const expectDefect = <A, E, R>(effect: Effect.Effect<A, E, R>, what: string) =>
  Effect.flatMap(Effect.exit(effect), (exit) =>
    Exit.hasDies(exit) ? Effect.void : violated(`${what} was accepted; it must die with a defect`)
  )

/** A snapshot with the expected contents. */
export interface Snapshot {
  readonly meta: SnapshotMeta
  readonly bytes: Uint8Array
}

/** Bytes derived from their position, so that wrong contents are detected. */
const contents = (sizeBytes: number, seed: number): Uint8Array => {
  const bytes = new Uint8Array(sizeBytes)
  for (let at = 0; at < sizeBytes; at++)
    bytes[at] = (at * 7 + (at >> 8) * 13 + (at >> 16) * 29 + seed * 101) & 0xff
  return bytes
}

/** A snapshot that covers the log up to `lastIndex`. */
export const snapshotOf = (
  lastIndex: number,
  options: { readonly term?: number; readonly id?: string; readonly sizeBytes?: number } = {}
): Snapshot => ({
  meta: {
    id: options.id ?? `at-${lastIndex}`,
    lastIndex: LogIndex.plus(LogIndex.zero, lastIndex),
    lastTerm: (options.term ?? 1) as Term,
    lastTimestampMillis: lastIndex * 10,
    termStartMillis: 10,
    membership: Membership.ofVoters({ n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" })
  },
  bytes: contents(options.sizeBytes ?? 100, lastIndex)
})

const chunks = (bytes: Uint8Array, chunkBytes: number): ReadonlyArray<Uint8Array> =>
  Array.from({ length: Math.ceil(bytes.byteLength / chunkBytes) }, (_, position) =>
    bytes.subarray(position * chunkBytes, (position + 1) * chunkBytes)
  )

/** Writes and commits a snapshot. */
export const takeSnapshot = (store: LogStore, { bytes, meta }: Snapshot, chunkBytes = 10_000) =>
  Effect.scoped(
    Effect.flatMap(store.snapshots.writer({ meta, purpose: "Take" }), (writer) =>
      Effect.andThen(writeChunks(writer, bytes, { chunkBytes }), writer.commit)
    )
  )

/** Writes the bytes from the writer's offset up to `until`. */
export const writeChunks = (
  writer: SnapshotWriter,
  bytes: Uint8Array,
  {
    chunkBytes = 10_000,
    until = bytes.byteLength
  }: { readonly chunkBytes?: number; readonly until?: number } = {}
) =>
  Effect.forEach(chunks(bytes.subarray(writer.offset(), until), chunkBytes), writer.write, { discard: true })

const maxReadBytes = 50_000

/** Reads the whole snapshot in chunks and compares it. */
export const expectContents = Effect.fnUntraced(function* (
  reader: SnapshotReader,
  bytes: Uint8Array,
  readBytes: number = maxReadBytes
) {
  if (reader.sizeBytes !== bytes.byteLength)
    return yield* violated(`the snapshot has ${reader.sizeBytes} bytes, not ${bytes.byteLength}`)
  for (let at = 0; at <= bytes.byteLength; at += readBytes) {
    yield* expectBytes(yield* reader.read(at, readBytes), bytes.subarray(at, at + readBytes), at)
  }
  return undefined
})

export const expectBytes = (found: Uint8Array, expected: Uint8Array, at: number) => {
  if (found.byteLength !== expected.byteLength)
    return violated(`${found.byteLength} bytes were read at byte ${at}, not ${expected.byteLength}`)
  const wrong = found.findIndex((byte, position) => byte !== expected[position])
  return wrong === -1 ? Effect.void : violated(`byte ${at + wrong} of the snapshot is wrong`)
}

/** Checks the newest snapshot; `undefined` expects that there is none. */
export const expectNewest = Effect.fnUntraced(function* (store: LogStore, expected: Snapshot | undefined) {
  const reader = yield* store.snapshots.reader
  if (reader === undefined || expected === undefined) {
    if (reader === undefined && expected === undefined) return undefined
    return yield* violated(`the newest snapshot is ${reader?.meta.id}, not ${expected?.meta.id}`)
  }
  yield* expectMeta(reader.meta, expected.meta)
  return yield* expectContents(reader, expected.bytes)
})

export const expectMeta = (found: SnapshotMeta | undefined, expected: SnapshotMeta | undefined) =>
  Equal.equals(found, expected)
    ? Effect.void
    : violated(`the snapshot is ${JSON.stringify(found)}, not ${JSON.stringify(expected)}`)

/** Reopens the store and checks that it reports and contains this snapshot. */
export const expectReopenedWith = (expected: Snapshot | undefined, owner = home) =>
  session(owner, (store) =>
    Effect.andThen(expectMeta(store.recovered.snapshot, expected?.meta), expectNewest(store, expected))
  )
