import * as Result from "effect/Result"
import { expect, it } from "vitest"
import * as Baseline from "../src/Baseline.ts"
import * as Counts from "../src/Counts.ts"

const applier = "packages/core/src/internal/raft/node/Applier.ts"

const baseline = (changes: Record<string, number> = {}, versions = "Node 1, Effect 2"): Baseline.Baseline => {
  const counts = {
    ...Object.fromEntries(Counts.counters.map((counter) => [counter, 0])),
    calls: 1000,
    fibers: 1
  }
  const files = { "effect/dist/Queue.js": 300, [applier]: 20 }
  return {
    versions,
    cases: new Map([["put-64", new Map(Object.entries({ ...counts, ...files, ...changes }))]])
  }
}

it("a count that is 3 % above the baseline passes", () => {
  expect(Baseline.compare(baseline(), baseline({ calls: 1030 }))).toEqual({ failures: [], notes: [] })
})

it("a count that is higher fails with the case, the counter and the files whose calls rose", () => {
  const [failure] = Baseline.compare(baseline(), baseline({ fibers: 2, [applier]: 23 })).failures
  expect(failure).toContain("put-64: fibers per operation rose from 1 to 2")
  expect(failure).toMatch(/\+3 +packages\/core\/src\/internal\/raft\/node\/Applier.ts/)
  expect(failure).not.toContain("Queue.js")
})

it("a counter that was zero fails as soon as it is counted", () => {
  expect(Baseline.compare(baseline(), baseline({ fsyncs: 0.01 })).failures[0]).toContain("fsyncs")
})

it("a count that has fallen passes, and asks to record again", () => {
  const { failures, notes } = Baseline.compare(baseline(), baseline({ calls: 900 }))
  expect(failures).toEqual([])
  expect(notes.join("\n")).toMatch(/fell from 1000 to 900[^]*--record/)
})

it("another version of Node or Effect, or a new case, fails and asks to record again", () => {
  expect(Baseline.compare(baseline(), baseline({}, "Node 1, Effect 3")).failures.join()).toMatch(
    /Effect 3.*--record/
  )
  expect(Baseline.compare({ ...baseline(), cases: new Map() }, baseline()).failures.join()).toMatch(
    /put-64.*--record/
  )
})

it("the file is read back as it was written, and a merge conflict in it names its line", () => {
  const text = Baseline.format(baseline())
  expect(Baseline.parse(text)).toEqual(Result.succeed(baseline()))
  expect(Baseline.parse(text.replace("steps", "<<<<<<<\nsteps"))).toEqual(
    Result.fail(expect.stringContaining("Line 3"))
  )
})
