/**
 * Helpers for the cases of `RaftStorageContract`, and for other tests of stores. They open a store, write
 * batches and snapshots with known contents, and compare what the store returns with what is expected.
 *
 * A _session_ is the time from opening a store to closing it. Most cases write in one session, and check in
 * the next one what the store has recovered. Each function named `expect...` fails with a `ContractViolation`
 * if the store does not behave as expected.
 */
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

/** A case of the storage contract. It runs against the `RaftStorage` in its context. */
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

/** The owner of the store that a case uses unless it needs several. */
export const home = ownerOf("n1")

export const violated = (detail: string) => Effect.fail(new ContractViolation({ detail }))

/** Opens the store of `owner` while `use` runs. */
export const session = <A, E, R>(
  owner: StoreOwner,
  use: (store: LogStore) => Effect.Effect<A, E, R | Scope.Scope>
) => Effect.scoped(RaftStorage.use((storage) => Effect.flatMap(storage.open(owner), use)))

/**
 * Checks the log, term, vote and commit index that the store recovered when it was opened. Writes of the
 * current session are not included. `when`, such as "after a power failure", begins the message of a
 * violation.
 */
export const expectStored = (expected: StorageModel.StorageModel, store: LogStore, when: string) => {
  const problem = StorageModel.difference(expected, StorageModel.ofRecovered(store.recovered))
  return problem === undefined ? Effect.void : violated(`${when}, ${problem}`)
}

/** Opens the store in a new session, and checks what it has recovered. */
export const expectReopened = (expected: StorageModel.StorageModel, owner = home) =>
  session(owner, (store) => expectStored(expected, store, "reopened"))

/**
 * Writes a batch. If the batch compacts the log (it has a `base`), first takes a snapshot up to that base,
 * because a store refuses to remove entries that no snapshot covers.
 */
export const writeCovered = (store: LogStore, batch: WriteBatch): Effect.Effect<void, StorageError> => {
  if (batch.base === undefined) return store.write(batch)
  const covering = snapshotOf(batch.base.index, { term: batch.base.term })
  return Effect.andThen(takeSnapshot(store, covering), store.write(batch))
}

export const writeAll = (store: LogStore, batches: ReadonlyArray<WriteBatch>) =>
  Effect.forEach(batches, (batch) => writeCovered(store, batch), { discard: true })

/** What a new store must contain after these batches. */
export const sumOf = (batches: ReadonlyArray<WriteBatch>): StorageModel.StorageModel =>
  StorageModel.afterAll(StorageModel.empty, batches)

/**
 * Expects a `StorageError` whose reason has this tag. `what` names the operation in the message of a
 * violation.
 */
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

/**
 * Expects the effect to die, as a store must when its caller breaks the rules, for example with an invalid
 * batch.
 */
export const expectDefect = <A, E, R>(effect: Effect.Effect<A, E, R>, what: string) =>
  Effect.flatMap(Effect.exit(effect), (exit) =>
    Exit.hasDies(exit) ? Effect.void : violated(`${what} was accepted; it must die with a defect`)
  )

/** A snapshot as a case writes it, and expects to read it back. */
export interface Snapshot {
  readonly meta: SnapshotMeta
  readonly bytes: Uint8Array
}

/**
 * Bytes that depend on their offset and on `seed`, so that a case notices a read at the wrong offset or from
 * the wrong snapshot. The higher bytes of the offset are mixed in because the pattern would otherwise repeat
 * every 256 bytes.
 */
const patternBytes = (sizeBytes: number, seed: number): Uint8Array => {
  const bytes = new Uint8Array(sizeBytes)
  for (let offset = 0; offset < sizeBytes; offset++)
    bytes[offset] = (offset * 7 + (offset >> 8) * 13 + (offset >> 16) * 29 + seed * 101) & 0xff
  return bytes
}

/**
 * A snapshot that covers the log up to `lastIndex`. Its bytes depend only on that index and on their number.
 * The timestamps and the members are arbitrary.
 */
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
  bytes: patternBytes(options.sizeBytes ?? 100, lastIndex)
})

const defaultChunkBytes = 10_000

const splitIntoChunks = (bytes: Uint8Array, chunkBytes: number): ReadonlyArray<Uint8Array> =>
  Array.from({ length: Math.ceil(bytes.byteLength / chunkBytes) }, (_, index) =>
    bytes.subarray(index * chunkBytes, (index + 1) * chunkBytes)
  )

/** Writes and commits a snapshot. */
export const takeSnapshot = (store: LogStore, { bytes, meta }: Snapshot, chunkBytes = defaultChunkBytes) =>
  Effect.scoped(
    Effect.flatMap(store.snapshots.writer({ meta, purpose: "Take" }), (writer) =>
      Effect.andThen(writeChunks(writer, bytes, { chunkBytes }), writer.commit)
    )
  )

/**
 * Writes the part of `bytes` that the writer does not have yet, up to the offset `until`. It does not commit,
 * so a case can leave a snapshot unfinished and resume it later.
 */
export const writeChunks = (
  writer: SnapshotWriter,
  bytes: Uint8Array,
  {
    chunkBytes = defaultChunkBytes,
    until = bytes.byteLength
  }: { readonly chunkBytes?: number; readonly until?: number } = {}
) => {
  const missing = bytes.subarray(writer.offset(), until)
  return Effect.forEach(splitIntoChunks(missing, chunkBytes), writer.write, { discard: true })
}

const defaultReadBytes = 50_000

/** Reads the whole snapshot, `readBytes` at a time, and compares it with `bytes`. */
export const expectContents = Effect.fnUntraced(function* (
  reader: SnapshotReader,
  bytes: Uint8Array,
  readBytes: number = defaultReadBytes
) {
  if (reader.sizeBytes !== bytes.byteLength)
    return yield* violated(`the snapshot has ${reader.sizeBytes} bytes, not ${bytes.byteLength}`)
  // The last read always comes up short, so the end of the snapshot is checked too. If the size is a multiple
  // of `readBytes`, that read must return no bytes.
  for (let offset = 0; offset <= bytes.byteLength; offset += readBytes) {
    const found = yield* reader.read(offset, readBytes)
    yield* expectBytes(found, bytes.subarray(offset, offset + readBytes), offset)
  }
  return undefined
})

/** Compares the result of one read. `offset` is where that read began, and is used only in messages. */
export const expectBytes = (found: Uint8Array, expected: Uint8Array, offset: number) => {
  if (found.byteLength !== expected.byteLength)
    return violated(`${found.byteLength} bytes were read at byte ${offset}, not ${expected.byteLength}`)
  const firstWrong = found.findIndex((byte, index) => byte !== expected[index])
  return firstWrong === -1 ? Effect.void : violated(`byte ${offset + firstWrong} of the snapshot is wrong`)
}

/**
 * Checks the metadata and the bytes of the newest snapshot. Pass `undefined` if there must be no snapshot.
 */
export const expectNewest = Effect.fnUntraced(function* (store: LogStore, expected: Snapshot | undefined) {
  const reader = yield* store.snapshots.reader
  if (reader === undefined && expected === undefined) return undefined
  if (reader === undefined || expected === undefined)
    return yield* violated(`the newest snapshot is ${reader?.meta.id}, not ${expected?.meta.id}`)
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
