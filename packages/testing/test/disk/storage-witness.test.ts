/**
 * The storage witness accepts a correct store, and rejects one that loses data, adds data or continues after
 * a failure.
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
import { append, block, vote } from "../../src/internal/contracts/StorageScripts.ts"
import * as MemoryDisk from "../../src/internal/disk/MemoryDisk.ts"
import * as StorageWitness from "../../src/internal/disk/StorageWitness.ts"

const owner = StorageContractKit.home

const diskFailed = new StorageError({
  reason: new IoFailed({ operation: "write", location: "memory", detail: "as the test asked" })
})

type Storage = RaftStorage["Service"]

/** A storage that returns a changed state when it is opened. */
const showing = (storage: Storage, change: (recovered: RecoveredState) => RecoveredState): Storage => ({
  open: (owner) =>
    Effect.map(storage.open(owner), (store) => ({ ...store, recovered: change(store.recovered) }))
})

const using = <A, E>(storage: Storage, use: (store: LogStore) => Effect.Effect<A, E>) =>
  Effect.scoped(Effect.flatMap(storage.open(owner), use))

const writeSome = (store: LogStore) =>
  StorageContractKit.writeAll(store, [vote(1, "n1"), append(block(1, 1, 3)), append(block(4, 1, 2))])

/** Writes, closes and opens the storage again. Returns the error of the witness, if any. */
const reopened = (change: (recovered: RecoveredState) => RecoveredState) =>
  Effect.gen(function* () {
    let isFirst = true
    const storage = showing(MemoryStorage.make(), (recovered) => {
      if (!isFirst) return change(recovered)
      isFirst = false
      return recovered
    })
    const witness = StorageWitness.make(storage)
    yield* using(witness.storage, writeSome)
    return messageOf(yield* Effect.exit(using(witness.storage, () => Effect.void)))
  })

const messageOf = (exit: Exit.Exit<unknown, unknown>): string | undefined => {
  if (Exit.isSuccess(exit)) return undefined
  const error = Cause.squash(exit.cause)
  assert.instanceOf(error, StorageWitness.StorageBroken)
  return error.message
}

describe("a witness of a store", () => {
  it.effect("accepts a correct store", () =>
    Effect.gen(function* () {
      assert.isUndefined(yield* reopened((recovered) => recovered))
    })
  )

  it.effect("detects a lost entry", () =>
    Effect.gen(function* () {
      const message = yield* reopened((recovered) => ({ ...recovered, blocks: recovered.blocks.slice(0, 1) }))
      assert.match(message ?? "", /n1 does not contain what it acknowledged: the log has 3 entries, not 5/)
    })
  )

  it.effect("detects a lost vote", () =>
    Effect.gen(function* () {
      const message = yield* reopened((recovered) => ({
        ...recovered,
        hardState: { ...recovered.hardState, votedFor: null }
      }))
      assert.match(message ?? "", /votedFor is null, not n1/)
    })
  )

  it.effect("detects a removed entry that returns", () =>
    Effect.gen(function* () {
      const message = yield* reopened((recovered) => ({
        ...recovered,
        blocks: [...recovered.blocks, block(6, 1)]
      }))
      assert.match(message ?? "", /the log has 6 entries, not 5/)
    })
  )

  it.effect("accepts an unacknowledged write whether it was lost or kept", () =>
    Effect.gen(function* () {
      for (const fate of ["Lost", "Kept"] as const) {
        const disk = MemoryDisk.make()
        const witness = StorageWitness.make(disk.storage)
        yield* using(witness.storage, writeSome)
        const failing = (store: LogStore) => Effect.flip(store.write(append(block(6, 1))))
        yield* disk.failNextWrite(owner, fate)
        yield* using(witness.storage, failing)
        yield* using(witness.storage, () => Effect.void)
        const { blocks } = witness.acknowledged(owner)
        assert.strictEqual(blocks.length, fate === "Kept" ? 3 : 2)
      }
    })
  )

  it.effect("detects a write after one that had failed", () =>
    Effect.gen(function* () {
      let writes = 0
      const forgiving: Storage = {
        open: (owner) =>
          Effect.map(MemoryDisk.make().storage.open(owner), (store) => ({
            ...store,
            write: (batch) => (++writes === 2 ? Effect.fail(diskFailed) : store.write(batch))
          }))
      }
      const witness = StorageWitness.make(forgiving)
      const exit = yield* Effect.exit(
        using(witness.storage, (store) =>
          Effect.gen(function* () {
            yield* store.write(vote(1, "n1"))
            yield* Effect.flip(store.write(append(block(1, 1))))
            yield* store.write(append(block(1, 1)))
          })
        )
      )
      assert.match(messageOf(exit) ?? "", /accepted a batch after one that had failed/)
    })
  )

  it.effect("detects a lost snapshot", () =>
    Effect.gen(function* () {
      let isFirst = true
      const storage = showing(MemoryStorage.make(), (recovered) => {
        const shown = isFirst ? recovered : { ...recovered, snapshot: undefined }
        isFirst = false
        return shown
      })
      const witness = StorageWitness.make(storage)
      const snapshot = StorageContractKit.snapshotOf(5)
      yield* using(witness.storage, (store) =>
        Effect.andThen(writeSome(store), StorageContractKit.takeSnapshot(store, snapshot))
      )
      const exit = yield* Effect.exit(using(witness.storage, () => Effect.void))
      assert.match(messageOf(exit) ?? "", /the newest snapshot is none/)
    })
  )
})
