/**
 * Tests of `StorageWitness`. The _witness_ wraps a storage, and records which writes it acknowledges. It dies
 * with `StorageBroken` if a reopened store has lost data or gained some, or if a store accepts a write after
 * a failed one.
 *
 * The storages here are correct ones in memory. A test simulates a bug by wrapping one, usually to falsify
 * the state that it recovers when it is reopened.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import {
  IoFailed,
  type LogStore,
  type RaftStorage,
  type RecoveredState,
  StorageError
} from "@effect-raft/core/RaftStorage"
import * as MemoryStorage from "@effect-raft/core/internal/raft/memory/MemoryStorage"
import * as StorageContractKit from "../../src/internal/contracts/StorageContractKit.ts"
import { append, block, truncate, vote } from "../../src/internal/contracts/StorageScripts.ts"
import * as MemoryDisk from "../../src/internal/disk/MemoryDisk.ts"
import * as StorageWitness from "../../src/internal/disk/StorageWitness.ts"

/** The owner of the only store in these tests: the node n1. */
const owner = StorageContractKit.home

const diskFailed = new StorageError({
  reason: new IoFailed({ operation: "write", location: "memory", detail: "as the test asked" })
})

type Storage = RaftStorage["Service"]

/** Turns the state that a store has recovered into the one that a store with a bug would report. */
type Falsify = (recovered: RecoveredState) => RecoveredState

/** Makes a storage that opens correctly the first time, and reports a falsified state after that. */
const falsifiedOnReopening = (falsify: Falsify): Storage => {
  const storage = MemoryStorage.make()
  let openCount = 0
  return {
    open: (owner) =>
      Effect.map(storage.open(owner), (store) => {
        openCount += 1
        return openCount === 1 ? store : { ...store, recovered: falsify(store.recovered) }
      })
  }
}

/** Makes a storage that fails its second write. Its bug is that it then goes on accepting writes. */
const failingOnlySecondWrite = (): Storage => {
  let writeCount = 0
  return {
    open: (owner) =>
      Effect.map(MemoryDisk.make().storage.open(owner), (store) => ({
        ...store,
        write: (batch) => {
          writeCount += 1
          return writeCount === 2 ? Effect.fail(diskFailed) : store.write(batch)
        }
      }))
  }
}

/** Opens the store, runs `use`, and closes the store again. */
const withStore = <A, E>(storage: Storage, use: (store: LogStore) => Effect.Effect<A, E>) =>
  Effect.scoped(Effect.flatMap(storage.open(owner), use))

/** Opens and closes the store. The witness checks a store's contents whenever it is opened. */
const reopen = (storage: Storage) => withStore(storage, () => Effect.void)

/** The term of all votes and entries in these tests. */
const term = 1

/** A block of the entries from index `first` to `last`. */
const entries = ({ first, last }: { readonly first: number; readonly last: number }) => {
  const count = last - first + 1
  return block(first, term, count)
}

const voteForN1 = vote(term, "n1")

const writeVoteAndFiveEntries = (store: LogStore) =>
  StorageContractKit.writeAll(store, [
    voteForN1,
    append(entries({ first: 1, last: 3 })),
    append(entries({ first: 4, last: 5 }))
  ])

/** The message of the witness's `StorageBroken`, or `undefined` after a success. */
const complaintOf = (exit: Exit.Exit<unknown, unknown>): string | undefined => {
  if (Exit.isSuccess(exit)) return undefined
  const error = Cause.squash(exit.cause)
  assert.instanceOf(error, StorageWitness.StorageBroken)
  return error.message
}

/** Runs `write` on a new store, reopens it with a falsified state, and returns the witness's complaint. */
const complaintOnReopening = (falsify: Falsify, write = writeVoteAndFiveEntries) =>
  Effect.gen(function* () {
    const witness = StorageWitness.make(falsifiedOnReopening(falsify))
    yield* withStore(witness.storage, write)
    return complaintOf(yield* Effect.exit(reopen(witness.storage)))
  })

describe("the storage witness", () => {
  it.effect("accepts a store that recovers exactly what was written", () =>
    Effect.gen(function* () {
      assert.isUndefined(yield* complaintOnReopening((recovered) => recovered))
    })
  )

  it.effect("detects that a store has lost its last entries", () =>
    Effect.gen(function* () {
      const message = yield* complaintOnReopening((recovered) => ({
        ...recovered,
        blocks: recovered.blocks.slice(0, 1)
      }))
      assert.match(message ?? "", /n1 does not contain what it acknowledged: the log has 3 entries, not 5/)
    })
  )

  it.effect("detects that a store has lost its vote", () =>
    Effect.gen(function* () {
      const message = yield* complaintOnReopening((recovered) => ({
        ...recovered,
        hardState: { ...recovered.hardState, votedFor: null }
      }))
      assert.match(message ?? "", /votedFor is null, not n1/)
    })
  )

  it.effect("detects that a store has lost its snapshot", () =>
    Effect.gen(function* () {
      const snapshot = StorageContractKit.snapshotOf(5)
      const message = yield* complaintOnReopening(
        (recovered) => ({ ...recovered, snapshot: undefined }),
        (store) =>
          Effect.andThen(writeVoteAndFiveEntries(store), StorageContractKit.takeSnapshot(store, snapshot))
      )
      assert.match(message ?? "", /the newest snapshot is none/)
    })
  )

  it.effect("detects an entry that was never written", () =>
    Effect.gen(function* () {
      const message = yield* complaintOnReopening((recovered) => ({
        ...recovered,
        blocks: [...recovered.blocks, entries({ first: 6, last: 6 })]
      }))
      assert.match(message ?? "", /the log has 6 entries, not 5/)
    })
  )

  it.effect("detects that entries which were truncated have returned", () =>
    Effect.gen(function* () {
      const message = yield* complaintOnReopening(
        (recovered) => ({ ...recovered, blocks: [...recovered.blocks, entries({ first: 4, last: 5 })] }),
        // `truncate(4)` removes the entries from index 4 on.
        (store) => Effect.andThen(writeVoteAndFiveEntries(store), store.write(truncate(4)))
      )
      assert.match(message ?? "", /the log has 5 entries, not 3/)
    })
  )

  it.effect("accepts a store after a failed write, whether that write's data was lost or kept", () =>
    Effect.gen(function* () {
      for (const fate of ["Lost", "Kept"] as const) {
        const disk = MemoryDisk.make()
        const witness = StorageWitness.make(disk.storage)
        yield* withStore(witness.storage, writeVoteAndFiveEntries)

        // The write of a third block reports an error, and `fate` decides whether the block is on the disk.
        yield* disk.failNextWrite(owner, fate)
        yield* withStore(witness.storage, (store) =>
          Effect.flip(store.write(append(entries({ first: 6, last: 6 }))))
        )

        // The witness accepts either, and from then on expects what it has found.
        yield* reopen(witness.storage)
        const { blocks } = witness.acknowledged(owner)
        assert.strictEqual(blocks.length, fate === "Kept" ? 3 : 2)
      }
    })
  )

  it.effect("detects that an open store accepts a write after a failed one", () =>
    Effect.gen(function* () {
      const witness = StorageWitness.make(failingOnlySecondWrite())
      const exit = yield* Effect.exit(
        withStore(witness.storage, (store) =>
          Effect.gen(function* () {
            yield* store.write(voteForN1)
            yield* Effect.flip(store.write(append(entries({ first: 1, last: 1 }))))
            yield* store.write(append(entries({ first: 1, last: 1 })))
          })
        )
      )
      assert.match(complaintOf(exit) ?? "", /accepted a batch after one that had failed/)
    })
  )
})
