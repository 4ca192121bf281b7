/** The cases of the storage contract for what a leader sends to a peer that is far behind. */
import type { LogStore, Retention, WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Kit from "./StorageContractKit.ts"
import * as StorageModel from "./StorageModel.ts"
import { append, beginAfter, block, truncate } from "./StorageScripts.ts"

const { home, session, violated } = Kit

/** Checks `read` and `bytesFrom` at one index, and returns whether the store has that entry. */
export const checkRead = Effect.fnUntraced(function* (
  { entries }: LogStore,
  history: ReadonlyArray<LogEntry.LogEntry>,
  index: number
) {
  const from = LogIndex.LogIndex.make(index)
  const bytes = entries.bytesFrom(from)
  const found = (yield* entries.read(from)).flatMap(LogEntry.entries)
  const expected = history.filter((entry) => entry.index >= from && from >= history[0]!.index)
  for (const [at, entry] of found.entries()) {
    const problem = expected[at]
      ? StorageModel.entryDifference(expected[at], entry)
      : "it was removed, or a gap follows it"
    if (problem !== undefined)
      return yield* violated(`read(${from}) has a wrong entry ${from + at}: ${problem}`)
  }
  // The store may have deleted the entry meanwhile.
  if (found.length > 0 ? !bytes : entries.bytesFrom(from) !== undefined)
    return yield* violated(`bytesFrom(${from}) is ${bytes}, but read returns ${found.length} entries`)
  return found.length > 0
})

/** Reads at every index after these batches. Only the entries up to `optionalUpTo` may be missing. */
export const expectEntries = Effect.fnUntraced(function* (
  store: LogStore,
  batches: ReadonlyArray<WriteBatch>,
  optionalUpTo = 0
) {
  const history = StorageModel.toHistory(batches)
  const lastIndex = history.at(-1)?.index ?? Kit.sumOf(batches).base.index
  for (let from = 0; from <= lastIndex + 1; from++) {
    const isRequired = from > optionalUpTo && history.some(({ index }) => index === from)
    if (!(yield* checkRead(store, history, from)) && isRequired)
      return yield* violated(`entry ${from} is missing`)
  }
})

const retaining = <A, E>(retention: Partial<Retention>, use: (store: LogStore) => Effect.Effect<A, E>) =>
  session(home, (store) => {
    store.entries.retain(() => ({ bytes: Infinity, maxBytes: Infinity, ...retention }))
    return use(store)
  })

const three = (firstIndex: number, term: number) => block(firstIndex, term, 3, 2000)
const twelve = [1, 4, 7, 10].map((index) => append(three(index, 1)))

const scripts: Record<string, ReadonlyArray<WriteBatch>> = {
  "reads entries before and after they are compacted": [
    beginAfter(5, 1),
    beginAfter(12, 1, three(13, 1)),
    beginAfter(15, 1)
  ],
  "reads no entry that was truncated": [
    truncate(11),
    truncate(5, three(5, 2)),
    append(three(8, 2), three(11, 2)),
    beginAfter(13, 2)
  ],
  "reads no entry before the gap that a leader's snapshot leaves": [
    beginAfter(6, 1),
    beginAfter(13, 2),
    append(three(14, 2)),
    beginAfter(15, 2)
  ],
  "reads no entry that a leader's snapshot has replaced": [
    beginAfter(6, 1),
    { ...truncate(7), ...beginAfter(9, 2, three(10, 2)) }
  ]
}

const readAfterEach = Effect.fnUntraced(function* (batches: ReadonlyArray<WriteBatch>) {
  yield* retaining({}, (store) =>
    Effect.forEach(batches, (batch, at) =>
      Effect.andThen(Kit.writeCovered(store, batch), expectEntries(store, batches.slice(0, at + 1)))
    )
  )
  yield* session(home, (store) => expectEntries(store, batches, store.recovered.base.index))
})

const readWhileWriting = Effect.fnUntraced(function* (store: LogStore) {
  const batches = [...twelve]
  yield* Kit.writeAll(store, batches)
  for (let last = 12; last < 60; last += 3) {
    batches.push(beginAfter(last - 1, 1, three(last + 1, 1)))
    const history = StorageModel.toHistory(batches)
    const reads = [0, 3, 6, 9].map((back) => checkRead(store, history, last - back))
    yield* Effect.all([Kit.writeCovered(store, batches.at(-1)!), ...reads], { concurrency: "unbounded" })
  }
})

const mebibyte = 1024 * 1024

/** A store may delete whole files, and in the background. So this writes until the first entry is gone. */
const expectDeletion = (leastRetained: number) =>
  Effect.fnUntraced(function* (store: LogStore) {
    const has = (index: number) =>
      store.entries.bytesFrom(LogIndex.LogIndex.make(Math.max(1, index))) !== undefined
    for (let index = 1; index === 1 || has(1); index++) {
      if (index > 128) return yield* violated("entry 1 is still retained after 128 MiB")
      yield* Kit.writeAll(store, [append(block(index, 1, 1, mebibyte)), beginAfter(index, 1)])
      if (leastRetained > 0 && !has(index + 1 - leastRetained))
        return yield* violated(`less than ${leastRetained} MiB are retained`)
    }
  })

/** A store may count whole files, and need not delete any for a copy. */
const measureAndMakeRoom = Effect.fnUntraced(function* (store: LogStore) {
  const { entries } = store
  yield* Kit.writeAll(store, twelve)
  if (entries.retainedBytes() !== 0)
    return yield* violated(`retainedBytes is ${entries.retainedBytes()} before any entry is compacted`)
  let last = 12
  while (entries.retainedBytes() === 0) {
    if (++last > 12 + 128) return yield* violated("retainedBytes is 0 after 128 MiB were compacted")
    yield* Kit.writeAll(store, [append(block(last, 1, 1, mebibyte)), beginAfter(last, 1)])
  }
  yield* entries.makeRoom(0)
  if (entries.bytesFrom(LogIndex.LogIndex.make(1)) === undefined)
    return yield* violated("makeRoom(0) has deleted entry 1")
  const uncompacted = three(last + 1, 1)
  yield* Kit.writeAll(store, [append(uncompacted)])
  yield* entries.makeRoom(Number.MAX_SAFE_INTEGER)
  if (!(yield* checkRead(store, LogEntry.entries(uncompacted), last + 1)))
    return yield* violated(`makeRoom has deleted entry ${last + 1}, which is not compacted`)
})

const spoolTwo = Effect.fnUntraced(function* (store: LogStore) {
  const spool = ({ bytes, meta }: Kit.Snapshot) =>
    store.snapshots.spool(meta, (write) =>
      Effect.andThen(write(bytes.subarray(0, 7)), write(bytes.subarray(7)))
    )
  const [own, copies] = [
    Kit.snapshotOf(5),
    [8, 9].map((index) => Kit.snapshotOf(index, { sizeBytes: 70_000 }))
  ]
  const writer = yield* store.snapshots.writer({ meta: own.meta, purpose: "Take" })
  const readers = yield* Effect.forEach(copies, spool, { concurrency: "unbounded" })
  yield* Effect.andThen(writer.write(own.bytes), writer.commit)
  for (const [at, { bytes, meta }] of copies.entries())
    yield* Effect.andThen(Kit.expectMeta(readers[at]!.meta, meta), Kit.expectContents(readers[at]!, bytes))
  return yield* Effect.as(Kit.expectNewest(store, own), own)
})

export const cases: ReadonlyArray<Kit.ContractCase> = [
  ...Object.entries(scripts).map(([name, batches]) => ({
    name,
    run: readAfterEach([...twelve, ...batches])
  })),
  {
    name: "reads entries while it writes and deletes others",
    run: retaining({ bytes: 1 }, readWhileWriting)
  },
  { name: "retains about as much as is wanted", run: retaining({ bytes: 4 * mebibyte }, expectDeletion(2)) },
  { name: "deletes entries beyond the cap", run: retaining({ maxBytes: mebibyte }, expectDeletion(0)) },
  {
    name: "measures its retained entries, and deletes no others to make room",
    run: retaining({}, measureAndMakeRoom)
  },
  {
    name: "spools two copies beside a writer, and neither becomes the newest snapshot",
    run: Effect.flatMap(session(home, spoolTwo), (own) => Kit.expectReopenedWith(own))
  }
]
