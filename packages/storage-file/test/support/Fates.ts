/**
 * Simulated power failures, for the tests that cut the power of a `MemoryLogFileSystem` at every operation.
 *
 * A _fate_ says which of the changes that were not fsynced are on the disk afterwards. It decides separately
 * about the bytes of files, and about _names_, which are the creations, renames and removals in a directory.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import type { RestartOptions } from "../../src/internal/testing/MemoryLogFileSystem.ts"

/** Each fate has a label for titles and messages, and the argument for `MemoryLogFileSystem.restart`. */
export const fates: ReadonlyArray<readonly [name: string, RestartOptions]> = [
  ["all lost", { bytes: { firstBytes: 0 }, names: "Lost" }],
  ["all kept", { bytes: { firstBytes: Infinity }, names: "Kept" }],
  ["bytes kept, names lost", { bytes: { firstBytes: Infinity }, names: "Lost" }],
  ["names kept, bytes lost", { bytes: { firstBytes: 0 }, names: "Kept" }],
  // The write is torn near its start, around the end of a record's header (64 bytes), in the record's body,
  // around the length of a sector (512 bytes), or some sectors later.
  ...[1, 7, 63, 64, 65, 100, 511, 512, 513, 1400].map(
    (firstBytes) => [`torn after ${firstBytes} bytes`, { bytes: { firstBytes }, names: "Kept" }] as const
  ),
  // The disk has written the sectors out of order.
  ["every other sector", { bytes: { sectors: (sector) => sector % 2 === 0 }, names: "Kept" }],
  ["the other sectors", { bytes: { sectors: (sector) => sector % 2 === 1 }, names: "Lost" }],
  // Only some changes of names survive. Here, these are the changes to snapshots and to the segments 1, 11,
  // 21 and so on. The removal of any other segment is undone.
  [
    "names made kept, names removed not",
    { bytes: { firstBytes: 0 }, names: (name) => name.endsWith(".snapshot") || name.endsWith("1.wal") }
  ],
  ["names of segments lost", { bytes: { firstBytes: Infinity }, names: (name) => !name.endsWith(".wal") }],
  ["every other name lost", { bytes: { firstBytes: 100 }, names: (name) => /[13579]\.wal$/.test(name) }],
  ["two of three sectors", { bytes: { sectors: (sector) => sector % 3 !== 0 }, names: "Kept" }]
]

/** Whether an operation has failed because the simulated power is off (`powerOffAfter`). */
export const isPowerOff = (error: StorageError) =>
  error.reason._tag === "IoFailed" && error.reason.detail.includes("power")
