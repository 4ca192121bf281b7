/**
 * Tests the table that `pnpm bench` prints at the end of a scenario, and the statistics in it, with made-up
 * measurements. The table has a row for each _case_ (here, a number of clients) and _subject_ (the system
 * that was measured). Repeated measurements of these are _rounds_.
 */
import { describe, expect, it } from "@effect/vitest"
import type { Measurement } from "../src/Measurement.ts"
import * as Statistics from "../src/Statistics.ts"
import * as Summary from "../src/Summary.ts"

/** One round of a subject, in the case with this number of clients. */
const measurement = (subject: string, clients: number, perSecond: number): Measurement => ({
  scenario: "test",
  subject,
  case: { clients },
  run: 1,
  round: 1,
  figures: { perSecond },
  machineLoad: 0
})

describe("statistics", () => {
  it("the median is the middle of the sorted values, the mean of the two middle ones, or NaN if there are none", () => {
    expect(Statistics.median([9, 1, 5])).toBe(5)
    expect(Statistics.median([4, 1, 3, 2])).toBe(2.5)
    expect(Statistics.median([])).toBeNaN()
  })

  it("the spread is the distance from the lowest to the highest value, divided by the median", () => {
    expect(Statistics.spread([90, 100, 120])).toBeCloseTo((120 - 90) / 100)
  })
})

describe("the table of a scenario", () => {
  const layout: Summary.Layout = {
    // The figures of other subjects are also shown as a multiple of this subject's.
    baseline: "theirs",
    columns: [
      { figure: "perSecond", title: "per second", decimals: 0, ratio: true },
      // No measurement has this figure, so the tables below must leave out its column.
      { figure: "absent", title: "never measured", decimals: 0 }
    ]
  }

  it("shows the median of the rounds, their spread, and the ratio to the baseline in the same case", () => {
    const rows = [
      measurement("theirs", 1, 100),
      measurement("ours", 1, 250),
      measurement("theirs", 64, 1000),
      measurement("ours", 64, 8000),
      measurement("ours", 64, 9000),
      measurement("ours", 64, 10_000)
    ]
    // The ±11% is half of the spread, which is 2,000 / 9,000.
    expect(Summary.table(rows, layout).split("\n")).toEqual([
      "case        subject  rounds  per second",
      "clients 1   theirs   1       100",
      "clients 1   ours     1       250 (2.50x)",
      "clients 64  theirs   1       1,000",
      "clients 64  ours     3       9,000 ±11% (9.00x)"
    ])
  })

  it("shows no spread for a figure whose median is 0, because that would divide by zero", () => {
    const rows = [measurement("ours", 1, 0), measurement("ours", 1, 0), measurement("ours", 1, 3)]
    const [_heading, firstRow] = Summary.table(rows, layout).split("\n")
    expect(firstRow).toBe("clients 1  ours     3       0")
  })
})
