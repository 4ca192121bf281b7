/**
 * The part of the storage contract that is about stored snapshots: their contents, their replacement by newer
 * ones, reading them, and how they limit changes of the log. The contract is the set of test cases that every
 * implementation of `RaftStorage` must pass. A case reports a wrong result as a `ContractViolation`.
 *
 * `session(home, …)` opens the store of the node `home`, and closes it again, so two sessions in a row stand
 * for a restart. `snapshotOf(n)` is a snapshot with known contents that covers the log up to index `n`.
 * `beginAfter(index, term)` is a batch that compacts the log up to `index`.
 */
import * as Effect from "effect/Effect"
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import {
  type ContractCase,
  expectBytes,
  expectContents,
  expectDefect,
  expectNewest,
  expectReopened,
  expectReopenedWith,
  home,
  ownerOf,
  session,
  type Snapshot,
  snapshotOf,
  sumOf,
  takeSnapshot,
  violated,
  writeAll,
  writeChunks
} from "./StorageContractKit.ts"
import { append, beginAfter, block, truncate, vote } from "./StorageScripts.ts"

const mebibyte = 1024 * 1024

/** A case that writes a snapshot in chunks of this size, and reads it back before and after a restart. */
const keeps = (what: string, snapshot: Snapshot, chunkBytes = 10_000): ContractCase => ({
  name: `keeps ${what}`,
  run: Effect.andThen(
    session(home, (store) =>
      Effect.andThen(takeSnapshot(store, snapshot, chunkBytes), expectNewest(store, snapshot))
    ),
    expectReopenedWith(snapshot)
  )
})

const withJointMembership = ({ bytes, meta }: Snapshot): Snapshot => {
  const { voters } = meta.membership
  const learners = voters.slice(1).map((member) => ({ ...member, address: "[::1]:7003" }))
  return { bytes, meta: { ...meta, membership: { _tag: "Joint", voters, learners, outgoing: voters } } }
}

/** Several sizes are at or just above 64 KiB, which is the default size of a chunk in the file storage. */
const contentsCases: ReadonlyArray<ContractCase> = [
  { name: "has no snapshot when new", run: expectReopenedWith(undefined) },
  keeps("an empty snapshot", snapshotOf(3, { sizeBytes: 0 })),
  keeps("a snapshot of one byte", snapshotOf(3, { sizeBytes: 1 })),
  keeps("a snapshot in chunks of one byte", snapshotOf(3, { sizeBytes: 300 }), 1),
  keeps("a snapshot in chunks of 7 bytes", snapshotOf(3, { sizeBytes: 70_000 }), 7),
  keeps("a snapshot in chunks of 4 KiB", snapshotOf(3, { sizeBytes: 8 * 4096 }), 4096),
  keeps("a snapshot in chunks of 64 KiB", snapshotOf(3, { sizeBytes: 4 * 65_536 }), 65_536),
  keeps("a snapshot in chunks of 64 KiB and a byte", snapshotOf(3, { sizeBytes: 300_000 }), 65_537),
  keeps(
    "a snapshot of several mebibytes in one chunk",
    snapshotOf(3, { sizeBytes: 5 * mebibyte }),
    5 * mebibyte
  ),
  // An id has at most 100 letters, digits, dots, dashes and underscores.
  keeps("a snapshot with the longest id", snapshotOf(3, { id: "a.B-9_".repeat(17).slice(0, 100) })),
  keeps(
    "a snapshot at the largest index and term",
    snapshotOf(Number.MAX_SAFE_INTEGER, {
      term: Number.MAX_SAFE_INTEGER,
      id: "last"
    })
  ),
  keeps(
    "the membership of a snapshot, including learners and joint sets",
    withJointMembership(snapshotOf(12))
  )
]

const replacementCases: ReadonlyArray<ContractCase> = [
  {
    name: "keeps the later of two snapshots",
    run: Effect.gen(function* () {
      const previous = snapshotOf(5)
      const later = snapshotOf(9, { sizeBytes: 3000 })
      yield* session(home, (store) =>
        Effect.gen(function* () {
          yield* takeSnapshot(store, previous)
          yield* takeSnapshot(store, later)
          yield* expectNewest(store, later)
        })
      )
      yield* expectReopenedWith(later)
    })
  },
  {
    name: "keeps the later of two snapshots, reopened in between",
    run: Effect.gen(function* () {
      for (const snapshot of [snapshotOf(5), snapshotOf(9), snapshotOf(10), snapshotOf(100)]) {
        yield* session(home, (store) => takeSnapshot(store, snapshot))
        yield* expectReopenedWith(snapshot)
      }
    })
  },
  {
    name: "drops a snapshot that ends before the newest",
    run: Effect.gen(function* () {
      const newest = snapshotOf(9)
      yield* session(home, (store) =>
        Effect.gen(function* () {
          yield* takeSnapshot(store, newest)
          yield* takeSnapshot(store, snapshotOf(5))
          yield* expectNewest(store, newest)
        })
      )
      yield* expectReopenedWith(newest)
    })
  },
  {
    name: "keeps the second of two snapshots at the same index",
    run: Effect.gen(function* () {
      // The second id sorts before the first, so a store that breaks the tie by the highest id fails.
      const first = snapshotOf(9, { id: "z" })
      const second = snapshotOf(9, { id: "a", sizeBytes: 500 })
      yield* session(home, (store) =>
        Effect.gen(function* () {
          yield* takeSnapshot(store, first)
          yield* takeSnapshot(store, second)
          yield* expectNewest(store, second)
        })
      )
      yield* expectReopenedWith(second)
    })
  },
  {
    name: "does not change the recovered state when a snapshot is committed",
    run: session(home, (store) =>
      Effect.andThen(
        takeSnapshot(store, snapshotOf(5)),
        Effect.suspend(() =>
          store.recovered.snapshot === undefined ? Effect.void : violated("the recovered state has changed")
        )
      )
    )
  },
  {
    name: "stores its own and a received snapshot at the same time, in either order",
    run: Effect.gen(function* () {
      // The node's own snapshot has the higher index, so it must be the newest whichever is committed last.
      const taken = snapshotOf(20)
      const received = snapshotOf(10, { sizeBytes: 3000 })
      for (const isReceivedFirst of [true, false]) {
        yield* session(home, (store) =>
          Effect.gen(function* () {
            const taking = yield* store.snapshots.writer({ meta: taken.meta, purpose: "Take" })
            const receiving = yield* store.snapshots.writer({ meta: received.meta, purpose: "Receive" })
            yield* writeChunks(receiving, received.bytes, { until: 1000 })
            yield* writeChunks(taking, taken.bytes)
            yield* writeChunks(receiving, received.bytes)
            const commitOrder = isReceivedFirst ? [receiving, taking] : [taking, receiving]
            for (const writer of commitOrder) yield* writer.commit
            yield* expectNewest(store, taken)
          })
        )
        yield* expectReopenedWith(taken)
      }
    })
  }
]

const readingCases: ReadonlyArray<ContractCase> = [
  {
    name: "reads any part of a snapshot",
    run: session(home, (store) =>
      Effect.gen(function* () {
        const snapshot = snapshotOf(5, { sizeBytes: 200_000 })
        yield* takeSnapshot(store, snapshot)
        const reader = yield* store.snapshots.reader
        if (reader === undefined) return yield* violated("there is no snapshot")
        // Multiples of large primes scatter the offsets and lengths. Some ranges reach beyond the end.
        for (let round = 0; round < 60; round++) {
          const offset = (round * 7919 * 17) % 200_500
          const length = (round * 104_729) % 150_000
          const found = yield* reader.read(offset, length)
          yield* expectBytes(found, snapshot.bytes.subarray(offset, offset + length), offset)
        }
        // Read all of it in pieces: of 64 KiB, of one byte more, of just under its size, and of far more.
        for (const readBytes of [65_536, 65_537, 199_999, 1_000_000]) {
          yield* expectContents(reader, snapshot.bytes, readBytes)
        }
        return undefined
      })
    )
  },
  {
    name: "can still read a snapshot that a newer one has replaced",
    run: session(home, (store) =>
      Effect.gen(function* () {
        const previous = snapshotOf(5, { sizeBytes: 200_000 })
        const newer = snapshotOf(8)
        yield* takeSnapshot(store, previous)
        const reader = yield* store.snapshots.reader
        if (reader === undefined) return yield* violated("there is no snapshot")
        yield* expectBytes(yield* reader.read(0, 1000), previous.bytes.subarray(0, 1000), 0)
        yield* takeSnapshot(store, newer)
        yield* expectContents(reader, previous.bytes)
        return yield* expectNewest(store, newer)
      })
    )
  },
  {
    name: "allows two readers of one snapshot",
    run: session(home, (store) =>
      Effect.gen(function* () {
        const snapshot = snapshotOf(5, { sizeBytes: 100_000 })
        yield* takeSnapshot(store, snapshot)
        const one = yield* store.snapshots.reader
        const two = yield* store.snapshots.reader
        for (const reader of [one, two, one]) {
          if (reader === undefined) return yield* violated("there is no snapshot")
          yield* expectContents(reader, snapshot.bytes)
        }
        return undefined
      })
    )
  }
]

/**
 * A case in which the write of an invalid batch must die, and leave the log unchanged. That log has the
 * entries 5 to 9, and a snapshot up to index 4, which `writeAll` takes before it compacts the log.
 */
const refuses = (what: string, batch: WriteBatch): ContractCase => ({
  name: `refuses ${what}`,
  run: Effect.gen(function* () {
    const written = [append(block(1, 1, 9)), beginAfter(4, 1)]
    yield* session(home, (store) =>
      Effect.andThen(writeAll(store, written), expectDefect(store.write(batch), what))
    )
    yield* expectReopened(sumOf(written))
  })
})

const logCases: ReadonlyArray<ContractCase> = [
  refuses("a log that begins after its newest snapshot", beginAfter(5, 1)),
  refuses("a truncation of entries that the snapshot covers", truncate(4)),
  refuses("a truncation of a whole log that has a snapshot", truncate(1, block(1, 2))),
  refuses("a gap after the beginning of the log", { ...beginAfter(4, 1), blocks: [block(11, 1)] }),
  {
    name: "refuses to advance the log's start without a snapshot",
    run: session(home, (store) =>
      Effect.andThen(
        store.write(append(block(1, 1, 3))),
        expectDefect(store.write(beginAfter(1, 1)), "advancing the log's start without a snapshot")
      )
    )
  },
  {
    name: "does not change the log when a snapshot is taken",
    run: Effect.gen(function* () {
      const batches = [vote(2, "n1", block(1, 1, 9))]
      yield* session(home, (store) =>
        Effect.andThen(writeAll(store, batches), takeSnapshot(store, snapshotOf(5)))
      )
      yield* expectReopened(sumOf(batches))
      yield* expectReopenedWith(snapshotOf(5))
    })
  }
]

/** The cases that every store must pass. */
export const cases: ReadonlyArray<ContractCase> = [
  ...contentsCases,
  ...replacementCases,
  ...readingCases,
  ...logCases
]

/** The cases for a `RaftStorage` that has a separate store for each node. */
export const manyHomesCases: ReadonlyArray<ContractCase> = [
  {
    name: "keeps the snapshots of two nodes apart",
    run: Effect.gen(function* () {
      const ofN1 = snapshotOf(5)
      const ofN2 = snapshotOf(5, { sizeBytes: 700 })
      yield* session(home, (store) => takeSnapshot(store, ofN1))
      yield* expectReopenedWith(undefined, ownerOf("n2"))
      yield* session(ownerOf("n2"), (store) => takeSnapshot(store, ofN2))
      yield* expectReopenedWith(ofN1)
      yield* expectReopenedWith(ofN2, ownerOf("n2"))
    })
  }
]
