/**
 * Small logs whose last segment the tests tear and damage, and the result of opening a store with them. The
 * last segment is in a new file or in a reused one.
 */
import type { StorageError, WriteBatch } from "@effect-raft/core/RaftStorage"
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import {
  append,
  beginAfter,
  block,
  truncate,
  vote
} from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as Record from "../../src/internal/log/Record.ts"
import { offsetOf, sectorBytes } from "../../src/internal/log/SectorFormat.ts"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { directory, endOf, isInReusedFile, lastSegment, prefixOf, withStore } from "./Stores.ts"

export interface WrittenLog {
  readonly files: MemoryLogFileSystem.MemoryLogFileSystem
  readonly segment: string
  /** The last segment as it is now, and as it was before these batches. */
  readonly bytes: Uint8Array
  readonly previous: Uint8Array
  /** Where in the file each batch begins, and where the last ends. */
  readonly boundaries: ReadonlyArray<number>
  /** Where the last write ended, which is with a sector. */
  readonly writtenEnd: number
  /** All that was written, and how much of it before these batches. */
  readonly written: ReadonlyArray<WriteBatch>
  readonly prepared: number
}

export type End = "Killed" | "Closed"

/** A kind of segment: in a new file, or in the file of an old segment. */
export interface SegmentKind {
  readonly name: string
  /** Writes the batches to be damaged; then the process is killed, or closes the store. */
  readonly write: (end: End) => Effect.Effect<WrittenLog, StorageError>
}

/** The batches that the tests damage, after the entries up to `last`. */
const batchesAfter = (last: number): ReadonlyArray<WriteBatch> => [
  vote(1, "n1"),
  append(block(last + 1, 1, 3, 200)),
  truncate(last + 3, block(last + 3, 2, 2)),
  append(block(last + 5, 2, 1, 1700))
]

const small = (index: number): WriteBatch => {
  const base = index % 20 === 0 ? beginAfter(index - 2, 1) : undefined
  return { ...base, ...append(block(index, 1, 1, 300)) }
}

const boundariesOf = (name: string, previous: Uint8Array, batches: ReadonlyArray<WriteBatch>) => {
  const positions = [endOf(name, previous)]
  for (const batch of batches) positions.push(positions.at(-1)! + Record.sizeOf(batch))
  return positions.map(offsetOf)
}

/** First writes until the last segment is of the wanted kind. */
const writer =
  (isReady: (files: MemoryLogFileSystem.MemoryLogFileSystem) => boolean): SegmentKind["write"] =>
  (end) =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const log = yield* withStore(files.layer, (store) =>
        Effect.gen(function* () {
          const written: Array<WriteBatch> = []
          while (!isReady(files)) {
            assert.isBelow(written.length, 1000)
            written.push(small(written.length + 1))
            yield* writeAll(store, written.slice(-1))
          }
          const batches = batchesAfter(written.length)
          const segment = lastSegment(files).name
          const previous = lastSegment(files).bytes.slice()
          yield* writeAll(store, batches)
          if (end === "Killed") files.kill()
          const boundaries = boundariesOf(segment, previous, batches)
          const writtenEnd = Math.ceil(boundaries.at(-1)! / sectorBytes) * sectorBytes
          return {
            segment,
            previous,
            boundaries,
            writtenEnd,
            written: [...written, ...batches],
            prepared: written.length
          }
        })
      )
      return { ...log, files, bytes: files.bytesOf(directory, log.segment).slice() }
    })

export const segmentKinds: ReadonlyArray<SegmentKind> = [
  { name: "in a new segment file", write: writer(() => true) },
  { name: "in a reused segment file", write: writer(isInReusedFile) }
]

export interface Recovered {
  /** How many of the batches are there. */
  readonly prefix: number
  readonly notes: ReadonlyArray<string>
}

/** Opens the store with these bytes as its last segment. */
export const openOn = ({ files, prepared, segment, written }: WrittenLog, bytes: Uint8Array) => {
  const later = files.namesOf(directory).filter((name) => name.endsWith(".wal") && name > segment)
  for (const name of later) files.remove(directory, name)
  files.replace(directory, segment, bytes)
  return Effect.result(
    withStore(files.layer, (store): Effect.Effect<Recovered> => {
      const found = { prefix: prefixOf(written, store) - prepared, notes: store.recovered.notes }
      return Effect.sync(() => {
        files.kill()
        return found
      })
    })
  )
}

export const withZeros = (bytes: Uint8Array, from: number, to: number): Uint8Array =>
  bytes.slice().fill(0, from, to)

/** The last segment, if the bytes between `from` and `to` did not reach the disk. */
export const without = ({ bytes, previous }: WrittenLog, from: number, to: number): Uint8Array => {
  const torn = bytes.slice()
  torn.set(previous.subarray(from, to), from)
  return torn
}

export const flipped = (bytes: Uint8Array, at: number, bit: number): Uint8Array => {
  const copy = bytes.slice()
  copy[at] = copy[at]! ^ (1 << bit)
  return copy
}
