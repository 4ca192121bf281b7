/** The encoding of a record, and the marks that tell it from whatever was in its file before. */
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

const draws = Array.from({ length: 100 }, (_, count) => count / 100)

it.each([
  { fields: "no field", batch: { blocks: [] } },
  { fields: "a term without a vote", batch: vote(3, null) },
  {
    fields: "all fields",
    batch: knowing(6, { ...vote(3, "n2"), ...beginAfter(4, 1), ...truncate(7, block(7, 3)) })
  }
])("a batch with $fields is read as it was written", ({ batch }) => {
  const segmentMarks = Record.marksOf({ salt: Record.saltOf(0.3, undefined) })
  const bytes = Bytes.concat(Record.makeEncoder().batch(batch, { segmentMarks, sequence: 1 }).parts)
  const header = Record.readHeader(new DataView(bytes.buffer), 0, segmentMarks)!
  expect(Record.readBatch(bytes, 0, header)).toEqual(batch)
})

it("no mark has a zero byte, so that unwritten space cannot pass for one", () => {
  for (const draw of draws) {
    const { marks, stamp } = Record.marksOf({ salt: Record.saltOf(draw, undefined) })
    expect([...new Uint8Array(Uint32Array.of(stamp, ...Object.values(marks)).buffer)]).not.toContain(0)
  }
})

it("a reused file gets a different salt, even from the same random number, so its old records are invalid", () => {
  const salts = new Set<number>()
  for (const draw of draws) {
    const previous = Record.saltOf(draw, undefined)
    expect(Record.isNearMark(Record.saltOf(draw, previous), previous)).toBe(false)
    salts.add(previous)
  }
  expect(salts.size).toBe(draws.length)
})
