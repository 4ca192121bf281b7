/**
 * The encoding of a _record_, which holds one batch of the write-ahead log. No files are involved.
 *
 * Each segment (one file of the log) has a random number, its _salt_. From it come the _marks_, known values
 * of four bytes within each record, and the _stamp_, which ends each written sector. They let recovery tell
 * what this segment has written from unwritten space, and from the records of an earlier segment in a reused
 * file.
 */
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import {
  beginAfter,
  block,
  knowing,
  truncate,
  vote
} from "@effect-raft/testing/internal/contracts/StorageScripts"
import { expect, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Record from "../../src/internal/log/Record.ts"

/** Inputs for `Record.saltOf`, spread evenly over the range of a random number: 0, 0.01, …, 0.99. */
const randomNumbers = Array.from({ length: 100 }, (_, count) => count / 100)

/** The salt of a segment in a new file, which has no previous salt. */
const saltInNewFile = (random: number) => Record.saltOf(random, undefined)

const encode = (batch: WriteBatch, segmentMarks: Record.SegmentMarks) =>
  Bytes.concat(Record.makeEncoder().batch(batch, { segmentMarks, sequence: 1 }).parts)

it.each([
  { fields: "no field", batch: { blocks: [] } },
  { fields: "a term without a vote", batch: vote(3, null) },
  {
    fields: "all fields",
    // A commit index, a term with a vote, a compaction, a truncation and an entry.
    batch: knowing(6, { ...vote(3, "n2"), ...beginAfter(4, 1), ...truncate(7, block(7, 3)) })
  }
])("a batch with $fields is decoded as it was encoded", ({ batch }) => {
  const segmentMarks = Record.marksOf({ salt: saltInNewFile(0.3) })
  const bytes = encode(batch, segmentMarks)
  const header = Record.readHeader(new DataView(bytes.buffer), 0, segmentMarks)!
  expect(Record.readBatch(bytes, 0, header)).toEqual(batch)
})

it("no mark or stamp has a zero byte, so that unwritten space cannot pass for one", () => {
  for (const random of randomNumbers) {
    const { marks, stamp } = Record.marksOf({ salt: saltInNewFile(random) })
    const words = Uint32Array.of(stamp, ...Object.values(marks))
    expect([...new Uint8Array(words.buffer)]).not.toContain(0)
  }
})

it("different random numbers give different salts", () => {
  const salts = new Set(randomNumbers.map(saltInNewFile))
  expect(salts.size).toBe(randomNumbers.length)
})

it("the old records of a reused file are invalid under its new salt, even if the random number is the same", () => {
  for (const random of randomNumbers) {
    const oldSalt = saltInNewFile(random)
    const newSalt = Record.saltOf(random, oldSalt)
    const oldRecord = encode(vote(3, null), Record.marksOf({ salt: oldSalt }))
    const header = Record.readHeader(new DataView(oldRecord.buffer), 0, Record.marksOf({ salt: newSalt }))
    expect(header).toBeUndefined()
    // A difference in only one byte would not do, because recovery takes such a mark for a damaged new one.
    expect(Record.isNearMark(newSalt, oldSalt)).toBe(false)
  }
})
