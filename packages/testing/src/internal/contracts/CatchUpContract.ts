/**
 * The part of the storage contract that is about what a leader sends to a peer that is far behind: entries
 * that it reads from its store, and temporary copies of its state. The contract is the set of test cases that
 * every implementation of `RaftStorage` must pass. A case reports a wrong result as a `ContractViolation`.
 *
 * `beginAfter(index, term)` is a batch that compacts the log up to `index`. A store may keep compacted
 * entries, which are then called retained. It may also delete them, but must never return a wrong one.
 * `session(home, …)` opens the store of the node `home`, and closes it again, so two sessions in a row stand
 * for a restart.
 */
import type { LogStore, Retention, WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Kit from "./StorageContractKit.ts"
import * as StorageModel from "./StorageModel.ts"
import { append, beginAfter, block, truncate } from "./StorageScripts.ts"

const { home, session, violated } = Kit

const mebibyte = 1024 * 1024

/**
 * Checks that `read` and `bytesFrom` agree at one index, and that all entries that `read` returns are right.
 * `written` has all entries that the store may still have, from `StorageModel.toHistory`. Returns whether the
 * store has the entry at `index`.
 */
export const checkRead = Effect.fnUntraced(function* (
  { entries }: LogStore,
  written: ReadonlyArray<LogEntry.LogEntry>,
  index: number
) {
  const from = LogIndex.LogIndex.make(index)
  const bytes = entries.bytesFrom(from)
  const found = (yield* entries.read(from)).flatMap(LogEntry.entries)
  // A read must begin exactly at `from`, so it must return nothing if that is before the first entry.
  const isBeforeFirst = written.length > 0 && from < written[0]!.index
  const expected = isBeforeFirst ? [] : written.filter((entry) => entry.index >= from)
  for (const [at, entry] of found.entries()) {
    const problem = expected[at]
      ? StorageModel.entryDifference(expected[at], entry)
      : "it was removed, or a gap follows it"
    if (problem !== undefined)
      return yield* violated(`read(${from}) has a wrong entry ${from + at}: ${problem}`)
  }
  // The store may delete a retained entry at any time. So if the read has found it, `bytesFrom` must have
  // known it before the read. If not, `bytesFrom` must not know it after the read.
  const hasEntry = found.length > 0
  const doAgree = hasEntry ? Boolean(bytes) : entries.bytesFrom(from) === undefined
  if (!doAgree)
    return yield* violated(`bytesFrom(${from}) is ${bytes}, but read returns ${found.length} entries`)
  return hasEntry
})

/**
 * Checks the reads at every index of a store to which these batches were written, from 0 to just after the
 * end of the log. Only the entries up to `optionalUpTo` may be missing.
 */
export const expectEntries = Effect.fnUntraced(function* (
  store: LogStore,
  batches: ReadonlyArray<WriteBatch>,
  optionalUpTo = 0
) {
  const written = StorageModel.toHistory(batches)
  const lastIndex = written.at(-1)?.index ?? Kit.sumOf(batches).base.index
  for (let from = 0; from <= lastIndex + 1; from++) {
    const isRequired = from > optionalUpTo && written.some(({ index }) => index === from)
    const hasEntry = yield* checkRead(store, written, from)
    if (isRequired && !hasEntry) return yield* violated(`entry ${from} is missing`)
  }
})

/** A session in which the store is told to retain all compacted entries, unless `retention` sets a limit. */
const retainingSession = <A, E>(
  retention: Partial<Retention>,
  use: (store: LogStore) => Effect.Effect<A, E>
) =>
  session(home, (store) => {
    store.entries.retain(() => ({ bytes: Infinity, maxBytes: Infinity, ...retention }))
    return use(store)
  })

/** A block of three entries, of 2000 bytes each. */
const threeEntries = (firstIndex: number, term: number) => block(firstIndex, term, 3, 2000)

/** The batches that append the entries 1 to 12, in term 1. */
const firstTwelveEntries = [1, 4, 7, 10].map((index) => append(threeEntries(index, 1)))

/** The names of cases, each with the batches that it writes after `firstTwelveEntries`. */
const scripts: Record<string, ReadonlyArray<WriteBatch>> = {
  "reads entries before and after they are compacted": [
    beginAfter(5, 1),
    beginAfter(12, 1, threeEntries(13, 1)),
    beginAfter(15, 1)
  ],
  "reads no entry that was truncated": [
    truncate(11),
    truncate(5, threeEntries(5, 2)),
    append(threeEntries(8, 2), threeEntries(11, 2)),
    beginAfter(13, 2)
  ],
  "reads no entry before the gap that a leader's snapshot leaves": [
    beginAfter(6, 1),
    // The log ends at 12, so the store never gets entry 13.
    beginAfter(13, 2),
    append(threeEntries(14, 2)),
    beginAfter(15, 2)
  ],
  "reads no entry that a leader's snapshot has replaced": [
    beginAfter(6, 1),
    // The snapshot has another term at index 9, so the entries from 7 on may be wrong, and are truncated.
    { ...truncate(7), ...beginAfter(9, 2, threeEntries(10, 2)) }
  ]
}

/**
 * Writes the batches, and expects all entries to be readable after each of them. After a restart, the
 * compacted ones may be missing, because retained entries need not be durable.
 */
const readAfterEachBatch = Effect.fnUntraced(function* (batches: ReadonlyArray<WriteBatch>) {
  yield* retainingSession({}, (store) =>
    Effect.forEach(batches, (batch, at) =>
      Effect.andThen(Kit.writeCovered(store, batch), expectEntries(store, batches.slice(0, at + 1)))
    )
  )
  yield* session(home, (store) => expectEntries(store, batches, store.recovered.base.index))
})

/**
 * Each round compacts all but the last entry and appends three more, while it reads from each of the last
 * four blocks. A read may find nothing, but must not return a wrong entry.
 */
const readWhileWriting = Effect.fnUntraced(function* (store: LogStore) {
  const batches = [...firstTwelveEntries]
  yield* Kit.writeAll(store, batches)
  for (let lastIndex = 12; lastIndex < 60; lastIndex += 3) {
    const batch = beginAfter(lastIndex - 1, 1, threeEntries(lastIndex + 1, 1))
    batches.push(batch)
    const written = StorageModel.toHistory(batches)
    const reads = [0, 3, 6, 9].map((distance) => checkRead(store, written, lastIndex - distance))
    yield* Effect.all([Kit.writeCovered(store, batch), ...reads], { concurrency: "unbounded" })
  }
})

/**
 * How much a case writes and compacts before it gives up waiting for the store to react. A store that deletes
 * whole files must keep them below 64 MiB, and this is twice as much.
 */
const maxWrittenMebibytes = 128

/** Appends an entry of 1 MiB at this index, and compacts the log up to it. */
const appendAndCompactMebibyte = (store: LogStore, index: number) =>
  Kit.writeAll(store, [append(block(index, 1, 1, mebibyte)), beginAfter(index, 1)])

/**
 * Expects the store to delete its oldest entry eventually, and to retain the newest `minRetainedMebibytes`
 * until then. A store may delete only whole files, and may do so in the background. So this keeps writing
 * until entry 1 is gone.
 */
const expectDeletion = ({ minRetainedMebibytes }: { readonly minRetainedMebibytes: number }) =>
  Effect.fnUntraced(function* (store: LogStore) {
    const hasEntry = (index: number) => store.entries.bytesFrom(LogIndex.LogIndex.make(index)) !== undefined
    for (let index = 1; index === 1 || hasEntry(1); index++) {
      if (index > maxWrittenMebibytes) return yield* violated("entry 1 is still retained after 128 MiB")
      yield* appendAndCompactMebibyte(store, index)
      const oldestRequired = Math.max(1, index + 1 - minRetainedMebibytes)
      if (minRetainedMebibytes > 0 && !hasEntry(oldestRequired))
        return yield* violated(`less than ${minRetainedMebibytes} MiB are retained`)
    }
  })

const measureAndMakeRoom = Effect.fnUntraced(function* (store: LogStore) {
  const { entries } = store
  yield* Kit.writeAll(store, firstTwelveEntries)
  if (entries.retainedBytes() !== 0)
    return yield* violated(`retainedBytes is ${entries.retainedBytes()} before any entry is compacted`)

  // A store may count only whole files as retained, so keep compacting until it counts something.
  let lastIndex = 12
  while (entries.retainedBytes() === 0) {
    lastIndex += 1
    if (lastIndex > 12 + maxWrittenMebibytes)
      return yield* violated("retainedBytes is 0 after 128 MiB were compacted")
    yield* appendAndCompactMebibyte(store, lastIndex)
  }

  yield* entries.makeRoom(0)
  if (entries.bytesFrom(LogIndex.LogIndex.make(1)) === undefined)
    return yield* violated("makeRoom(0) has deleted entry 1")

  // A store need not delete anything to make room. But however much is asked for, it must keep the log
  // itself.
  const uncompacted = threeEntries(lastIndex + 1, 1)
  yield* Kit.writeAll(store, [append(uncompacted)])
  yield* entries.makeRoom(Number.MAX_SAFE_INTEGER)
  const hasEntry = yield* checkRead(store, LogEntry.entries(uncompacted), lastIndex + 1)
  if (!hasEntry) return yield* violated(`makeRoom has deleted entry ${lastIndex + 1}, which is not compacted`)
})

/**
 * To _spool_ is to store a temporary copy of the state for a peer. This spools two copies while the node
 * takes a snapshot of its own, and returns that snapshot. The copies have higher indexes, so a store that
 * treated them as snapshots would report one of them as the newest.
 */
const spoolTwoCopies = Effect.fnUntraced(function* (store: LogStore) {
  const spoolInTwoChunks = ({ bytes, meta }: Kit.Snapshot) =>
    store.snapshots.spool(meta, (write) =>
      Effect.andThen(write(bytes.subarray(0, 7)), write(bytes.subarray(7)))
    )
  const own = Kit.snapshotOf(5)
  const copies = [8, 9].map((index) => Kit.snapshotOf(index, { sizeBytes: 70_000 }))
  const writer = yield* store.snapshots.writer({ meta: own.meta, purpose: "Take" })
  const readers = yield* Effect.forEach(copies, spoolInTwoChunks, { concurrency: "unbounded" })
  yield* Effect.andThen(writer.write(own.bytes), writer.commit)
  for (const [at, { bytes, meta }] of copies.entries())
    yield* Effect.andThen(Kit.expectMeta(readers[at]!.meta, meta), Kit.expectContents(readers[at]!, bytes))
  return yield* Effect.as(Kit.expectNewest(store, own), own)
})

/** The cases that every store must pass. */
export const cases: ReadonlyArray<Kit.ContractCase> = [
  ...Object.entries(scripts).map(([name, batches]) => ({
    name,
    run: readAfterEachBatch([...firstTwelveEntries, ...batches])
  })),
  {
    name: "reads entries while it writes and deletes others",
    run: retainingSession({ bytes: 1 }, readWhileWriting)
  },
  {
    name: "retains about as much as is wanted",
    run: retainingSession({ bytes: 4 * mebibyte }, expectDeletion({ minRetainedMebibytes: 2 }))
  },
  {
    name: "deletes entries beyond the cap",
    run: retainingSession({ maxBytes: mebibyte }, expectDeletion({ minRetainedMebibytes: 0 }))
  },
  {
    name: "measures its retained entries, and deletes no others to make room",
    run: retainingSession({}, measureAndMakeRoom)
  },
  {
    name: "spools two copies beside a writer, and neither becomes the newest snapshot",
    run: Effect.flatMap(session(home, spoolTwoCopies), (own) => Kit.expectReopenedWith(own))
  }
]
