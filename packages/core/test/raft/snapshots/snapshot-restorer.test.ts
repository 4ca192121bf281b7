/**
 * Tests `SnapshotRestorer`, which replaces a state machine's state with a snapshot. It decodes a leader's
 * chunks as they arrive, and uses the result if they add up to the very snapshot that is on disk. Otherwise
 * it reads the snapshot from disk. It never restores one that is not on disk yet.
 *
 * The state machine is a real `Journal`, whose state is the list of its commands. The disk is a fake that
 * counts the bytes read from it, which shows where a restored state came from.
 */
import { assert, it } from "@effect/vitest"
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
const snapshotBytesOf = (...commands: ReadonlyArray<string>): Uint8Array => {
  const machine = standalone(Journal.internals.machine)
  for (const [position, command] of commands.entries()) machine.apply(append(command), metaAt(position))
  return Uint8Array.from(Array.from(machine.snapshot()).flatMap((chunk) => Array.from(chunk)))
}

/** The metadata of a snapshot. Chunks belong to the same snapshot if they have the same `id`. */
const snapshotAt = (lastIndex: number, id: string): SnapshotMeta => ({
  ...Build.snapshot({ index: lastIndex, term: 1 }),
  id,
  machines: [journalSection]
})

/** Chunks and reads are tiny, so that even a snapshot of four words takes several of each. */
const chunkBytes = 7
const maxReadBytes = 10

/**
 * Returns a restorer, the `replica` whose state it replaces, and a `disk` on which the test puts a snapshot.
 * `arrive` gives the restorer the bytes of a snapshot from the offset `from` up to `to`, in chunks.
 */
const setUp = () => {
  const replicas = new Replicas([Journal.internals.machine])
  const replica = replicas.all[0]!
  const disk = { snapshot: undefined as { meta: SnapshotMeta; bytes: Uint8Array } | undefined, readBytes: 0 }
  const snapshots: Pick<SnapshotStore, "reader"> = {
    reader: Effect.sync(() => {
      const { snapshot } = disk
      if (snapshot === undefined) return undefined
      const { bytes, meta } = snapshot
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
  const arrive = (snapshot: SnapshotMeta, bytes: Uint8Array, from: number, to: number) => {
    for (let offset = from; offset < to; offset += chunkBytes)
      restorer.addChunk({ snapshot, offset, data: bytes.subarray(offset, Math.min(offset + chunkBytes, to)) })
  }
  return { replica, disk, restorer, arrive }
}

/** The snapshot that most tests restore. It ends at index 4. */
const commands = ["one", "two", "three", "four"]
const bytes = snapshotBytesOf(...commands)
const { byteLength } = bytes

it.effect("a snapshot whose chunks have all arrived is restored without reading the disk", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    const meta = snapshotAt(4, "a")
    arrive(meta, bytes, 0, byteLength)
    // The chunks alone don't replace the state.
    assert.deepStrictEqual(replica.view().state, [])

    disk.snapshot = { meta, bytes }
    // The callback must already see the new state.
    const seenByCallback: Array<unknown> = []
    yield* restorer.restore(index(4), (restored) => {
      seenByCallback.push(restored, replica.view().state)
    })
    assert.deepStrictEqual(seenByCallback, [{ index: 4, sizeBytes: byteLength }, commands])
    assert.strictEqual(disk.readBytes, 0)
  })
)

it.effect("a snapshot that is not on the disk is not restored from its chunks", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    arrive(snapshotAt(4, "a"), bytes, 0, byteLength)
    disk.snapshot = { meta: snapshotAt(3, "b"), bytes: snapshotBytesOf("other") }
    const failure = yield* Effect.flip(restorer.restore(index(4), constVoid))
    assert.strictEqual(failure._tag, "MachineFailure")
    assert.deepStrictEqual(replica.view().state, [])
  })
)

// Each of `arrivals` is a range of offsets, `[from, to]`, that begins at a multiple of `chunkBytes`.
for (const { arrivals, what } of [
  { what: "whose beginning arrived in an earlier transfer", arrivals: [[14, byteLength]] },
  { what: "whose end has not arrived", arrivals: [[0, 21]] },
  {
    what: "with a missing part",
    arrivals: [
      [0, 14],
      [21, byteLength]
    ]
  },
  {
    what: "with a part that arrived twice",
    arrivals: [
      [0, 21],
      [14, byteLength]
    ]
  },
  {
    what: "with a part that arrived twice and a missing part",
    arrivals: [
      [0, 14],
      [7, 14],
      [21, byteLength]
    ]
  }
] as const) {
  it.effect(`a snapshot ${what} is read from the disk`, () =>
    Effect.gen(function* () {
      const { arrive, disk, replica, restorer } = setUp()
      const meta = snapshotAt(4, "a")
      for (const [from, to] of arrivals) arrive(meta, bytes, from, to)
      disk.snapshot = { meta, bytes }
      yield* restorer.restore(index(4), constVoid)
      assert.deepStrictEqual(replica.view().state, commands)
      assert.strictEqual(disk.readBytes, byteLength)
    })
  )
}

it.effect("a newer snapshot that interrupts an incomplete one is restored without reading the disk", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    const newer = snapshotBytesOf("one", "two", "three", "four", "five")
    const meta = snapshotAt(5, "b")
    arrive(snapshotAt(4, "a"), bytes, 0, 21)
    arrive(meta, newer, 0, newer.byteLength)
    disk.snapshot = { meta, bytes: newer }
    yield* restorer.restore(index(5), constVoid)
    assert.deepStrictEqual(replica.view().state, [...commands, "five"])
    assert.strictEqual(disk.readBytes, 0)
  })
)

it.effect("the beginning of one snapshot is not combined with the end of another", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    const meta = snapshotAt(4, "a")
    arrive(meta, bytes, 0, 21)
    // This one has the same index and size, so only its id tells it from the first.
    arrive(snapshotAt(4, "b"), snapshotBytesOf("one", "two", "three", "FOUR"), 21, byteLength)
    disk.snapshot = { meta, bytes }
    yield* restorer.restore(index(4), constVoid)
    assert.deepStrictEqual(replica.view().state, commands)
  })
)

it.effect("the snapshot on the disk is read if the chunks are those of another one", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    arrive(snapshotAt(4, "a"), bytes, 0, byteLength)
    const other = snapshotBytesOf("one", "two", "three", "FOUR")
    disk.snapshot = { meta: snapshotAt(4, "b"), bytes: other }
    yield* restorer.restore(index(4), constVoid)
    assert.deepStrictEqual(replica.view().state, ["one", "two", "three", "FOUR"])
  })
)

it.effect("arrived chunks are kept while the node has not applied the last entry of their snapshot", () =>
  Effect.gen(function* () {
    const { arrive, disk, restorer } = setUp()
    const meta = snapshotAt(4, "a")
    arrive(meta, bytes, 0, byteLength)
    // `forget` tells the restorer up to which index the node has applied its log.
    restorer.forget(index(3))
    disk.snapshot = { meta, bytes }
    yield* restorer.restore(index(4), constVoid)
    assert.strictEqual(disk.readBytes, 0)
  })
)

it.effect("arrived chunks are dropped once the node has applied the last entry of their snapshot", () =>
  Effect.gen(function* () {
    const { arrive, disk, restorer } = setUp()
    const meta = snapshotAt(4, "a")
    arrive(meta, bytes, 0, byteLength)
    restorer.forget(index(3))
    restorer.forget(index(4))
    disk.snapshot = { meta, bytes }
    yield* restorer.restore(index(4), constVoid)
    assert.strictEqual(disk.readBytes, byteLength)
  })
)

it.effect(
  "corrupt chunks cause no error when they arrive, but restoring them fails and leaves the state unchanged",
  () =>
    Effect.gen(function* () {
      const { arrive, disk, replica, restorer } = setUp()
      const meta = snapshotAt(4, "a")
      const broken = bytes.slice()
      broken[3] = 0xff
      arrive(meta, broken, 0, broken.byteLength)
      disk.snapshot = { meta, bytes: broken }
      const failure = yield* Effect.flip(restorer.restore(index(4), constVoid))
      assert.strictEqual(failure._tag, "MachineFailure")
      assert.deepStrictEqual(replica.view().state, [])
    })
)
