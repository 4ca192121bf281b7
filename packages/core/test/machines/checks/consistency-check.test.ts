/**
 * Members whose states differ at the same index detect it, and the one that differs from the majority stops.
 */
import * as Build from "@effect-raft/scripted/Build"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as TestClock from "effect/testing/TestClock"
import * as MachineMetrics from "../../../src/internal/machines/model/MachineMetrics.ts"
import type { EntryKind } from "../../../src/internal/raft/model/LogEntry.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import type { Steps } from "../../../src/internal/machines/model/StateDigest.ts"
import * as Term from "../../../src/internal/raft/model/Term.ts"
import * as ConsistencyCheck from "../../../src/internal/machines/checks/ConsistencyCheck.ts"
import * as DigestComparison from "../../../src/internal/machines/checks/DigestComparison.ts"
import { Kind } from "../../../src/internal/machines/model/EntryKinds.ts"

const [n1, n2, n3] = ["n1", "n2", "n3"].map((id) => NodeId.make(id)) as [NodeId, NodeId, NodeId]
const votersOf = (count: number) => ({ membership: Build.membership({ voters: count }), stores: new Map() })
const three = votersOf(3)
const withEmptied = (nodeId: NodeId) => ({ ...three, stores: new Map([[nodeId, Build.storeOf(nodeId, 1)]]) })
const at = (index: number) => LogIndex.plus(LogIndex.zero, index)
const digestsOf = (digest: number) => [
  { machine: "Same", digest: 0 },
  { machine: "Bank", digest }
]
const checked = (digest: number) => ({ digests: digestsOf(digest), isChecked: true })
const unchecked = (digest: number) => ({ digests: digestsOf(digest), isChecked: false })
/** The reports of n2, n3 and so on. */
const reportsOf = (reports: ReadonlyArray<DigestComparison.Report>) =>
  new Map(reports.map((report, position) => [NodeId.make(`n${position + 2}`), report]))

describe("a node with the digest 1", () => {
  const compare = (digests: ReadonlyArray<number>, among = three) =>
    DigestComparison.compare(n1, digestsOf(1), reportsOf(digests.map(checked)), among)

  it("is confirmed by a majority, although one member differs", () => {
    const found = {
      agreeing: [n2],
      differing: [n3],
      machine: "Bank",
      isConfirmed: true,
      outvotedBy: undefined
    }
    assert.deepStrictEqual(compare([1, 2]), found)
    assert.isFalse(compare([]).isConfirmed)
  })

  it("is outvoted only by an equal majority", () => {
    assert.deepStrictEqual(compare([2, 2]).outvotedBy, [n2, n3])
    assert.deepStrictEqual(compare([2, 2, 3, 2], votersOf(5)).outvotedBy, [n2, n3, NodeId.make("n5")])
    assert.isUndefined(compare([2, 3]).outvotedBy, "three states")
    assert.isUndefined(compare([2], votersOf(2)).outvotedBy, "two members")
  })

  it("is neither outvoted nor confirmed by a voter's id on a different store", () => {
    assert.isUndefined(compare([2, 2], withEmptied(n3)).outvotedBy)
    assert.isFalse(compare([2, 1], withEmptied(n3)).isConfirmed)
  })

  it("passes its start on a different store only when a majority of the voters agrees", () => {
    const judge = (...reports: ReadonlyArray<DigestComparison.Report>) =>
      DigestComparison.judgeStart(n1, digestsOf(1), reportsOf(reports), withEmptied(n1), true)?.isSame
    assert.isUndefined(judge(checked(1)), "the silence of the third is no evidence")
    assert.isFalse(judge(checked(1), checked(2)))
    assert.isTrue(judge(checked(1), checked(1)))
  })

  it("does not compare a machine of which a peer has no digest", () => {
    assert.isUndefined(DigestComparison.findDifference(digestsOf(1), digestsOf(2).slice(0, 1)))
  })

  it.each([
    ["a checked member makes a majority with it", [checked(1)], false, true],
    ["that holds although the third differs", [checked(1), checked(2)], false, true],
    ["a checked member differs, and the third may still answer", [checked(2)], false, undefined],
    ["a checked member differs, and the third is silent", [checked(2)], true, false],
    ["all have started with the same state", [unchecked(1), unchecked(1)], false, true],
    ["two have started, and the third may still answer", [unchecked(1)], false, undefined],
    ["two have started, and the third is silent", [unchecked(1)], true, true],
    ["two have started with the same edit, and the third has not", [unchecked(1), checked(2)], false, false],
    ["all have started, and one differs", [unchecked(1), unchecked(2)], false, true],
    ["all have started with different states", [unchecked(2), unchecked(3)], false, false],
    ["nobody answers", [], true, undefined]
  ])("at its start: %s", (_, reports, isOver, isSame) => {
    const verdict = DigestComparison.judgeStart(n1, digestsOf(1), reportsOf(reports), three, isOver)
    assert.strictEqual(verdict?.isSame, isSame)
  })

  it("at its start fails as soon as it is outvoted, and ignores learners", () => {
    const judge = (reports: ReadonlyArray<DigestComparison.Report>, voters: number) =>
      DigestComparison.judgeStart(n1, digestsOf(1), reportsOf(reports), votersOf(voters), false)?.isSame
    assert.isFalse(judge([unchecked(2), unchecked(2), unchecked(2)], 5))
    assert.isTrue(judge([unchecked(1), checked(2)], 2))
  })
})

/** Lets the check finish its current work. */
const settle = Effect.repeat(Effect.yieldNow, { times: 20 })

const start = Effect.fnUntraced(function* (options: Partial<ConsistencyCheck.Options> = {}) {
  const [sent, confirmed]: [Array<number>, Array<number>] = [[], []]
  const check = yield* ConsistencyCheck.make({
    nowMillis: () => 0,
    self: n1,
    intervalMillis: 1000,
    electionTimeoutMillis: 500,
    onPeerOutvoted: () => {},
    setDiverged: () => {},
    requestCheck: () => {},
    isDatabase: () => false,
    comparePlatform: () => ({}),
    replayedIndex: 0,
    voters: () => three,
    isChecked: () => true,
    broadcast: ({ index }) => void sent.push(index),
    onConfirmed: ({ index }) => void confirmed.push(index),
    ...options
  })
  return {
    check,
    sent,
    confirmed,
    run: yield* Effect.forkChild(Effect.flip(check.run), { startImmediately: true }),
    apply: (index: number, timestampMillis: number, steps: Steps = () => 1, kind: EntryKind = "Command") =>
      check.onApplied({ index: at(index), term: Term.zero, kind, timestampMillis }, () => [
        { machine: "Bank", steps }
      ]),
    receive: (from: NodeId, index: number, report: DigestComparison.Report) =>
      Effect.suspend(() => {
        check.onReport(from, { ...report, index: at(index) })
        return settle
      })
  }
})

it.effect("after a suspicion a node asks for a check until a later round confirms its state", () =>
  Effect.gen(function* () {
    const clock = yield* Clock.Clock
    let requests = 0
    const { apply, check, receive } = yield* start({
      nowMillis: () => clock.currentTimeMillisUnsafe(),
      requestCheck: () => requests++
    })
    for (const index of [4, 5]) {
      check.onSuspicion(index)
      yield* settle
    }
    assert.strictEqual(requests, 1)
    yield* TestClock.adjust(500)
    assert.strictEqual(requests, 2)
    apply(6, 0, () => 1, Kind.Check)
    yield* receive(n2, 6, checked(1))
    yield* TestClock.adjust("1 minute")
    assert.strictEqual(requests, 2)
  })
)

it.effect("a single member with another state is logged by name and counted, once", () =>
  Effect.gen(function* () {
    const lines: Array<string> = []
    const logger = Logger.make(({ message }) => void lines.push(String(message)))
    const { apply, confirmed, receive } = yield* Effect.provide(start(), Logger.layer([logger]))
    apply(6, 2000)
    yield* receive(n3, 6, checked(2))
    assert.isEmpty(confirmed)
    yield* receive(n2, 6, checked(1))
    assert.deepStrictEqual(confirmed, [6])
    assert.lengthOf(lines, 1)
    assert.match(
      lines[0]!,
      /^At index 6 the state of Bank on n3 differs from the state on n1: .* Do not stop or roll back/
    )
    assert.strictEqual((yield* Metric.value(MachineMetrics.stateDifferences)).count, 1)
  }).pipe(
    Effect.provideServiceEffect(
      Metric.MetricRegistry,
      Effect.sync(() => new Map())
    )
  )
)

it.effect("a member that lags by many intervals still compares its state", () =>
  Effect.gen(function* () {
    const { apply, confirmed, receive } = yield* start()
    const lag = 20
    for (let index = 1; index <= 2 * lag; index++) {
      if (index > lag) apply(index - lag, index * 1000)
      yield* settle
      yield* receive(n2, index, checked(1))
    }
    assert.deepStrictEqual(confirmed, [1, 13])
  })
)

it.effect("other fibers run between two portions of a digest", () =>
  Effect.gen(function* () {
    let portions = 0
    ;(yield* start()).apply(6, 2000, () => (++portions === 3 ? 1 : undefined))
    const seen: Array<number> = []
    while (portions < 3) {
      yield* Effect.yieldNow
      seen.push(portions)
    }
    assert.include(seen, 2)
  })
)

it.effect(
  "digests are computed at the first entry of an interval and at a Check entry, but not in a replay",
  () =>
    Effect.gen(function* () {
      const { apply, check, sent } = yield* start({ replayedIndex: 2 })
      check.onRestored(900)
      for (const [index, time, kind] of [
        [2, 950, Kind.Check],
        [3, 950, "Command"],
        [4, 1100, "Command"],
        [5, 1900, "Command"],
        [6, 2000, "Command"],
        [7, 2000, Kind.Check]
      ] as const) {
        apply(index, time, undefined, kind)
        yield* settle
      }
      assert.deepStrictEqual(sent, [4, 6, 7])
    })
)

it.effect("a majority stops a node only with checked digests of the same index", () =>
  Effect.gen(function* () {
    const { apply, receive, run } = yield* start()
    apply(6, 2000)
    yield* receive(n2, 6, checked(7))
    yield* receive(n3, 5, checked(7))
    yield* receive(n3, 6, unchecked(7))
    assert.isUndefined(run.pollUnsafe())
    yield* receive(n3, 6, checked(7))
    const diverged = yield* Fiber.join(run)
    assert.deepInclude(diverged, { _tag: "StateDiverged", machine: "Bank", index: at(6), others: [n2, n3] })
  })
)

it.effect("after a slow portion of a digest, the node has three times as long for other work", () =>
  Effect.gen(function* () {
    let portions = 0
    const { apply } = yield* start({ nowMillis: () => 100 * portions })
    apply(3, 1000, () => {
      portions += 1
    })
    yield* settle
    yield* TestClock.adjust(299)
    assert.strictEqual(portions, 1)
    yield* TestClock.adjust(1)
    assert.strictEqual(portions, 2)
  })
)

it.effect(
  "a node that differs from a voter is diverged after a timeout, and asks again until it is confirmed",
  () =>
    Effect.gen(function* () {
      const clock = yield* Clock.Clock
      const seen = { isDiverged: false, requests: 0 }
      const { apply, receive } = yield* start({
        nowMillis: () => clock.currentTimeMillisUnsafe(),
        setDiverged: (isDiverged) => {
          seen.isDiverged = isDiverged
        },
        requestCheck: () => {
          seen.requests += 1
        }
      })
      apply(5, 1000)
      yield* receive(NodeId.make("learner"), 5, checked(2))
      yield* TestClock.adjust("2 seconds")
      assert.isFalse(seen.isDiverged, "only a learner differs")

      apply(6, 2000)
      yield* receive(n3, 6, checked(2))
      assert.isFalse(seen.isDiverged, "n2 may still answer")
      yield* TestClock.adjust("70 seconds")
      assert.deepStrictEqual(seen, { isDiverged: true, requests: 1 })

      apply(7, 3000)
      yield* receive(n2, 7, checked(1))
      yield* TestClock.adjust("70 seconds")
      assert.deepStrictEqual(seen, { isDiverged: false, requests: 1 })
    })
)
