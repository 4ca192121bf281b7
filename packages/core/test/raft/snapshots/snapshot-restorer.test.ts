/**
 * A machine restores a snapshot from the leader's chunks if all of them have arrived, and otherwise from the
 * disk; never before the snapshot is on the disk.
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

/** The state of a machine that has applied these commands. */
const journal = (...commands: ReadonlyArray<string>): Uint8Array => {
  const machine = standalone(Journal.internals.machine)
  for (const [position, command] of commands.entries()) machine.apply(append(command), metaAt(position))
  return Uint8Array.from(Array.from(machine.snapshot()).flatMap((chunk) => Array.from(chunk)))
}

const snapshotAt = (lastIndex: number, id: string): SnapshotMeta => ({
  ...Build.snapshot({ index: lastIndex, term: 1 }),
  id,
  machines: [journalSection]
})

/** A restorer and a disk to which the test adds snapshots. It counts the bytes that are read. */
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
          const data = bytes.subarray(offset, offset + Math.min(maxBytes, 10))
          disk.readBytes += data.byteLength
          return Effect.succeed(data)
        }
      }
    })
  }
  const restorer = SnapshotRestorer.make(replicas.restore, snapshots)
  const arrive = (snapshot: SnapshotMeta, bytes: Uint8Array, from: number, to: number) => {
    for (let offset = from; offset < to; offset += 7)
      restorer.addChunk({ snapshot, offset, data: bytes.subarray(offset, Math.min(offset + 7, to)) })
  }
  return { replica, disk, restorer, arrive }
}

const bytes = journal("one", "two", "three", "four")
const { byteLength } = bytes
const commands = ["one", "two", "three", "four"]

it.effect("a snapshot whose chunks have all arrived is not read from the disk", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    const meta = snapshotAt(4, "a")
    arrive(meta, bytes, 0, byteLength)
    assert.deepStrictEqual(replica.view().state, [])
    disk.snapshot = { meta, bytes }
    const seen: Array<unknown> = []
    yield* restorer.restore(index(4), (restored) => void seen.push(restored, replica.view().state))
    assert.deepStrictEqual(seen, [{ index: 4, sizeBytes: byteLength }, commands])
    assert.strictEqual(disk.readBytes, 0)
  })
)

it.effect("a snapshot that is not on the disk is not restored from its chunks", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    arrive(snapshotAt(4, "a"), bytes, 0, byteLength)
    disk.snapshot = { meta: snapshotAt(3, "b"), bytes: journal("other") }
    const failure = yield* Effect.flip(restorer.restore(index(4), constVoid))
    assert.strictEqual(failure._tag, "MachineFailure")
    assert.deepStrictEqual(replica.view().state, [])
  })
)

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

it.effect("a newer snapshot replaces an incomplete one", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    const newer = journal("one", "two", "three", "four", "five")
    const meta = snapshotAt(5, "b")
    arrive(snapshotAt(4, "a"), bytes, 0, 21)
    arrive(meta, newer, 0, newer.byteLength)
    disk.snapshot = { meta, bytes: newer }
    yield* restorer.restore(index(5), constVoid)
    assert.deepStrictEqual(replica.view().state, [...commands, "five"])
    assert.strictEqual(disk.readBytes, 0)
  })
)

it.effect("the chunks of another snapshot do not complete a snapshot", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    const meta = snapshotAt(4, "a")
    arrive(meta, bytes, 0, 21)
    arrive(snapshotAt(4, "b"), journal("one", "two", "three", "FOUR"), 21, byteLength)
    disk.snapshot = { meta, bytes }
    yield* restorer.restore(index(4), constVoid)
    assert.deepStrictEqual(replica.view().state, commands)
  })
)

it.effect("the snapshot on the disk is read if the chunks are those of another one", () =>
  Effect.gen(function* () {
    const { arrive, disk, replica, restorer } = setUp()
    arrive(snapshotAt(4, "a"), bytes, 0, byteLength)
    const other = journal("one", "two", "three", "FOUR")
    disk.snapshot = { meta: snapshotAt(4, "b"), bytes: other }
    yield* restorer.restore(index(4), constVoid)
    assert.deepStrictEqual(replica.view().state, ["one", "two", "three", "FOUR"])
  })
)

it.effect("arrived chunks are dropped when the log has passed the end of their snapshot", () =>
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

it.effect("invalid chunks are reported at the installation and change nothing", () =>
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
