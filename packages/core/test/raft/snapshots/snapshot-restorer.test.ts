/**
 * Tests `SnapshotRestorer`, which replaces a state machine's state with a snapshot. It decodes a leader's
 * chunks as they arrive, and uses the result if they add up to the very snapshot that is on disk. Otherwise
 * it reads the snapshot from disk. It never restores one that is not on disk yet.
 *
 * The state machine is a real `Journal`, whose state is the list of its commands. The disk is a fake that
 * counts the bytes read from it, which shows where a restored state came from.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import type { SnapshotStore } from "../../../src/RaftStorage.ts"
import type { SnapshotMeta } from "../../../src/internal/raft/model/Snapshot.ts"
import { Replicas } from "../../../src/internal/machines/replica/Replicas.ts"
import * as SnapshotRestorer from "../../../src/internal/raft/snapshots/SnapshotRestorer.ts"
import { append, Journal, journalSection } from "../../../../../tests/support/fixtures/Journal.ts"
import { metaAt } from "../../../../../tests/support/fixtures/Meta.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index } from "../../support/consensus/Harness.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"

/** The bytes of the snapshot of a `Journal` that has applied these commands. */
const snapshotBytesOf = (commands: ReadonlyArray<string>): Uint8Array => {
  const machine = standalone(Journal.internals.machine)
  for (const [at, command] of commands.entries()) machine.apply(append(command), metaAt(at))
  return Uint8Array.from(Array.from(machine.snapshot()).flatMap((chunk) => Array.from(chunk)))
}

interface Snapshot {
  readonly meta: SnapshotMeta
  readonly bytes: Uint8Array
}

/**
 * A snapshot with one entry for each command. Chunks belong to the same snapshot if they have the same `id`.
 */
const snapshotOf = (id: string, commands: ReadonlyArray<string>): Snapshot => ({
  meta: { ...Build.snapshot({ index: commands.length, term: 1 }), id, machines: [journalSection] },
  bytes: snapshotBytesOf(commands)
})

/** Chunks and reads are tiny, so that even a snapshot of four words takes several of each. */
const chunkBytes = 7
const maxReadBytes = 10

/** Consecutive chunks of a snapshot, counted from 0. It includes `first` and `last`. */
interface ChunkRange {
  readonly first?: number
  readonly last?: number
}

/**
 * Returns a restorer, the `replica` whose state it replaces, and a `disk` on which the test puts a snapshot.
 * `arrive` gives the restorer the chunks of a snapshot, by default all of them.
 */
const setUp = () => {
  const replicas = new Replicas([Journal.internals.machine])
  const replica = replicas.all[0]!
  const disk = { snapshot: undefined as Snapshot | undefined, readBytes: 0 }
  const snapshots: Pick<SnapshotStore, "reader"> = {
    reader: Effect.sync(() => {
      if (disk.snapshot === undefined) return undefined
      const { bytes, meta } = disk.snapshot
      return {
        meta,
        sizeBytes: bytes.byteLength,
        read: (offset, maxBytes) => {
          const data = bytes.subarray(offset, offset + Math.min(maxBytes, maxReadBytes))
          disk.readBytes += data.byteLength
          return Effect.succeed(data)
        }
      }
    })
  }
  const restorer = SnapshotRestorer.make(replicas.restore, snapshots)
  const arrive = ({ bytes, meta }: Snapshot, { first = 0, last = Infinity }: ChunkRange = {}) => {
    const endOffset = Math.min((last + 1) * chunkBytes, bytes.byteLength)
    for (let offset = first * chunkBytes; offset < endOffset; offset += chunkBytes)
      restorer.addChunk({ snapshot: meta, offset, data: bytes.subarray(offset, offset + chunkBytes) })
  }
  return { replica, disk, restorer, arrive }
}

/** The snapshot that most tests restore. It ends at index 4. */
const commands = ["one", "two", "three", "four"]
const snapshot = snapshotOf("a", commands)
const { byteLength } = snapshot.bytes

/** Another snapshot with the same index and size, so that only its id tells their chunks apart. */
const lookalikeCommands = ["one", "two", "three", "FOUR"]
const lookalike = snapshotOf("b", lookalikeCommands)

describe("restoring from the chunks that have arrived", () => {
  it.effect("a snapshot whose chunks have all arrived is restored without reading the disk", () =>
    Effect.gen(function* () {
      const { arrive, disk, replica, restorer } = setUp()
      arrive(snapshot)
      // The chunks alone don't replace the state.
      assert.deepStrictEqual(replica.view().state, [])

      disk.snapshot = snapshot
      // The callback must already see the new state.
      const seenByCallback: Array<unknown> = []
      yield* restorer.restore(index(4), (restored) => {
        seenByCallback.push(restored, replica.view().state)
      })
      assert.deepStrictEqual(seenByCallback, [{ index: 4, sizeBytes: byteLength }, commands])
      assert.strictEqual(disk.readBytes, 0)
    })
  )

  it.effect("a newer snapshot that interrupts an incomplete one is restored without reading the disk", () =>
    Effect.gen(function* () {
      const { arrive, disk, replica, restorer } = setUp()
      const newer = snapshotOf("b", [...commands, "five"])
      arrive(snapshot, { first: 0, last: 2 })
      arrive(newer)
      disk.snapshot = newer
      yield* restorer.restore(index(5), constVoid)
      assert.deepStrictEqual(replica.view().state, [...commands, "five"])
      assert.strictEqual(disk.readBytes, 0)
    })
  )

  it.effect("arrived chunks are kept while the node has not applied the last entry of their snapshot", () =>
    Effect.gen(function* () {
      const { arrive, disk, restorer } = setUp()
      arrive(snapshot)
      // `forget` tells the restorer up to which index the node has applied its log.
      restorer.forget(index(3))
      disk.snapshot = snapshot
      yield* restorer.restore(index(4), constVoid)
      assert.strictEqual(disk.readBytes, 0)
    })
  )
})

describe("restoring from the disk", () => {
  for (const { arrivals, what } of [
    { what: "whose beginning arrived in an earlier transfer", arrivals: [{ first: 2 }] },
    { what: "whose end has not arrived", arrivals: [{ first: 0, last: 2 }] },
    { what: "with a missing part", arrivals: [{ first: 0, last: 1 }, { first: 3 }] },
    { what: "with a part that arrived twice", arrivals: [{ first: 0, last: 2 }, { first: 2 }] },
    {
      what: "with a part that arrived twice and a missing part",
      arrivals: [{ first: 0, last: 1 }, { first: 1, last: 1 }, { first: 3 }]
    }
  ]) {
    it.effect(`a snapshot ${what} is read from the disk`, () =>
      Effect.gen(function* () {
        const { arrive, disk, replica, restorer } = setUp()
        for (const range of arrivals) arrive(snapshot, range)
        disk.snapshot = snapshot
        yield* restorer.restore(index(4), constVoid)
        assert.deepStrictEqual(replica.view().state, commands)
        assert.strictEqual(disk.readBytes, byteLength)
      })
    )
  }

  it.effect("the beginning of one snapshot is not combined with the end of another", () =>
    Effect.gen(function* () {
      const { arrive, disk, replica, restorer } = setUp()
      arrive(snapshot, { first: 0, last: 2 })
      arrive(lookalike, { first: 3 })
      disk.snapshot = snapshot
      yield* restorer.restore(index(4), constVoid)
      assert.deepStrictEqual(replica.view().state, commands)
    })
  )

  it.effect("the snapshot on the disk is read if the chunks are those of another one", () =>
    Effect.gen(function* () {
      const { arrive, disk, replica, restorer } = setUp()
      arrive(snapshot)
      disk.snapshot = lookalike
      yield* restorer.restore(index(4), constVoid)
      assert.deepStrictEqual(replica.view().state, lookalikeCommands)
    })
  )

  it.effect("arrived chunks are dropped once the node has applied the last entry of their snapshot", () =>
    Effect.gen(function* () {
      const { arrive, disk, restorer } = setUp()
      arrive(snapshot)
      restorer.forget(index(3))
      restorer.forget(index(4))
      disk.snapshot = snapshot
      yield* restorer.restore(index(4), constVoid)
      assert.strictEqual(disk.readBytes, byteLength)
    })
  )
})

describe("a restore that fails", () => {
  it.effect("a snapshot that is not on the disk is not restored from its chunks", () =>
    Effect.gen(function* () {
      const { arrive, disk, replica, restorer } = setUp()
      arrive(snapshot)
      // The disk has an older snapshot, which ends at index 3.
      disk.snapshot = { meta: snapshotOf("b", commands.slice(0, 3)).meta, bytes: snapshotBytesOf(["other"]) }
      const failure = yield* Effect.flip(restorer.restore(index(4), constVoid))
      assert.strictEqual(failure._tag, "MachineFailure")
      assert.deepStrictEqual(replica.view().state, [])
    })
  )

  it.effect(
    "corrupt chunks cause no error when they arrive, but restoring them fails and leaves the state unchanged",
    () =>
      Effect.gen(function* () {
        const { arrive, disk, replica, restorer } = setUp()
        const corrupt = { meta: snapshot.meta, bytes: snapshot.bytes.slice() }
        corrupt.bytes[3] = 0xff
        arrive(corrupt)
        disk.snapshot = corrupt
        const failure = yield* Effect.flip(restorer.restore(index(4), constVoid))
        assert.strictEqual(failure._tag, "MachineFailure")
        assert.deepStrictEqual(replica.view().state, [])
      })
  )
})
