/**
 * Tests of the linearizability checker. It takes a _model_, which says how an object behaves when it runs one
 * operation at a time, and a _history_ of concurrent operations, and searches for an order that explains
 * their outputs. Its _verdict_ is `Linearizable`, `NotLinearizable`, or `TooHard` if it runs out of _steps_,
 * which are calls of the model.
 *
 * An operation's outcome is `Ok`, `Fail` if it certainly had no effect, or `Unknown`. An _unknown write_ is
 * one with that last outcome: it may take effect at any time after its call, or never.
 *
 * No cluster runs here. Small random histories compare the checker with `allOrders`, which applies the
 * definition by brute force. Hand-written histories cover the known anomalies, and long ones the search's
 * cost. `Generated` derives the random histories from a seed and a _mix_, which says how frequent each kind
 * of operation is.
 */
import { scaled } from "../../../../tools/vitest/Scale.ts"
import type { Operation } from "../../src/internal/linearizability/History.ts"
import {
  type KvInput,
  KvModel,
  type KvOperation,
  type KvOutput
} from "../../src/internal/linearizability/KvModel.ts"
import * as Linearizability from "../../src/internal/linearizability/Linearizability.ts"
import { type RegisterInput, RegisterModel, type RegisterOutput } from "../support/RegisterModel.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Generated from "../support/Generated.ts"
import { allOrders } from "../support/allOrders.ts"

describe("on small random histories, the checker", () => {
  /**
   * Asserts that the checker and `allOrders` agree on the histories of the seeds 1 to `count`. Returns how
   * often each verdict occurred, so that a test can make sure that it has met both kinds of history.
   */
  const compareWithAllOrders = (
    generate: (seed: number, mix: Generated.Mix) => Array<KvOperation>,
    mix: Generated.Mix,
    count: number
  ) => {
    const counts = { Linearizable: 0, NotLinearizable: 0, TooHard: 0 }
    for (let seed = 1; seed <= count; seed++) {
      const operations = generate(seed, mix)
      const verdict = Linearizability.check(KvModel, operations)
      const expected = allOrders(KvModel, operations) ? "Linearizable" : "NotLinearizable"
      assert.strictEqual(
        verdict._tag,
        expected,
        `seed ${seed}\n${JSON.stringify(operations, null, 1)}\n${Linearizability.render(KvModel, verdict)}`
      )
      counts[verdict._tag]++
    }
    return counts
  }

  for (const [name, mix] of Object.entries(Generated.mixes)) {
    it(`agrees with trying every order, if a few values recur (mix: ${name})`, () => {
      const counts = compareWithAllOrders(Generated.randomHistory, mix, scaled(1_000))
      assert.isAbove(counts.Linearizable, scaled(100))
      assert.isAbove(counts.NotLinearizable, scaled(100))
    })

    it(`agrees with trying every order, if each value is written once (mix: ${name})`, () => {
      const counts = compareWithAllOrders(Generated.shortFalsifiedHistory, mix, scaled(1_000))
      assert.isAbove(counts.Linearizable, scaled(100))
      // These histories are correct except for at most one read, so fewer of them are rejected.
      assert.isAbove(counts.NotLinearizable, scaled(30))
    })
  }

  it("gives the same verdict with a proposed order as without, whether that order is valid or not", () => {
    // The checker tries a proposed order first, and searches only if it is not valid. These counts make sure
    // that the test takes both paths.
    let acceptedProposals = 0
    let otherProposals = 0
    for (let seed = 1; seed <= scaled(2_000); seed++) {
      const operations = Generated.randomHistory(seed, Generated.mixes.everything)
      const succeeded = operations.filter(({ outcome }) => outcome._tag === "Ok")
      const expected = Linearizability.check(KvModel, operations)
      const proposals = [
        // Complete orders, which may or may not be valid.
        succeeded.toSorted((one, other) => one.returnNanos - other.returnNanos),
        succeeded.toSorted((one, other) => one.callNanos - other.callNanos),
        succeeded.toReversed(),
        // An order that lacks an operation, and an order that has one twice.
        succeeded.slice(1),
        [...succeeded, ...succeeded.slice(-1)],
        // An order that also has the operations whose outcome is `Fail` or `Unknown`.
        operations
      ]
      for (const order of proposals) {
        const { _tag, steps } = Linearizability.check(KvModel, operations, { order })
        assert.strictEqual(_tag, expected._tag, `seed ${seed}`)
        // The verdict does not say whether the proposal was accepted, but that costs exactly one step for
        // each operation. Very short histories are not counted, because a search easily costs the same.
        const isComplete = order.length === succeeded.length
        const seemsAccepted = succeeded.length > 2 && isComplete && steps === order.length
        if (seemsAccepted) acceptedProposals++
        else otherProposals++
      }
    }
    assert.isAbove(acceptedProposals, scaled(100))
    assert.isAbove(otherProposals, scaled(100))
  })

  it("gives the same verdict without the model's optional hints, which only speed up the search", () => {
    const { initial, step, key } = KvModel
    for (let seed = 1; seed <= scaled(2_000); seed++) {
      const operations = Generated.randomHistory(seed, Generated.mixes.everything)
      const { _tag } = Linearizability.check({ initial, step, key }, operations)
      assert.strictEqual(_tag, Linearizability.check(KvModel, operations)._tag, `seed ${seed}`)
    }
  })
})

/** An operation that has returned `output`. The last argument has the times of its call and its return. */
const ok = (
  client: number,
  input: KvInput,
  output: KvOutput,
  [callNanos, returnNanos]: readonly [number, number]
): KvOperation => ({ client, input, callNanos, returnNanos, outcome: { _tag: "Ok", output } })

/** An operation that has ended without an output. */
const notOk = (
  client: number,
  input: KvInput,
  _tag: "Fail" | "Unknown",
  [callNanos, returnNanos]: readonly [number, number]
): KvOperation => ({ client, input, callNanos, returnNanos, outcome: { _tag } })

// The inputs of the hand-written histories, all for the key "x". A get of a missing key returns `null`.
const get = { op: "get", key: "x" } as const
const put = (value: string) => ({ op: "put", key: "x", value }) as const
const append = (value: string) => ({ op: "append", key: "x", value }) as const
/** Compare-and-set. Its output says whether it has found `expected`, and replaced it. */
const cas = (expected: string | null, value: string) => ({ op: "cas", key: "x", expected, value }) as const
/** Its output says whether the key existed, or is `null` if the store does not say. */
const remove = { op: "delete", key: "x" } as const

const verdictOf = (...operations: ReadonlyArray<KvOperation>) =>
  Linearizability.check(KvModel, operations)._tag

describe("on hand-written histories, the checker", () => {
  it("accepts the empty history, and a read that finds an unwritten key missing", () => {
    assert.strictEqual(verdictOf(), "Linearizable")
    assert.strictEqual(verdictOf(ok(1, get, null, [0, 1])), "Linearizable")
  })

  it("rejects a read of an overwritten value, unless the read overlaps the write that replaced it", () => {
    const writes = [ok(1, put("a"), null, [0, 1]), ok(1, put("b"), null, [2, 3])]
    assert.strictEqual(verdictOf(...writes, ok(2, get, "b", [4, 5])), "Linearizable")
    assert.strictEqual(verdictOf(...writes, ok(2, get, "a", [4, 5])), "NotLinearizable")
    assert.strictEqual(verdictOf(...writes, ok(2, get, "a", [2, 5])), "Linearizable")
  })

  it("rejects a read of a value that was never written", () => {
    assert.strictEqual(verdictOf(ok(1, put("a"), null, [0, 9]), ok(2, get, "b", [1, 2])), "NotLinearizable")
  })

  it("accepts concurrent appends in the opposite order of their calls, but not the loss of one", () => {
    const first = ok(1, append("a"), null, [0, 4])
    const second = ok(2, append("b"), null, [1, 3])
    assert.strictEqual(verdictOf(first, second, ok(3, get, "ba", [5, 6])), "Linearizable")
    assert.strictEqual(verdictOf(first, second, ok(3, get, "b", [5, 6])), "NotLinearizable")
  })

  it("rejects two compare-and-sets that both replace the same value", () => {
    assert.strictEqual(
      verdictOf(
        ok(1, put("0"), null, [0, 1]),
        ok(1, cas("0", "1"), true, [2, 5]),
        ok(2, cas("0", "2"), true, [3, 4])
      ),
      "NotLinearizable"
    )
  })

  it("rejects two clients that read two writes in opposite order", () => {
    const writes = [ok(1, put("a"), null, [0, 9]), ok(2, put("b"), null, [0, 9])]
    /** Two reads in a row, while both writes are still running. */
    const reads = (client: number, first: string, second: string) => [
      ok(client, get, first, [1, 3]),
      ok(client, get, second, [4, 8])
    ]
    assert.strictEqual(verdictOf(...writes, ...reads(3, "a", "b"), ...reads(4, "a", "b")), "Linearizable")
    assert.strictEqual(verdictOf(...writes, ...reads(3, "a", "b"), ...reads(4, "b", "a")), "NotLinearizable")
  })

  it("accepts an unknown write that takes effect never, or long after its client has given up", () => {
    const unknown = notOk(1, put("late"), "Unknown", [0, 1])
    const other = ok(2, put("b"), null, [2, 3])
    assert.strictEqual(verdictOf(unknown, other, ok(2, get, "b", [4, 5])), "Linearizable")
    assert.strictEqual(
      verdictOf(unknown, other, ok(2, get, "b", [4, 5]), ok(2, get, "late", [100, 101])),
      "Linearizable"
    )
  })

  it("rejects an unknown write that is read before its call", () => {
    assert.strictEqual(
      verdictOf(ok(2, get, "late", [0, 1]), notOk(1, put("late"), "Unknown", [2, 3])),
      "NotLinearizable"
    )
  })

  it("rejects an unknown write that takes effect twice", () => {
    assert.strictEqual(
      verdictOf(
        notOk(1, put("late"), "Unknown", [0, 1]),
        ok(2, get, "late", [4, 5]),
        ok(2, put("b"), null, [6, 7]),
        ok(2, get, "late", [8, 9])
      ),
      "NotLinearizable"
    )
  })

  it("counts each unknown append at most once", () => {
    const unknown = [notOk(1, append("a"), "Unknown", [0, 1]), notOk(2, append("a"), "Unknown", [0, 1])]
    assert.strictEqual(verdictOf(...unknown, ok(3, get, "aa", [2, 3])), "Linearizable")
    assert.strictEqual(verdictOf(...unknown, ok(3, get, "aaa", [2, 3])), "NotLinearizable")
  })

  it("requires that a write with the outcome Fail has no effect", () => {
    assert.strictEqual(
      verdictOf(notOk(1, put("a"), "Fail", [0, 1]), ok(2, get, "a", [2, 3])),
      "NotLinearizable"
    )
    assert.strictEqual(
      verdictOf(notOk(1, put("a"), "Fail", [0, 1]), ok(2, get, null, [2, 3])),
      "Linearizable"
    )
  })

  it("accepts a compare-and-set that misses the last known value only if an unknown write explains it", () => {
    const write = ok(1, put("a"), null, [0, 1])
    const unknownWrite = notOk(2, put("it was never read"), "Unknown", [2, 3])
    const missedCas = ok(1, cas("a", "b"), false, [4, 5])
    assert.strictEqual(verdictOf(write, unknownWrite, missedCas), "Linearizable")
    assert.strictEqual(verdictOf(write, missedCas), "NotLinearizable")
  })

  it("checks a delete's report of whether the key existed, if it makes one", () => {
    const written = ok(1, put("a"), null, [0, 1])
    assert.strictEqual(
      verdictOf(written, ok(1, remove, true, [2, 3]), ok(1, get, null, [4, 5])),
      "Linearizable"
    )
    assert.strictEqual(verdictOf(written, ok(1, remove, false, [2, 3])), "NotLinearizable")
    assert.strictEqual(verdictOf(ok(1, remove, null, [2, 3])), "Linearizable")
  })

  it("treats operations as concurrent if one begins when the other returns", () => {
    assert.strictEqual(verdictOf(ok(1, put("a"), null, [0, 5]), ok(2, get, null, [5, 6])), "Linearizable")
    assert.strictEqual(verdictOf(ok(1, put("a"), null, [0, 5]), ok(2, get, null, [6, 7])), "NotLinearizable")
  })

  it("checks each key separately, and names the key that is not linearizable", () => {
    const getOfY = { op: "get", key: "y" } as const
    const verdict = Linearizability.check(KvModel, [
      ok(1, put("a"), null, [0, 1]),
      ok(1, get, "a", [2, 3]),
      ok(2, getOfY, "a", [2, 3])
    ])
    assert(verdict._tag === "NotLinearizable")
    assert.strictEqual(verdict.partition, `key "y"`)
  })

  it("throws if an operation returns before its call", () => {
    assert.throws(() => verdictOf(ok(1, get, null, [5, 4])), /client 1 is called at 5 ns and returns at 4 ns/)
  })
})

describe("with the model of a single register, the checker", () => {
  /** A successful operation that takes 1 ns. The calls below are 2 ns apart, so none of them overlap. */
  const okAt = (
    input: RegisterInput,
    output: RegisterOutput,
    callNanos: number
  ): Operation<RegisterInput, RegisterOutput> => ({
    client: 1,
    input,
    callNanos,
    returnNanos: callNanos + 1,
    outcome: { _tag: "Ok", output }
  })
  const swap = { op: "cas", from: 1, to: 2 } as const

  it("accepts a compare-and-set that succeeds only while the register has the expected value", () => {
    // These are the operations of the workload lin-kv of Maelstrom, Jepsen's workbench.
    const history = [
      okAt({ op: "read" }, null, 0),
      okAt(swap, false, 2),
      okAt({ op: "write", value: 1 }, null, 4),
      okAt(swap, true, 6),
      okAt({ op: "read" }, 2, 8)
    ]
    assert.strictEqual(Linearizability.check(RegisterModel, history)._tag, "Linearizable")
    const swappedTwice = [...history, okAt(swap, true, 10)]
    assert.strictEqual(Linearizability.check(RegisterModel, swappedTwice)._tag, "NotLinearizable")
  })
})

describe("the counterexample", () => {
  it("has the longest valid order and the operations that do not fit after it, also as text", () => {
    const verdict = Linearizability.check(KvModel, [
      ok(1, put("a"), null, [0, 1]),
      ok(1, put("b"), null, [2, 3]),
      ok(2, get, "b", [4, 5]),
      ok(2, get, "a", [6, 7]), // This read is stale.
      ok(1, put("c"), null, [8, 9])
    ])
    assert(verdict._tag === "NotLinearizable")

    // The first three operations can be ordered, and leave the value "b". The stale read is `overdue`: it has
    // returned before the next call, so it would have to come next. Operations are identified by their calls'
    // times.
    const { placed, state, unplaced, overdue } = verdict.counterexample
    assert.deepStrictEqual(
      placed.map(({ callNanos }) => callNanos),
      [0, 2, 4]
    )
    assert.strictEqual(state, "b")
    assert.deepStrictEqual(
      unplaced.map(({ callNanos }) => callNanos),
      [6]
    )
    assert.strictEqual(overdue.callNanos, 6)

    const text = Linearizability.render(KvModel, verdict)
    assert.include(text, `Not linearizable: key "x"`)
    assert.include(text, `client 2   get → "a"  [0.000006, 0.000007 ms]`)
    assert.include(text, `the state is then: "b"`)
    assert.include(text, `the rest begins with:\n  client 1   put "c"`)
  })

  it("gives way to the verdict TooHard if maxSteps is too small, with the advice to raise it", () => {
    const operations = Generated.longHistory({
      seed: 1,
      count: 200,
      clients: 10,
      mix: Generated.mixes.register
    })
    const verdict = Linearizability.check(KvModel, operations, { maxSteps: 50 })
    assert(verdict._tag === "TooHard")
    // The search may go a little beyond its limit, but not far.
    assert.isAtMost(verdict.steps, 100)
    assert.include(Linearizability.render(KvModel, verdict), "Raise maxSteps")
  })
})

// These tests bound the cost in steps instead of seconds, because that holds on every host. A step takes well
// under a microsecond.
describe("on long histories, the checker", () => {
  for (const [name, mix] of Object.entries(Generated.mixes)) {
    // The mix "everything" has appends, deletes and compare-and-sets that miss, so many more orders must be
    // tried.
    const maxSteps = name === "everything" ? 4_000_000 : 150_000
    it(`accepts a correct history of 15 clients, and rejects it once one read is stale (mix: ${name})`, () => {
      const operations = Generated.longHistory({ seed: 1, count: scaled(3_000), clients: 15, mix })
      const verdict = Linearizability.check(KvModel, operations, { maxSteps })
      assert.strictEqual(verdict._tag, "Linearizable", Linearizability.render(KvModel, verdict))
      const stale = Linearizability.check(KvModel, Generated.withStaleRead(operations), { maxSteps })
      assert.strictEqual(stale._tag, "NotLinearizable")
    })
  }

  it("accepts 20,000 operations of one client in at most three steps each, without a stack overflow", () => {
    const operations = Generated.longHistory({
      seed: 1,
      count: 20_000,
      clients: 1,
      mix: Generated.mixes.register
    })
    const verdict = Linearizability.check(KvModel, operations)
    assert.strictEqual(verdict._tag, "Linearizable")
    assert.isAtMost(verdict.steps, 60_000)
  })

  /** 500 puts of distinct values by distinct clients, one in each nanosecond from 0 to 499. */
  const unknownWrites = Array.from({ length: 500 }, (_, index) =>
    notOk(index + 10, put(`u${index}`), "Unknown", [index, index])
  )

  it("finds a stale read after 500 unknown writes, without trying all their combinations", () => {
    const staleRead = [
      ok(1, put("a"), null, [1000, 1001]),
      ok(1, put("b"), null, [1002, 1003]),
      ok(2, get, "a", [1004, 1005])
    ]
    const verdict = Linearizability.check(KvModel, [...unknownWrites, ...staleRead])
    assert.strictEqual(verdict._tag, "NotLinearizable")
    assert.isAtMost(verdict.steps, 20_000)
  })

  it("accepts 500 unknown writes whose values are read much later, one after the other", () => {
    const reads = unknownWrites.map((_, index) => ok(3, get, `u${index}`, [2000 + index, 2000 + index]))
    assert.strictEqual(verdictOf(...unknownWrites, ...reads), "Linearizable")
  })
})
