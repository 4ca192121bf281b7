/** What timers and operators see of wall clocks that are wrong by a year. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import { includesSlow, scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/Identity.ts"
import { Orders } from "../../support/Orders.ts"
import * as WrongClockRuns from "../../support/WrongClockRuns.ts"

const yearSeconds = 365 * 86_400

/** A cluster with a timer of 30 days. */
const start = Effect.fnUntraced(function* (size: number) {
  const clocks = new Map<NodeId, NodeClock>()
  const cluster = yield* TestCluster.make(Orders, {
    size,
    seed: "1",
    clockOf: (nodeId, world) => {
      if (!clocks.has(nodeId)) clocks.set(nodeId, new NodeClock(world, 0))
      return clocks.get(nodeId)!
    }
  })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.at(leader).Plan({ name: "trial", after: 30 * 86_400_000 })
  yield* cluster.advance("1 second")
  const [first, second] = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
  const jump = (nodeId: NodeId, years: number) => clocks.get(nodeId)!.jump(years * yearSeconds * 1000)
  return { cluster, leader, first: first!, second: second!, jump }
})

const readGauge = (name: string, node: NodeId) =>
  Effect.map(Metric.snapshot, (series) => {
    const { state } = series.find(({ attributes, id }) => id === name && attributes?.["node"] === node)!
    return "value" in state ? Number(state.value) : Number.NaN
  })

/** Runs a test with its own metrics, and a function that counts lines of the nodes' logs. */
const observed =
  <A, E, R>(body: (countLines: (pattern: RegExp) => number) => Effect.Effect<A, E, R>) =>
  () => {
    const lines: Array<string> = []
    return body((pattern) => lines.filter((line) => pattern.test(line)).length).pipe(
      Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])),
      Effect.provideService(Metric.MetricRegistry, new Map())
    )
  }

it.effect(
  "a node whose clock is ahead says so, gets no transfer, loses the election, and fires no timer",
  observed(
    Effect.fnUntraced(function* (countLines) {
      const { cluster, first, jump, leader, second } = yield* start(3)
      jump(first, 1)
      yield* cluster.advance("5 seconds")
      assert.strictEqual(countLines(/The time is wrong/), 1)
      assert.strictEqual(countLines(/its clock is 36.* ahead of its peers/), 1)
      assert.closeTo(yield* readGauge("raft_clock_skew_seconds", first), yearSeconds, 1)
      assert.strictEqual(yield* readGauge("raft_schedule_overdue_seconds", first), 0)
      const refusal = yield* cluster.drive(
        Effect.flip(cluster.node(leader).transferLeadership({ to: first }))
      )
      assert.include(refusal.message, "its clock is far ahead")

      yield* cluster.kill(leader)
      assert.strictEqual(yield* cluster.awaitLeader(), second)
      assert.strictEqual(countLines(/refuses to vote/), 1)
      jump(first, -1)
      yield* cluster.advance("1 second")
      assert.deepEqual(yield* cluster.at(second).Fired(), [])
      assert.deepInclude((yield* cluster.node(first).status).health, {
        clockSkewSeconds: 0,
        logAheadSeconds: 0
      })
    })
  )
)

it.effect(
  "a voter gives in, with a warning, if only the node whose clock is ahead has the whole log",
  observed(
    Effect.fnUntraced(function* (countLines) {
      const { cluster, first, jump, leader, second } = yield* start(3)
      jump(first, 1)
      yield* cluster.kill(second)
      yield* cluster.at(leader).Fire({ name: "missed" })
      yield* cluster.kill(leader)
      yield* cluster.start(second)
      yield* cluster.advance("4 seconds")
      assert.deepEqual(cluster.leaders(), [])
      yield* cluster.advance("4 seconds")
      assert.deepEqual(cluster.leaders(), [first])
      assert.strictEqual(countLines(/voting for it anyway/), 1)
    })
  )
)

it.effect(
  "a cluster that was off for a year starts without a warning, and fires its timers",
  observed(
    Effect.fnUntraced(function* (countLines) {
      const { cluster, jump, leader } = yield* start(3)
      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
      for (const nodeId of cluster.nodeIds) jump(nodeId, 1)
      for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
      yield* cluster.advance("4 seconds")
      assert.deepEqual(yield* cluster.at(leader).Fired(), ["trial"])
      assert.strictEqual(countLines(/clock/), 0)
    })
  )
)

it.effect(
  "a single node whose log is ahead says so, and measures an overdue job by the log's time",
  observed(
    Effect.fnUntraced(function* (countLines) {
      const { cluster, jump, leader } = yield* start(1)
      jump(leader, 1)
      yield* cluster.restart(leader)
      yield* cluster.awaitLeader()
      jump(leader, -1)
      yield* cluster.at(leader).Send({ to: ["ann"] })
      yield* cluster.advance("8 seconds")
      assert.strictEqual(countLines(/the log's time is 364d .* ahead of the clock/), 1)
      assert.closeTo(yield* readGauge("raft_log_ahead_seconds", leader), yearSeconds - 4, 1)
      assert.closeTo(yield* readGauge("raft_schedule_overdue_seconds", leader), 4, 0.1)
    })
  )
)

for (const size of [1, 3])
  it.effect(
    `after all clocks of ${size} jump ahead, the leader says that the log is behind, and a new term corrects it`,
    observed(
      Effect.fnUntraced(function* (countLines) {
        const { cluster, first, jump, leader } = yield* start(size)
        for (const nodeId of cluster.nodeIds) jump(nodeId, 1)
        yield* cluster.advance("8 seconds")
        assert.strictEqual(countLines(/the log's time is 364d .* behind the clock/), 1)
        assert.closeTo(yield* readGauge("raft_log_ahead_seconds", leader), -yearSeconds, 2)
        assert.deepEqual(yield* cluster.at(leader).Fired(), [])

        if (size === 1) yield* cluster.restart(leader)
        else yield* cluster.drive(cluster.node(leader).transferLeadership({ to: first }))
        const next = yield* cluster.awaitLeader()
        yield* cluster.advance("1 second")
        assert.strictEqual((yield* cluster.node(next).status).health.logAheadSeconds, 0)
        assert.deepEqual(yield* cluster.at(next).Fired(), ["trial"])
      })
    )
  )

if (includesSlow)
  it("simulated clusters with wrong clocks stay safe and elect a leader", () =>
    WrongClockRuns.run({ first: 1, last: scaled(10) }))

it.effect("a stopping leader of two voters transfers leadership, even if its last entry is a day old", () =>
  Effect.gen(function* () {
    const { cluster, first, jump, leader } = yield* start(2)
    for (const nodeId of cluster.nodeIds) jump(nodeId, 1 / 365)
    yield* cluster.advance("1 second")
    const before = yield* cluster.node(first).status
    yield* cluster.stop(leader)
    assert.strictEqual((yield* cluster.node(first).status).term, before.term + 1)
  })
)
