/**
 * Tests what timers and operators see when wall clocks are wrong by a year. The nodes are real, and their
 * network, disks and clocks are simulated. A test makes wall clocks jump, while the monotonic clocks keep
 * running normally.
 *
 * Timers follow the _log's time_, from which entries get their timestamps. It never goes back, and jumps
 * ahead to the leader's wall clock only when a term begins. Within a term, it approaches that clock at 0.5 to
 * 1.1 times the normal rate (see `Timestamps.ts` and `ClockSkew.ts`).
 *
 * The state machine is `Orders`. `Plan` schedules a timer, and `Fired` lists the timers that have fired.
 * `Fire` adds a name to that list directly, and `Send` schedules a job.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import type { NodeId } from "../../../src/Identity.ts"
import { Orders } from "../../support/Orders.ts"

const dayMillis = 86_400_000
const yearMillis = 365 * dayMillis
const yearSeconds = yearMillis / 1000
const noDrift = 0

/**
 * Starts a cluster with the timer "trial", which is due in 30 days, so it fires if the log's time jumps by a
 * year. `follower` and `otherFollower` exist only if the cluster is large enough.
 */
const start = Effect.fnUntraced(function* ({ size }: { readonly size: number }) {
  const clocks = new Map<NodeId, NodeClock>()
  const cluster = yield* TestCluster.make(Orders, {
    size,
    seed: "1",
    clockOf: (nodeId, world) => {
      if (!clocks.has(nodeId)) clocks.set(nodeId, new NodeClock(world, noDrift))
      return clocks.get(nodeId)!
    }
  })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.at(leader).Plan({ name: "trial", after: 30 * dayMillis })
  yield* cluster.advance("1 second")
  const [follower, otherFollower] = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
  /** Moves the wall clock of a node. */
  const jumpClock = (nodeId: NodeId, byMillis: number) => clocks.get(nodeId)!.jump(byMillis)
  return { cluster, leader, follower: follower!, otherFollower: otherFollower!, jumpClock }
})

/** The current value of a node's gauge. */
const readGauge = (name: string, node: NodeId) =>
  Effect.map(Metric.snapshot, (series) => {
    const { state } = series.find(({ attributes, id }) => id === name && attributes?.["node"] === node)!
    return "value" in state ? Number(state.value) : Number.NaN
  })

/** Gives a test its own metrics, and a function that counts the matching lines in the logs of all nodes. */
const withLogsAndMetrics =
  <A, E, R>(body: (countLines: (pattern: RegExp) => number) => Effect.Effect<A, E, R>) =>
  () => {
    const logs = LogCapture.make()
    const countLines = (pattern: RegExp) => logs.lines.filter((line) => pattern.test(line)).length
    return body(countLines).pipe(
      Effect.provide(logs.layer),
      Effect.provideService(Metric.MetricRegistry, new Map())
    )
  }

describe("when one node's clock is ahead", () => {
  it.effect(
    "a follower whose clock is ahead warns about it, cannot become the leader, and fires no timer",
    withLogsAndMetrics(
      Effect.fnUntraced(function* (countLines) {
        const { cluster, follower, jumpClock, leader, otherFollower } = yield* start({ size: 3 })

        // The follower warns, and its metrics show the skew, but do not count the timer as overdue.
        jumpClock(follower, yearMillis)
        yield* cluster.advance("5 seconds")
        assert.strictEqual(countLines(/The time is wrong/), 1)
        assert.strictEqual(countLines(/its clock is 36.* ahead of its peers/), 1)
        assert.closeTo(yield* readGauge("raft_clock_skew_seconds", follower), yearSeconds, 1)
        assert.strictEqual(yield* readGauge("raft_schedule_overdue_seconds", follower), 0)

        // The leader refuses to transfer its leadership to that follower.
        const refusal = yield* cluster.drive(
          Effect.flip(cluster.node(leader).transferLeadership({ to: follower }))
        )
        assert.include(refusal.message, "its clock is far ahead")

        // The other follower refuses to vote for it, and wins the election itself.
        yield* cluster.kill(leader)
        assert.strictEqual(yield* cluster.awaitLeader(), otherFollower)
        assert.strictEqual(countLines(/refuses to vote/), 1)

        // Once the clock is corrected, no harm remains.
        jumpClock(follower, -yearMillis)
        yield* cluster.advance("1 second")
        assert.deepEqual(yield* cluster.at(otherFollower).Fired(), [])
        assert.deepInclude((yield* cluster.node(follower).status).health, {
          clockSkewSeconds: 0,
          logAheadSeconds: 0
        })
      })
    )
  )

  it.effect(
    "a node whose clock is ahead is elected after a wait, with a warning, if no other node has the whole log",
    withLogsAndMetrics(
      Effect.fnUntraced(function* (countLines) {
        const { cluster, follower, jumpClock, leader, otherFollower } = yield* start({ size: 3 })
        jumpClock(follower, yearMillis)
        // The other follower misses an entry, so it cannot win the election once the leader is gone.
        yield* cluster.kill(otherFollower)
        yield* cluster.at(leader).Fire({ name: "missed" })
        yield* cluster.kill(leader)
        yield* cluster.start(otherFollower)

        // It refuses its vote for ten election timeouts of 500 ms, and then gives in.
        yield* cluster.advance("4 seconds")
        assert.deepEqual(cluster.leaders(), [])
        yield* cluster.advance("4 seconds")
        assert.deepEqual(cluster.leaders(), [follower])
        assert.strictEqual(countLines(/voting for it anyway/), 1)
      })
    )
  )

  it.effect(
    "a single node warns if the log's time is ahead of its clock, and measures an overdue job by the log's time",
    withLogsAndMetrics(
      Effect.fnUntraced(function* (countLines) {
        const { cluster, jumpClock, leader } = yield* start({ size: 1 })
        // A term begins while the clock is wrong, so the log's time stays ahead after the clock is corrected.
        jumpClock(leader, yearMillis)
        yield* cluster.restart(leader)
        yield* cluster.awaitLeader()
        jumpClock(leader, -yearMillis)

        // This job has no handler, so it becomes overdue. The log's time runs at half speed to let the clock
        // catch up, so in 8 seconds it advances by only 4.
        yield* cluster.at(leader).Send({ to: ["ann"] })
        yield* cluster.advance("8 seconds")
        assert.strictEqual(countLines(/the log's time is 364d .* ahead of the clock/), 1)
        assert.closeTo(yield* readGauge("raft_log_ahead_seconds", leader), yearSeconds - 4, 1)
        assert.closeTo(yield* readGauge("raft_schedule_overdue_seconds", leader), 4, 0.1)
      })
    )
  )
})

describe("when all clocks jump ahead together", () => {
  it.effect(
    "a cluster that was off for a year starts without a warning about clocks, and fires its timers",
    withLogsAndMetrics(
      Effect.fnUntraced(function* (countLines) {
        const { cluster, jumpClock, leader } = yield* start({ size: 3 })
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        for (const nodeId of cluster.nodeIds) jumpClock(nodeId, yearMillis)
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        yield* cluster.advance("4 seconds")
        // The old leader need not lead again, because any node answers a query.
        assert.deepEqual(yield* cluster.at(leader).Fired(), ["trial"])
        assert.strictEqual(countLines(/clock/), 0)
      })
    )
  )

  for (const size of [1, 3])
    it.effect(
      `if all clocks in a cluster of ${size} jump ahead, the leader warns that the log's time is behind, and a new term corrects it`,
      withLogsAndMetrics(
        Effect.fnUntraced(function* (countLines) {
          const { cluster, follower, jumpClock, leader } = yield* start({ size })
          for (const nodeId of cluster.nodeIds) jumpClock(nodeId, yearMillis)
          yield* cluster.advance("8 seconds")
          assert.strictEqual(countLines(/the log's time is 364d .* behind the clock/), 1)
          assert.closeTo(yield* readGauge("raft_log_ahead_seconds", leader), -yearSeconds, 2)
          assert.deepEqual(yield* cluster.at(leader).Fired(), [])

          // With a new term, the log's time jumps to the clocks, and the timer fires.
          if (size === 1) yield* cluster.restart(leader)
          else yield* cluster.drive(cluster.node(leader).transferLeadership({ to: follower }))
          const next = yield* cluster.awaitLeader()
          yield* cluster.advance("1 second")
          assert.strictEqual((yield* cluster.node(next).status).health.logAheadSeconds, 0)
          assert.deepEqual(yield* cluster.at(next).Fired(), ["trial"])
        })
      )
    )

  it.effect("a stopping leader of two voters transfers leadership, even if its last entry is a day old", () =>
    Effect.gen(function* () {
      const { cluster, follower, jumpClock, leader } = yield* start({ size: 2 })
      for (const nodeId of cluster.nodeIds) jumpClock(nodeId, dayMillis)
      yield* cluster.advance("1 second")
      const before = yield* cluster.node(follower).status
      yield* cluster.stop(leader)
      // The transfer makes the follower begin an election at once, which raises its term.
      assert.strictEqual((yield* cluster.node(follower).status).term, before.term + 1)
    })
  )
})
