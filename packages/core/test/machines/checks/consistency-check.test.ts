/**
 * Tests how a node finds out whether its state differs from that of its peers. No cluster runs here: the node
 * is always n1, and the tests supply its applied entries and its peers' messages. The first part tests the
 * pure functions of `DigestComparison`, and the second the `ConsistencyCheck` that uses them.
 *
 * - A _digest_ is a hash of a state machine's state. Here it is a small number: n1 always has `own`.
 * - A _report_ has the digests of one peer after one log entry. All digests for that entry form a _round_.
 * - A node is _checked_ once it has passed the comparison at its start, and _unchecked_ before.
 * - A state is _confirmed_ if a majority has it, and _outvoted_ if a majority shares a different one.
 */
import * as Build from "@effect-raft/scripted/Build"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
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
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")

/** The voters n1, n2 and so on, each with the store (the data directory) that the membership names. */
const votersOf = (count: number) => ({ membership: Build.membership({ voters: count }), stores: new Map() })
const threeVoters = votersOf(3)
/** Three voters, of which `nodeId` has lost its data and runs with a new store. */
const withNewStoreAt = (nodeId: NodeId) => ({
  ...threeVoters,
  stores: new Map([[nodeId, Build.storeIdOf(nodeId, 1)]])
})

// The digests of three different states.
const own = 1
const other = 2
const third = 3

const logIndex = (index: number) => LogIndex.plus(LogIndex.zero, index)

/** The digests of a node with two state machines. Only those of "Bank" vary. */
const digestsOf = (digest: number) => [
  { machine: "Same", digest: 0 },
  { machine: "Bank", digest }
]
/** The report of a peer that has passed its start check. */
const checked = (digest: number) => ({ digests: digestsOf(digest), isChecked: true })
/** The report of a peer that has just started. */
const unchecked = (digest: number) => ({ digests: digestsOf(digest), isChecked: false })
/** Assigns the reports to n2, n3 and so on. */
const reportsOf = (reports: ReadonlyArray<DigestComparison.Report>) =>
  new Map(reports.map((report, at) => [NodeId.make(`n${at + 2}`), report]))

describe("a running node", () => {
  /** Compares the state of n1 with the digests of checked peers: n2, n3 and so on. */
  const compare = (peerDigests: ReadonlyArray<number>, voters = threeVoters) =>
    DigestComparison.compare(n1, digestsOf(own), reportsOf(peerDigests.map(checked)), voters)

  it("is confirmed by a majority, although one member differs", () => {
    const expected = {
      agreeing: [n2],
      differing: [n3],
      machine: "Bank",
      isConfirmed: true,
      outvotedBy: undefined
    }
    assert.deepStrictEqual(compare([own, other]), expected)
  })

  it("is not confirmed while no peer has reported", () => {
    assert.isFalse(compare([]).isConfirmed)
  })

  it("is outvoted only by a majority whose members agree with each other", () => {
    assert.deepStrictEqual(compare([other, other]).outvotedBy, [n2, n3])
    assert.deepStrictEqual(compare([other, other, third, other], votersOf(5)).outvotedBy, [
      n2,
      n3,
      NodeId.make("n5")
    ])
    assert.isUndefined(compare([other, third]).outvotedBy, "three states")
    assert.isUndefined(compare([other], votersOf(2)).outvotedBy, "two members")
  })

  it("is neither outvoted nor confirmed with the help of a voter that runs with a new store", () => {
    assert.isUndefined(compare([other, other], withNewStoreAt(n3)).outvotedBy)
    assert.isFalse(compare([other, own], withNewStoreAt(n3)).isConfirmed)
  })

  it("does not compare a state machine of which a peer has no digest", () => {
    const withoutBank = digestsOf(other).slice(0, 1)
    assert.isUndefined(DigestComparison.findDifference(digestsOf(own), withoutBank))
  })
})

describe("a starting node", () => {
  /** What n1 concludes from the reports. `hasTimedOut` says that it no longer waits for the missing ones. */
  const judge = (
    reports: ReadonlyArray<DigestComparison.Report>,
    { hasTimedOut = false, voters = threeVoters } = {}
  ) => {
    const verdict = DigestComparison.judgeStart(n1, digestsOf(own), reportsOf(reports), voters, hasTimedOut)
    if (verdict === undefined) return "waits"
    return verdict.isSame ? "passes" : "fails"
  }

  it("passes if a checked peer makes a majority with it", () => {
    assert.strictEqual(judge([checked(own)]), "passes")
  })

  it("passes if a checked peer agrees, although the third node differs", () => {
    assert.strictEqual(judge([checked(own), checked(other)]), "passes")
  })

  it("waits if a checked peer differs, and the third node may still answer", () => {
    assert.strictEqual(judge([checked(other)]), "waits")
  })

  it("fails if a checked peer differs, and the third node is silent", () => {
    assert.strictEqual(judge([checked(other)], { hasTimedOut: true }), "fails")
  })

  it("passes if both peers are unchecked, and agree", () => {
    assert.strictEqual(judge([unchecked(own), unchecked(own)]), "passes")
  })

  it("waits if an unchecked peer agrees, and the third node may still answer", () => {
    assert.strictEqual(judge([unchecked(own)]), "waits")
  })

  it("passes if an unchecked peer agrees, and the third node is silent", () => {
    assert.strictEqual(judge([unchecked(own)], { hasTimedOut: true }), "passes")
  })

  it("fails if an unchecked peer agrees, but a checked one differs", () => {
    assert.strictEqual(judge([unchecked(own), checked(other)]), "fails")
  })

  it("passes if both peers are unchecked, and only one differs", () => {
    assert.strictEqual(judge([unchecked(own), unchecked(other)]), "passes")
  })

  it("fails if both peers are unchecked, and all states differ", () => {
    assert.strictEqual(judge([unchecked(other), unchecked(third)]), "fails")
  })

  it("waits if nobody answers", () => {
    assert.strictEqual(judge([], { hasTimedOut: true }), "waits")
  })

  it("needs a majority of the voters without itself if it runs with a new store", () => {
    const options = { hasTimedOut: true, voters: withNewStoreAt(n1) }
    assert.strictEqual(judge([checked(own)], options), "waits", "the silence of the third is no evidence")
    assert.strictEqual(judge([checked(own), checked(other)], options), "fails")
    assert.strictEqual(judge([checked(own), checked(own)], options), "passes")
  })

  it("fails as soon as it is outvoted, although a voter has not answered yet", () => {
    assert.strictEqual(
      judge([unchecked(other), unchecked(other), unchecked(other)], { voters: votersOf(5) }),
      "fails"
    )
  })

  it("ignores the report of a peer that is not a voter", () => {
    // Only n1 and n2 are voters, so the checked n3 cannot overrule them.
    assert.strictEqual(judge([unchecked(own), checked(other)], { voters: votersOf(2) }), "passes")
  })
})

/** Lets the check finish its current work, without advancing the clock. */
const settle = Effect.repeat(Effect.yieldNow, { times: 20 })

interface AppliedEntry {
  readonly index: number
  readonly timestampMillis: number
  readonly kind?: EntryKind
  readonly steps?: Steps
}

const electionTimeoutMillis = 500

/**
 * Runs the `ConsistencyCheck` of n1, a checked node among three voters. A round begins at the first entry in
 * each second of the log's timestamps, and at each `Check` entry.
 */
const startCheck = Effect.fnUntraced(function* (options: Partial<ConsistencyCheck.Options> = {}) {
  const sentIndexes: Array<number> = []
  const confirmedIndexes: Array<number> = []
  const check = yield* ConsistencyCheck.make({
    nowMillis: () => 0,
    self: n1,
    intervalMillis: 1000,
    electionTimeoutMillis,
    onPeerOutvoted: () => {},
    setDiverged: () => {},
    requestCheck: () => {},
    isDatabase: () => false,
    comparePlatform: () => ({}),
    replayedIndex: 0,
    voters: () => threeVoters,
    isChecked: () => true,
    broadcast: ({ index }) => {
      sentIndexes.push(index)
    },
    onConfirmed: ({ index }) => {
      confirmedIndexes.push(index)
    },
    ...options
  })
  return {
    check,
    /** The indexes of the rounds for which n1 has sent its digests to its peers. */
    sentIndexes,
    /** The indexes of the rounds that have confirmed the state of n1. */
    confirmedIndexes,
    /** A fiber that ends with the check's error when n1 is outvoted. */
    failure: yield* Effect.forkChild(Effect.flip(check.run), { startImmediately: true }),
    /**
     * Tells the check that n1 has applied an entry. If that begins a round, the check calls `steps` until it
     * returns the digest.
     */
    apply: ({ index, kind = "Command", steps = () => own, timestampMillis }: AppliedEntry) =>
      check.onApplied({ index: logIndex(index), term: Term.zero, kind, timestampMillis }, () => [
        { machine: "Bank", steps }
      ]),
    /** Delivers a peer's report for the round at `index`, and lets the check act on it. */
    receive: (from: NodeId, report: DigestComparison.Report, { index }: { readonly index: number }) =>
      Effect.suspend(() => {
        check.onReport(from, { ...report, index: logIndex(index) })
        return settle
      })
  }
})

describe("the computation of digests", () => {
  it.effect(
    "digests are computed at the first entry of an interval and at a Check entry, but not in a replay",
    () =>
      Effect.gen(function* () {
        // The node has restored a snapshot from the first interval, and replays its log up to index 2.
        const { apply, check, sentIndexes } = yield* startCheck({ replayedIndex: 2 })
        check.onRestored(900)
        const entries: ReadonlyArray<AppliedEntry> = [
          { index: 2, timestampMillis: 950, kind: Kind.Check }, // replayed
          { index: 3, timestampMillis: 950 },
          { index: 4, timestampMillis: 1100 }, // first of its interval
          { index: 5, timestampMillis: 1900 },
          { index: 6, timestampMillis: 2000 }, // first of its interval
          { index: 7, timestampMillis: 2000, kind: Kind.Check }
        ]
        for (const entry of entries) {
          apply(entry)
          yield* settle
        }
        assert.deepStrictEqual(sentIndexes, [4, 6, 7])
      })
  )

  it.effect("other fibers run between two steps of the computation of a digest", () =>
    Effect.gen(function* () {
      let stepCount = 0
      const finishInThreeSteps: Steps = () => {
        stepCount += 1
        return stepCount === 3 ? own : undefined
      }
      const { apply } = yield* startCheck()
      apply({ index: 6, timestampMillis: 2000, steps: finishInThreeSteps })

      const observedCounts: Array<number> = []
      while (stepCount < 3) {
        yield* Effect.yieldNow
        observedCounts.push(stepCount)
      }
      assert.include(observedCounts, 2)
    })
  )

  it.effect("after a slow step of a digest, the node has three times as long for other work", () =>
    Effect.gen(function* () {
      // The node's clock advances only with the steps.
      const stepMillis = 100
      let stepCount = 0
      const { apply } = yield* startCheck({ nowMillis: () => stepMillis * stepCount })
      const neverFinish: Steps = () => {
        stepCount += 1
      }
      apply({ index: 3, timestampMillis: 1000, steps: neverFinish })
      yield* settle
      yield* TestClock.adjust(3 * stepMillis - 1)
      assert.strictEqual(stepCount, 1)
      yield* TestClock.adjust(1)
      assert.strictEqual(stepCount, 2)
    })
  )
})

describe("the reports of peers", () => {
  it.effect("a single peer with a different state is logged by name and counted, only once", () =>
    Effect.gen(function* () {
      const logs = LogCapture.make()
      const { apply, confirmedIndexes, receive } = yield* Effect.provide(startCheck(), logs.layer)
      apply({ index: 6, timestampMillis: 2000 })
      yield* receive(n3, checked(other), { index: 6 })
      assert.isEmpty(confirmedIndexes)
      yield* receive(n2, checked(own), { index: 6 })
      assert.deepStrictEqual(confirmedIndexes, [6])
      assert.lengthOf(logs.lines, 1)
      assert.match(
        logs.lines[0]!,
        /^At index 6 the state of Bank on n3 differs from the state on n1: .* Do not stop or roll back/
      )
      assert.strictEqual((yield* Metric.value(MachineMetrics.stateDifferences)).count, 1)
    }).pipe(
      // With a registry of its own, the counter does not include the differences of other tests.
      Effect.provideServiceEffect(
        Metric.MetricRegistry,
        Effect.sync(() => new Map())
      )
    )
  )

  it.effect("a member that lags by many intervals still compares its state", () =>
    Effect.gen(function* () {
      const { apply, confirmedIndexes, receive } = yield* startCheck()
      // n2 reports on one entry per interval, and n1 applies each entry 20 intervals later.
      const lag = 20
      for (let index = 1; index <= 2 * lag; index++) {
        if (index > lag) apply({ index: index - lag, timestampMillis: index * 1000 })
        yield* settle
        yield* receive(n2, checked(own), { index })
      }
      // A node keeps a peer's latest 8 reports, and also the first one that it has yet to reach. That is 1 at
      // first. When n1 gets there, the latest 8 are 13 to 20, so 13 is next.
      assert.deepStrictEqual(confirmedIndexes, [1, 13])
    })
  )

  it.effect("a majority stops a node only with checked digests of the same index", () =>
    Effect.gen(function* () {
      const { apply, failure, receive } = yield* startCheck()
      apply({ index: 6, timestampMillis: 2000 })
      yield* receive(n2, checked(other), { index: 6 })

      // Neither of these reports makes a majority with n2: one is for another index, and one is unchecked.
      yield* receive(n3, checked(other), { index: 5 })
      yield* receive(n3, unchecked(other), { index: 6 })
      assert.isUndefined(failure.pollUnsafe())

      yield* receive(n3, checked(other), { index: 6 })
      const diverged = yield* Fiber.join(failure)
      assert.deepInclude(diverged, {
        _tag: "StateDiverged",
        machine: "Bank",
        index: logIndex(6),
        others: [n2, n3]
      })
    })
  )
})

describe("requests for another round", () => {
  it.effect(
    "a node whose state is suspected asks for a Check entry until a later round confirms the state",
    () =>
      Effect.gen(function* () {
        const clock = yield* Clock.Clock
        let requests = 0
        const { apply, check, receive } = yield* startCheck({
          nowMillis: () => clock.currentTimeMillisUnsafe(),
          requestCheck: () => requests++
        })

        // A suspicion arises if a database has a different result for an entry than the leader had. Two of
        // them cause one request, which is repeated after an election timeout.
        for (const index of [4, 5]) {
          check.onSuspicion(index)
          yield* settle
        }
        assert.strictEqual(requests, 1)
        yield* TestClock.adjust(electionTimeoutMillis)
        assert.strictEqual(requests, 2)

        // The requested entry arrives, and n2 confirms the state.
        apply({ index: 6, timestampMillis: 0, kind: Kind.Check })
        yield* receive(n2, checked(own), { index: 6 })
        yield* TestClock.adjust("1 minute")
        assert.strictEqual(requests, 2)
      })
  )

  it.effect(
    "a node that differs from a voter is diverged after a timeout, and asks again until it is confirmed",
    () =>
      Effect.gen(function* () {
        const clock = yield* Clock.Clock
        const seen = { isDiverged: false, requests: 0 }
        const { apply, receive } = yield* startCheck({
          nowMillis: () => clock.currentTimeMillisUnsafe(),
          setDiverged: (isDiverged) => {
            seen.isDiverged = isDiverged
          },
          requestCheck: () => {
            seen.requests += 1
          }
        })

        // A learner's different state does not put that of n1 in doubt.
        apply({ index: 5, timestampMillis: 1000 })
        yield* receive(NodeId.make("learner"), checked(other), { index: 5 })
        yield* TestClock.adjust("2 seconds")
        assert.isFalse(seen.isDiverged, "only a learner differs")

        // A voter differs, and the third is silent. A node in this situation asks for a round once a minute.
        apply({ index: 6, timestampMillis: 2000 })
        yield* receive(n3, checked(other), { index: 6 })
        assert.isFalse(seen.isDiverged, "n2 may still answer")
        yield* TestClock.adjust("70 seconds")
        assert.deepStrictEqual(seen, { isDiverged: true, requests: 1 })

        // A later round confirms the state, and the requests end.
        apply({ index: 7, timestampMillis: 3000 })
        yield* receive(n2, checked(own), { index: 7 })
        yield* TestClock.adjust("70 seconds")
        assert.deepStrictEqual(seen, { isDiverged: false, requests: 1 })
      })
  )
})
