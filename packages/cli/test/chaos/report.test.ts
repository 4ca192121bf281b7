/**
 * The report of `effect-raft chaos`, made from handwritten histories. A _history_ is the list of the clients'
 * operations, with their times and results. If it is not linearizable, the report shrinks it to a
 * _counterexample_: a few operations that already have no valid order.
 *
 * A _failed comparison_ is a compare-and-set that found another value than it expected.
 */
import type { KvInput, KvOperation, KvOutput } from "@effect-raft/testing/internal/linearizability/KvModel"
import { describe, expect, it } from "@effect/vitest"
import * as Report from "../../src/chaos/Report.ts"
import type { NodePlan } from "../../src/cluster/ClusterPlan.ts"

const nanosPerSecond = 1_000_000_000

/** An operation that takes 1 ms. Without an `output`, its answer was lost and its outcome is unknown. */
const operation = (atSeconds: number, input: KvInput, output?: KvOutput): KvOperation => ({
  client: 1,
  input,
  callNanos: atSeconds * nanosPerSecond,
  returnNanos: atSeconds * nanosPerSecond + 1_000_000,
  outcome: output === undefined ? { _tag: "Unknown" } : { _tag: "Ok", output }
})

// Operations on the key "a" that were answered. Their first argument is the time of the call.
const put = (atSeconds: number, value: string) => operation(atSeconds, { op: "put", key: "a", value }, null)
const get = (atSeconds: number, output: string | null) =>
  operation(atSeconds, { op: "get", key: "a" }, output)
const cas = (atSeconds: number, expected: string, value: string, swapped: boolean) =>
  operation(atSeconds, { op: "cas", key: "a", expected, value }, swapped)

/** A linearizable history. For each n from 0 to 199, `v<n>` is written at n s, and read at n + 0.5 s. */
const validHistory = Array.from({ length: 200 }, (_, n) => [put(n, `v${n}`), get(n + 0.5, `v${n}`)]).flat()

/** A read that returns v40, although `validHistory` has already written v100 by then. */
const staleRead = get(100.7, "v40")

const reportOf = (history: ReadonlyArray<KvOperation>, events: ReadonlyArray<Report.Event> = []) =>
  Report.make({ seed: 1, nodes: [], history, faults: new Map(), events })

describe("the counterexample", () => {
  it("for a stale read has only the write of the stale value, one newer write, and the read", () => {
    const { counterexample, verdict } = reportOf([...validHistory, staleRead])
    expect(verdict).toBe("not linearizable")
    expect(counterexample).toHaveLength(3)
    expect(counterexample).toContain(staleRead)
    const writes = validHistory.filter(({ input }) => input.op === "put")
    expect(counterexample).toContain(writes[40])
    // Any of the writes of v41 to v100 proves that the read is stale.
    expect(writes.slice(41, 101)).toContain(counterexample[1])
  })

  it("for a lost write has only a write and the read that found nothing", () => {
    const { counterexample } = reportOf([...validHistory, get(200, null)])
    expect(counterexample.map(({ input }) => input.op)).toEqual(["put", "get"])
  })

  it("stays small if the history has failed comparisons that the violation does not need", () => {
    // A failed comparison may depend on any write, so keeping one of them would keep all 200 writes.
    const failedComparisons = validHistory.map(({ callNanos }) =>
      cas(callNanos / nanosPerSecond + 0.1, "no value", "z", false)
    )
    expect(reportOf([...validHistory, ...failedComparisons, staleRead]).counterexample).toHaveLength(3)
  })

  it("keeps the writes on which a failed comparison depends", () => {
    // The comparison fails although the key has the expected value.
    const history = [put(1, "x"), cas(2, "x", "y", false)]
    expect(reportOf(history).counterexample).toEqual(history)
  })

  it("is empty for a linearizable history", () => {
    expect(
      reportOf([...validHistory, cas(300, "v199", "w", true), cas(301, "v199", "x", false)])
    ).toMatchObject({
      verdict: "linearizable",
      counterexample: []
    })
  })
})

describe("the text of a counterexample", () => {
  const textOf = (history: ReadonlyArray<KvOperation>) => {
    const report = reportOf(history)
    // The text names the node of each client, and needs only its id for that.
    const nodes = [{ id: "n1" } as NodePlan]
    return Report.describeFailure({ ...report, run: { ...report.run, nodes } })
  }

  it("distinguishes a refused write from one that took effect", () => {
    const refused: KvOperation = { ...put(1.5, "z"), outcome: { _tag: "Fail" } }
    const text = textOf([put(1, "x"), refused, cas(2, "x", "y", false)])
    expect(text).toContain("wrote x")
    expect(text).toContain("did not write z (refused)")
  })

  it("says that a read has missed an earlier write only if somebody wrote the value that it returned", () => {
    expect(textOf([get(1, "x")])).not.toContain("earlier write")
    expect(textOf([put(1, "x"), put(2, "y"), get(3, "x")])).toContain("earlier write")
  })
})

describe("the longest time without an acknowledged write", () => {
  // Writes are acknowledged at 1, 1001 and 5001 ms. In between are a write without an answer, and a read.
  const history = [
    put(0, "a"),
    put(1, "b"),
    operation(3, { op: "put", key: "a", value: "c" }),
    get(4, "b"),
    put(5, "d")
  ]

  it("is not ended by a read or an unanswered write, and names the event at its start", () => {
    const events = [
      { atMillis: 500, what: "paused n3" },
      // An event may be logged a little after its effect, so this one counts for a gap from 1001 ms on.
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
