/** Members whose states differ at the same index detect it, and the one that differs from the majority stops. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as TestClock from "effect/testing/TestClock"
import * as RaftMetrics from "../src/internal/trace/RaftMetrics.ts"
import * as LogIndex from "../src/internal/model/LogIndex.ts"
import * as Membership from "../src/internal/model/Membership.ts"
import { NodeId } from "../src/internal/model/NodeId.ts"
import * as ConsistencyCheck from "../src/internal/node/ConsistencyCheck.ts"
import type { DigestAt } from "../src/internal/node/ConsistencyCheck.ts"

const [n1, n2, n3] = ["n1", "n2", "n3"].map((id) => NodeId.make(id)) as [NodeId, NodeId, NodeId]
const membership = Membership.ofVoters({ n1: "memory:1", n2: "memory:2", n3: "memory:3" })
const at = (index: number) => LogIndex.plus(LogIndex.zero, index)
const digestOf = (digest: number, index = 5): DigestAt => ({ index: at(index), digest })
const entry = (index: number, timestampMillis: number) => ({ index: at(index), timestampMillis })

const compare = (received: ReadonlyArray<readonly [NodeId, DigestAt]>, among = membership) =>
  ConsistencyCheck.compareDigests(n1, digestOf(1), new Map(received), among)

it("equal states and states of another index are not reported", () => {
  const none = { differing: [], isOutvoted: false }
  assert.deepStrictEqual(compare([]), none)
  assert.deepStrictEqual(
    compare([
      [n2, digestOf(1)],
      [n3, digestOf(9, 6)]
    ]),
    none
  )
})

it("a single member with another state is reported, and the others continue", () => {
  const received = [
    [n2, digestOf(1)],
    [n3, digestOf(2)]
  ] as const
  assert.deepStrictEqual(compare(received), { differing: [n3], isOutvoted: false })
  // Two members have no majority.
  const two = Membership.ofVoters({ n1: "memory:1", n2: "memory:2" })
  assert.deepStrictEqual(compare([[n2, digestOf(2)]], two), { differing: [n2], isOutvoted: false })
})

it("a member that differs from an equal majority stops", () => {
  const others = (one: number, other: number) =>
    [
      [n2, digestOf(one)],
      [n3, digestOf(other)]
    ] as const
  assert.deepStrictEqual(compare(others(2, 2)), { differing: [n2, n3], isOutvoted: true })
  assert.isFalse(compare(others(2, 3)).isOutvoted, "three states, and no majority")
})

/** Lets the check finish its current work. */
const settle = Effect.repeat(Effect.yieldNow, { times: 20 })

it.effect("a single member with another state is logged by name and counted", () =>
  Effect.gen(function* () {
    const lines: Array<string> = []
    const logger = Logger.make(({ message }) => void lines.push(String(message)))
    const check = ConsistencyCheck.make({
      nowMillis: () => 0,
      self: n1,
      intervalMillis: 1000,
      membership: () => membership,
      broadcast: () => undefined
    })
    yield* Effect.forkChild(Effect.provide(check.run, Logger.layer([logger])), { startImmediately: true })
    check.onApplied(entry(6, 2000), () => () => 1)
    check.onDigest(n3, digestOf(2, 6))
    yield* settle
    assert.lengthOf(lines, 1)
    assert.match(
      lines[0]!,
      /^At index 6 the state of n3 differs from the state of n1\. A handler is not deterministic/
    )
    assert.strictEqual((yield* Metric.value(RaftMetrics.stateDifferences)).count, 1)
  }).pipe(
    Effect.provideServiceEffect(
      Metric.MetricRegistry,
      Effect.sync(() => new Map())
    )
  )
)

it.effect("other fibers run between two portions of a digest", () =>
  Effect.gen(function* () {
    const check = ConsistencyCheck.make({
      nowMillis: () => 0,
      self: n1,
      intervalMillis: 1000,
      membership: () => membership,
      broadcast: () => undefined
    })
    yield* Effect.forkChild(check.run, { startImmediately: true })
    let portions = 0
    check.onApplied(entry(6, 2000), () => () => {
      portions += 1
      return portions === 3 ? 1 : undefined
    })
    const seen: Array<number> = []
    while (portions < 3) {
      yield* Effect.yieldNow
      seen.push(portions)
    }
    assert.include(seen, 2)
  })
)

it.effect("digests are computed at the first entry of an interval, a portion at a time", () =>
  Effect.gen(function* () {
    const sent: Array<DigestAt> = []
    const check = ConsistencyCheck.make({
      nowMillis: () => 0,
      self: n1,
      intervalMillis: 1000,
      membership: () => membership,
      broadcast: (digest) => void sent.push(digest)
    })
    const run = yield* Effect.forkChild(Effect.flip(check.run), { startImmediately: true })
    const stateAt = (index: number) => () => {
      let portions = 3
      return () => (portions-- > 0 ? undefined : index)
    }
    check.onRestored(900)
    for (const [index, time] of [
      [3, 950],
      [4, 1100],
      [5, 1900],
      [6, 2000]
    ] as const) {
      check.onApplied(entry(index, time), stateAt(index))
      yield* settle
    }
    assert.deepStrictEqual(sent, [digestOf(4, 4), digestOf(6, 6)])

    // One different state is logged. With the second there is a majority.
    check.onDigest(n2, digestOf(7, 6))
    yield* settle
    assert.isUndefined(run.pollUnsafe())
    check.onDigest(n3, digestOf(7, 6))
    const diverged = yield* Fiber.join(run)
    assert.deepInclude(diverged, { _tag: "StateDiverged", index: at(6), others: [n2, n3] })
  })
)

it.effect("after a slow portion of a digest, the node has three times as long for other work", () =>
  Effect.gen(function* () {
    let portions = 0
    const check = ConsistencyCheck.make({
      nowMillis: () => 100 * portions,
      self: n1,
      intervalMillis: 1000,
      membership: () => membership,
      broadcast: () => {}
    })
    yield* Effect.forkChild(check.run, { startImmediately: true })
    check.onApplied(entry(3, 1000), () => () => void (portions += 1))
    yield* TestClock.adjust(299)
    assert.strictEqual(portions, 1)
    yield* TestClock.adjust(1)
    assert.strictEqual(portions, 2)
  })
)
