/** What `effect-raft chaos` finds in a history. */
import type { KvInput, KvOperation, KvOutput } from "@effect-raft/testing/internal/linearizability/KvModel"
import { describe, expect, it } from "@effect/vitest"
import * as Report from "../../src/chaos/Report.ts"
import type { NodePlan } from "../../src/cluster/ClusterPlan.ts"

const second = 1_000_000_000

/** An operation of 1 ms. */
const operation = (atSeconds: number, input: KvInput, output?: KvOutput): KvOperation => ({
  client: 1,
  input,
  callNanos: atSeconds * second,
  returnNanos: atSeconds * second + 1_000_000,
  outcome: output === undefined ? { _tag: "Unknown" } : { _tag: "Ok", output }
})

const put = (atSeconds: number, value: string) => operation(atSeconds, { op: "put", key: "a", value }, null)
const get = (atSeconds: number, output: string | null) =>
  operation(atSeconds, { op: "get", key: "a" }, output)
const cas = (atSeconds: number, expected: string, value: string, swapped: boolean) =>
  operation(atSeconds, { op: "cas", key: "a", expected, value }, swapped)

/** Many operations in order: each value is written and read. */
const correct = Array.from({ length: 200 }, (_, at) => [put(at, `v${at}`), get(at + 0.5, `v${at}`)]).flat()

const reportOf = (history: ReadonlyArray<KvOperation>, events: ReadonlyArray<Report.Event> = []) =>
  Report.make({ seed: 1, nodes: [], history, faults: new Map(), events })

describe("the counterexample of a history that is not linearizable", () => {
  it("has only the writes of the old and of the new value, and the read of the old one", () => {
    const stale = get(100.7, "v40")
    const { counterexample, verdict } = reportOf([...correct, stale])
    expect(verdict).toBe("not linearizable")
    expect(counterexample).toHaveLength(3)
    expect(counterexample).toContain(stale)
    expect(counterexample).toContain(correct.find(({ input }) => input.op === "put" && input.value === "v40"))
  })

  it("has the write and the read that found nothing, if a write was lost", () => {
    const { counterexample } = reportOf([...correct, get(200, null)])
    expect(counterexample.map(({ input }) => input.op)).toEqual(["put", "get"])
  })

  it("has no failed comparisons if they are not needed, and so not all writes", () => {
    const failed = correct.map(({ callNanos }) => cas(callNanos / second + 0.1, "no value", "z", false))
    expect(reportOf([...correct, ...failed, get(100.7, "v40")]).counterexample).toHaveLength(3)
  })

  it("keeps the writes on which a failed comparison depends", () => {
    const history = [put(1, "x"), cas(2, "x", "y", false)]
    expect(reportOf(history).counterexample).toEqual(history)
  })

  it("is empty for a linearizable history", () => {
    expect(reportOf([...correct, cas(300, "v199", "w", true), cas(301, "v199", "x", false)])).toMatchObject({
      verdict: "linearizable",
      counterexample: []
    })
  })
})

describe("the text of a counterexample", () => {
  const textOf = (history: ReadonlyArray<KvOperation>) => {
    const report = reportOf(history)
    const nodes = [{ id: "n1" } as NodePlan]
    return Report.describeFailure({ ...report, run: { ...report.run, nodes } })
  }

  it("does not show a write that was refused as one that took effect", () => {
    const refused: KvOperation = { ...put(1.5, "z"), outcome: { _tag: "Fail" } }
    const text = textOf([put(1, "x"), refused, cas(2, "x", "y", false)])
    expect(text).toContain("wrote x")
    expect(text).toContain("did not write z (refused)")
  })

  it("does not blame an earlier write for the read of a value that nobody wrote", () => {
    expect(textOf([get(1, "x")])).not.toContain("earlier write")
    expect(textOf([put(1, "x"), put(2, "y"), get(3, "x")])).toContain("earlier write")
  })
})

describe("the longest time without an acknowledged write", () => {
  const history = [
    put(0, "a"),
    put(1, "b"),
    operation(3, { op: "put", key: "a", value: "c" }),
    get(4, "b"),
    put(5, "d")
  ]

  it("does not count reads and lost answers, and names what had happened before", () => {
    const events = [
      { atMillis: 500, what: "paused n3" },
      { atMillis: 1_010, what: "killed n1 (leader)" },
      { atMillis: 4_000, what: "started n1 (leader) again" }
    ]
    expect(reportOf(history, events).longestOutage).toMatchObject({
      fromMillis: 1_001,
      millis: 4_000,
      after: "killed n1 (leader)"
    })
  })

  it("lasts until the end of the run if no write succeeds any more", () => {
    const lost = operation(15, { op: "put", key: "a", value: "e" })
    expect(reportOf([...history, lost]).longestOutage).toMatchObject({ fromMillis: 5_001, millis: 10_000 })
  })
})
