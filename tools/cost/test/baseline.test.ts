/**
 * Tests how `pnpm cost` compares the counts of a run with the recorded baseline, and how it writes and reads
 * the baseline file. All counts are made up, and no cluster runs.
 */
import * as Result from "effect/Result"
import { expect, it } from "vitest"
import * as Baseline from "../src/Baseline.ts"
import * as Counts from "../src/Counts.ts"

const projectFile = "packages/core/src/internal/raft/node/Applier.ts"
const dependencyFile = "effect/dist/Queue.js"

/** The counts per operation of the only case, "put-64": the counters, and then the calls in each file. */
const recordedCounts = {
  ...Object.fromEntries(Counts.counters.map((counter) => [counter, 0])),
  calls: 1000,
  fibers: 1,
  [dependencyFile]: 300,
  [projectFile]: 20
}

/** The result of a run whose counts are the recorded ones, except for `changes`. */
const makeRun = (changes: Record<string, number> = {}, versions = "Node 1, Effect 2"): Baseline.Baseline => ({
  versions,
  cases: new Map([["put-64", new Map(Object.entries({ ...recordedCounts, ...changes }))]])
})

const recorded = makeRun()

it("a counter that is exactly 3 % above the baseline passes", () => {
  expect(Baseline.compare(recorded, makeRun({ calls: 1030 }))).toEqual({ failures: [], notes: [] })
})

it("a counter that has doubled fails, and the message names the case, the counter and only the files whose calls rose", () => {
  const [failure] = Baseline.compare(recorded, makeRun({ fibers: 2, [projectFile]: 23 })).failures
  expect(failure).toContain("put-64: fibers per operation rose from 1 to 2")
  // The calls in the project's file rose from 20 to 23, and those in the dependency's file did not change.
  expect(failure).toMatch(/\+3 +packages\/core\/src\/internal\/raft\/node\/Applier.ts/)
  expect(failure).not.toContain("Queue.js")
})

it("a counter that was zero fails even on a tiny rise", () => {
  const [failure] = Baseline.compare(recorded, makeRun({ fsyncs: 0.01 })).failures
  expect(failure).toContain("fsyncs")
})

it("a counter that has fallen passes, with a note that asks to record again", () => {
  const { failures, notes } = Baseline.compare(recorded, makeRun({ calls: 900 }))
  expect(failures).toEqual([])
  expect(notes.join("\n")).toMatch(/fell from 1000 to 900[^]*--record/)
})

it("a run with another version of Node or Effect fails, and asks to record again", () => {
  const withOtherNode = Baseline.compare(recorded, makeRun({}, "Node 4, Effect 2"))
  expect(withOtherNode.failures.join()).toMatch(/Node 4.*--record/)

  const withOtherEffect = Baseline.compare(recorded, makeRun({}, "Node 1, Effect 3"))
  expect(withOtherEffect.failures.join()).toMatch(/Effect 3.*--record/)
})

it("a case that is not in the baseline fails, and asks to record again", () => {
  const withoutCases = { ...recorded, cases: new Map() }
  expect(Baseline.compare(withoutCases, makeRun()).failures.join()).toMatch(/put-64.*--record/)
})

it("the baseline file is read back as it was written", () => {
  expect(Baseline.parse(Baseline.format(recorded))).toEqual(Result.succeed(recorded))
})

it("a baseline file with the marker of a merge conflict is refused, and the message names the marker's line", () => {
  // The row of "steps" is line 3, after the header and the row of "calls". The marker takes its place.
  const damaged = Baseline.format(recorded).replace("steps", "<<<<<<<\nsteps")
  expect(Baseline.parse(damaged)).toEqual(Result.fail(expect.stringContaining("Line 3")))
})
