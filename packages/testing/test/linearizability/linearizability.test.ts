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
      // Each verdict must occur in more than a tenth of the histories, or the agreement would prove little.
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

/** Who has run an operation, and when. `during` has the times of its call and its return, in nanoseconds. */
interface Call {
  readonly client: number
  readonly during: readonly [callNanos: number, returnNanos: number]
}

const makeOperation = (
  input: KvInput,
  { client, during }: Call,
  outcome: KvOperation["outcome"]
): KvOperation => {
  const [callNanos, returnNanos] = during
  return { client, input, callNanos, returnNanos, outcome }
}

/** An operation that has succeeded. A put or an append has no output, which is recorded as `null`. */
const ok = (input: KvInput, { returns = null, ...call }: Call & { readonly returns?: KvOutput }) =>
  makeOperation(input, call, { _tag: "Ok", output: returns })

/** An operation that certainly had no effect. */
const failed = (input: KvInput, call: Call) => makeOperation(input, call, { _tag: "Fail" })

/** An operation whose client has given up without learning whether it had an effect. */
const unknown = (input: KvInput, call: Call) => makeOperation(input, call, { _tag: "Unknown" })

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
    assert.strictEqual(verdictOf(ok(get, { client: 1, during: [0, 1], returns: null })), "Linearizable")
  })

  it("rejects a read of an overwritten value, unless the read overlaps the write that replaced it", () => {
    const writes = [ok(put("a"), { client: 1, during: [0, 1] }), ok(put("b"), { client: 1, during: [2, 3] })]
    assert.strictEqual(
      verdictOf(...writes, ok(get, { client: 2, during: [4, 5], returns: "b" })),
      "Linearizable"
    )
    assert.strictEqual(
      verdictOf(...writes, ok(get, { client: 2, during: [4, 5], returns: "a" })),
      "NotLinearizable"
    )
    assert.strictEqual(
      verdictOf(...writes, ok(get, { client: 2, during: [2, 5], returns: "a" })),
      "Linearizable"
    )
  })

  it("rejects a read of a value that was never written", () => {
    assert.strictEqual(
      verdictOf(
        ok(put("a"), { client: 1, during: [0, 9] }),
        ok(get, { client: 2, during: [1, 2], returns: "b" })
      ),
      "NotLinearizable"
    )
  })

  it("accepts concurrent appends in the opposite order of their calls, but not the loss of one", () => {
    const first = ok(append("a"), { client: 1, during: [0, 4] })
    const second = ok(append("b"), { client: 2, during: [1, 3] })
    assert.strictEqual(
      verdictOf(first, second, ok(get, { client: 3, during: [5, 6], returns: "ba" })),
      "Linearizable"
    )
    assert.strictEqual(
      verdictOf(first, second, ok(get, { client: 3, during: [5, 6], returns: "b" })),
      "NotLinearizable"
    )
  })

  it("rejects two compare-and-sets that both replace the same value", () => {
    assert.strictEqual(
      verdictOf(
        ok(put("0"), { client: 1, during: [0, 1] }),
        ok(cas("0", "1"), { client: 1, during: [2, 5], returns: true }),
        ok(cas("0", "2"), { client: 2, during: [3, 4], returns: true })
      ),
      "NotLinearizable"
    )
  })

  it("rejects two clients that read two writes in opposite order", () => {
    const writes = [ok(put("a"), { client: 1, during: [0, 9] }), ok(put("b"), { client: 2, during: [0, 9] })]
    /** Two reads in a row, while both writes are still running. */
    const reads = (client: number, first: string, second: string) => [
      ok(get, { client, during: [1, 3], returns: first }),
      ok(get, { client, during: [4, 8], returns: second })
    ]
    assert.strictEqual(verdictOf(...writes, ...reads(3, "a", "b"), ...reads(4, "a", "b")), "Linearizable")
    assert.strictEqual(verdictOf(...writes, ...reads(3, "a", "b"), ...reads(4, "b", "a")), "NotLinearizable")
  })

  it("checks a delete's report of whether the key existed, if it makes one", () => {
    const written = ok(put("a"), { client: 1, during: [0, 1] })
    assert.strictEqual(
      verdictOf(
        written,
        ok(remove, { client: 1, during: [2, 3], returns: true }),
        ok(get, { client: 1, during: [4, 5], returns: null })
      ),
      "Linearizable"
    )
    assert.strictEqual(
      verdictOf(written, ok(remove, { client: 1, during: [2, 3], returns: false })),
      "NotLinearizable"
    )
    assert.strictEqual(verdictOf(ok(remove, { client: 1, during: [2, 3], returns: null })), "Linearizable")
  })

  it("treats operations as concurrent if one begins when the other returns", () => {
    assert.strictEqual(
      verdictOf(
        ok(put("a"), { client: 1, during: [0, 5] }),
        ok(get, { client: 2, during: [5, 6], returns: null })
      ),
      "Linearizable"
    )
    assert.strictEqual(
      verdictOf(
        ok(put("a"), { client: 1, during: [0, 5] }),
        ok(get, { client: 2, during: [6, 7], returns: null })
      ),
      "NotLinearizable"
    )
  })

  it("checks each key separately, and names the key that is not linearizable", () => {
    const getOfY = { op: "get", key: "y" } as const
    const verdict = Linearizability.check(KvModel, [
      ok(put("a"), { client: 1, during: [0, 1] }),
      ok(get, { client: 1, during: [2, 3], returns: "a" }),
      ok(getOfY, { client: 2, during: [2, 3], returns: "a" })
    ])
    assert(verdict._tag === "NotLinearizable")
    assert.strictEqual(verdict.partition, `key "y"`)
  })

  it("throws if an operation returns before its call", () => {
    assert.throws(
      () => verdictOf(ok(get, { client: 1, during: [5, 4], returns: null })),
      /client 1 is called at 5 ns and returns at 4 ns/
    )
  })
})

describe("on hand-written histories with unknown or failed writes, the checker", () => {
  it("accepts an unknown write that takes effect never, or long after its client has given up", () => {
    const lateWrite = unknown(put("late"), { client: 1, during: [0, 1] })
    const other = ok(put("b"), { client: 2, during: [2, 3] })
    assert.strictEqual(
      verdictOf(lateWrite, other, ok(get, { client: 2, during: [4, 5], returns: "b" })),
      "Linearizable"
    )
    assert.strictEqual(
      verdictOf(
        lateWrite,
        other,
        ok(get, { client: 2, during: [4, 5], returns: "b" }),
        ok(get, { client: 2, during: [100, 101], returns: "late" })
      ),
      "Linearizable"
    )
  })

  it("rejects an unknown write that is read before its call", () => {
    assert.strictEqual(
      verdictOf(
        ok(get, { client: 2, during: [0, 1], returns: "late" }),
        unknown(put("late"), { client: 1, during: [2, 3] })
      ),
      "NotLinearizable"
    )
  })

  it("rejects an unknown write that takes effect twice", () => {
    assert.strictEqual(
      verdictOf(
        unknown(put("late"), { client: 1, during: [0, 1] }),
        ok(get, { client: 2, during: [4, 5], returns: "late" }),
        ok(put("b"), { client: 2, during: [6, 7] }),
        ok(get, { client: 2, during: [8, 9], returns: "late" })
      ),
      "NotLinearizable"
    )
  })

  it("counts each unknown append at most once", () => {
    const twoAppends = [
      unknown(append("a"), { client: 1, during: [0, 1] }),
      unknown(append("a"), { client: 2, during: [0, 1] })
    ]
    assert.strictEqual(
      verdictOf(...twoAppends, ok(get, { client: 3, during: [2, 3], returns: "aa" })),
      "Linearizable"
    )
    assert.strictEqual(
      verdictOf(...twoAppends, ok(get, { client: 3, during: [2, 3], returns: "aaa" })),
      "NotLinearizable"
    )
  })

  it("requires that a write with the outcome Fail has no effect", () => {
    assert.strictEqual(
      verdictOf(
        failed(put("a"), { client: 1, during: [0, 1] }),
        ok(get, { client: 2, during: [2, 3], returns: "a" })
      ),
      "NotLinearizable"
    )
    assert.strictEqual(
      verdictOf(
        failed(put("a"), { client: 1, during: [0, 1] }),
        ok(get, { client: 2, during: [2, 3], returns: null })
      ),
      "Linearizable"
    )
  })

  it("accepts a compare-and-set that misses the last known value only if an unknown write explains it", () => {
    const write = ok(put("a"), { client: 1, during: [0, 1] })
    const unknownWrite = unknown(put("it was never read"), { client: 2, during: [2, 3] })
    const missedCas = ok(cas("a", "b"), { client: 1, during: [4, 5], returns: false })
    assert.strictEqual(verdictOf(write, unknownWrite, missedCas), "Linearizable")
    assert.strictEqual(verdictOf(write, missedCas), "NotLinearizable")
  })
})

describe("with the model of a single register, the checker", () => {
  /** A successful operation that takes 1 ns. The calls below are 2 ns apart, so none of them overlap. */
  const okInRegister = (
    input: RegisterInput,
    { callNanos, returns }: { readonly callNanos: number; readonly returns: RegisterOutput }
  ): Operation<RegisterInput, RegisterOutput> => ({
    client: 1,
    input,
    callNanos,
    returnNanos: callNanos + 1,
    outcome: { _tag: "Ok", output: returns }
  })
  const swap = { op: "cas", from: 1, to: 2 } as const

  it("accepts a compare-and-set that succeeds only while the register has the expected value", () => {
    // These are the operations of the workload lin-kv of Maelstrom, Jepsen's workbench.
    const history = [
      okInRegister({ op: "read" }, { callNanos: 0, returns: null }),
      okInRegister(swap, { callNanos: 2, returns: false }),
      okInRegister({ op: "write", value: 1 }, { callNanos: 4, returns: null }),
      okInRegister(swap, { callNanos: 6, returns: true }),
      okInRegister({ op: "read" }, { callNanos: 8, returns: 2 })
    ]
    assert.strictEqual(Linearizability.check(RegisterModel, history)._tag, "Linearizable")
    const swappedTwice = [...history, okInRegister(swap, { callNanos: 10, returns: true })]
    assert.strictEqual(Linearizability.check(RegisterModel, swappedTwice)._tag, "NotLinearizable")
  })
})

describe("the counterexample", () => {
  it("has the longest valid order and the operations that do not fit after it, also as text", () => {
    const verdict = Linearizability.check(KvModel, [
      ok(put("a"), { client: 1, during: [0, 1] }),
      ok(put("b"), { client: 1, during: [2, 3] }),
      ok(get, { client: 2, during: [4, 5], returns: "b" }),
      ok(get, { client: 2, during: [6, 7], returns: "a" }), // This read is stale.
      ok(put("c"), { client: 1, during: [8, 9] })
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

  it("gives the verdict TooHard if maxSteps is too small, with the advice to raise it", () => {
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

  it("accepts 20,000 operations of one client in at most three steps each, without a stack overflow", () => {
    const operations = Generated.longHistory({
      seed: 1,
      count: 20_000,
      clients: 1,
      mix: Generated.mixes.register
    })
    const verdict = Linearizability.check(KvModel, operations)
    assert.strictEqual(verdict._tag, "Linearizable")
    assert.isAtMost(verdict.steps, 3 * 20_000)
  })

  /** The clients with lower numbers are left for the other operations of a test. */
  const firstWriter = 10

  /** 500 puts of distinct values by distinct clients, one in each nanosecond from 0 to 499. */
  const unknownWrites = Array.from({ length: 500 }, (_, index) =>
    unknown(put(`u${index}`), { client: firstWriter + index, during: [index, index] })
  )

  it("finds a stale read after 500 unknown writes, without trying all their combinations", () => {
    const staleRead = [
      ok(put("a"), { client: 1, during: [1000, 1001] }),
      ok(put("b"), { client: 1, during: [1002, 1003] }),
      ok(get, { client: 2, during: [1004, 1005], returns: "a" })
    ]
    const verdict = Linearizability.check(KvModel, [...unknownWrites, ...staleRead])
    assert.strictEqual(verdict._tag, "NotLinearizable")
    // That allows 40 steps for each unknown write, whereas they have 2^500 combinations.
    assert.isAtMost(verdict.steps, 40 * unknownWrites.length)
  })

  it("accepts 500 unknown writes whose values are read much later, one after the other", () => {
    const reads = unknownWrites.map((_, index) =>
      ok(get, { client: 3, during: [2000 + index, 2000 + index], returns: `u${index}` })
    )
    assert.strictEqual(verdictOf(...unknownWrites, ...reads), "Linearizable")
  })
})
