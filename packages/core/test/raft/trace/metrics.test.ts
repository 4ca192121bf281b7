/**
 * Tests the metrics that nodes export, and the log lines that go with some of them. The nodes are real, but
 * their network, disks and clock are simulated. Most run `Bank`, a state machine whose `Deposit` serves only
 * to add entries to the log.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as ActionLog from "../../../src/internal/raft/peers/ActionLog.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { Bank } from "../../support/Bank.ts"

/**
 * The current values of a node's metrics. Each key is a metric's name, followed by the values of its
 * attributes other than `node` and `group`, such as "raft_role Leader". A histogram's value is its number of
 * samples.
 */
const metricsOf = (nodeId: string) =>
  Effect.map(Metric.snapshot, (allSeries) => {
    const values: Record<string, unknown> = {}
    for (const { attributes = {}, id, state } of allSeries) {
      const { group, node, ...otherAttributes } = attributes
      if (node !== nodeId) continue
      assert.strictEqual(group, "default")
      const key = [id, ...Object.values(otherAttributes)].join(" ")
      if ("value" in state) values[key] = state.value
      else if ("count" in state) values[key] = state.count
      else values[key] = undefined
    }
    return values
  })

/** The current value of one of a node's metrics. */
const metricOf = (nodeId: string, key: string) =>
  Effect.map(metricsOf(nodeId), (values) => Number(values[key]))

/** A state machine whose only command throws. */
class Careless extends StateMachine.Service<Careless>()("test/Careless", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Fail: {
      apply: () => {
        throw new Error("a mistake")
      }
    }
  }
}) {}

/** Gives a test an empty registry of metrics, so that it does not see those of other tests. */
const withOwnRegistry = Effect.provideServiceEffect(
  Metric.MetricRegistry,
  Effect.sync(() => new Map())
)

it.effect("a message that finds the node's mailbox full is counted as dropped, but not logged", () => {
  const logs = LogCapture.make()
  return Effect.gen(function* () {
    // `ActionLog` is the part of a node that counts and logs what happens to its messages.
    const nowMillis = () => 0
    const { onQueueFull } = yield* ActionLog.make(nowMillis)
    onQueueFull()
    const allSeries = yield* Metric.snapshot
    const dropped = allSeries.filter(({ id }) => id === "raft_messages_dropped_total")
    assert.deepStrictEqual(
      dropped.map(({ attributes, state }) => ({ attributes, state })),
      [{ attributes: { reason: "QueueFull" }, state: { count: 1, incremental: true } }]
    )
    assert.isEmpty(logs.lines)
  }).pipe(withOwnRegistry, Effect.provide(logs.layer))
})

describe("the metrics of a node", () => {
  it.effect("show its role, log, peers and proposals, until it stops", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "1" })
      const leader = yield* cluster.awaitLeader()
      for (let i = 0; i < 5; i++) yield* cluster.at(leader).Deposit({ to: "ann", amount: 1 })
      const { appliedIndex, commitIndex, lastIndex, term } = yield* cluster.node(leader).status
      const values = yield* metricsOf(leader)
      assert.deepInclude(values, {
        "raft_role Leader": 1,
        "raft_role Follower": 0,
        raft_term: term,
        raft_has_leader: 1,
        raft_last_index: lastIndex,
        raft_commit_index: commitIndex,
        raft_applied_index: appliedIndex,
        raft_unapplied_bytes: 0,
        raft_peers: 2,
        raft_connected_peers: 2,
        raft_elections_total: 1,
        raft_leader_changes_total: 0,
        "raft_proposals_total applied": 5,
        "raft_proposals_total unknown": 0,
        "raft_waiting_calls proposals": 0,
        // This is a histogram, with one sample for each deposit.
        raft_proposal_duration_seconds: 5,
        raft_oldest_proposal_seconds: 0
      })

      // The stopped node's metrics are removed, and its successor counts the change.
      yield* cluster.stop(leader)
      assert.isEmpty(yield* metricsOf(leader))
      const next = yield* cluster.awaitLeader()
      assert.deepInclude(yield* metricsOf(next), { raft_elections_total: 1, raft_leader_changes_total: 1 })
    }).pipe(withOwnRegistry)
  )

  it.effect(
    "show a proposal that is not committed, and count its outcome as unknown when its call fails",
    () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "2" })
        const leader = yield* cluster.awaitLeader()
        cluster.network.isolate(leader)
        const deposit = cluster.methods(leader).Deposit({ to: "ann", amount: 1 })
        const call = yield* Effect.forkChild(Effect.flip(deposit), { startImmediately: true })
        yield* cluster.advance("100 millis")
        const whileWaiting = yield* metricsOf(leader)
        assert.strictEqual(whileWaiting["raft_waiting_calls proposals"], 1)
        assert.closeTo(Number(whileWaiting["raft_oldest_proposal_seconds"]), 0.1, 0.01)

        const error = yield* cluster.drive(Fiber.join(call))
        assert.strictEqual(error.outcome, "unknown")
        assert.deepInclude(yield* metricsOf(leader), { "raft_proposals_total unknown": 1 })
      }).pipe(withOwnRegistry)
  )

  it.effect("count a command whose handler throws, and each of the three nodes logs the error", () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Careless, { size: 3, seed: "4" })
      const leader = yield* cluster.awaitLeader()
      const error = yield* Effect.flip(cluster.at(leader).Fail())
      assert.strictEqual(error.reason._tag, "CommandFailed")
      yield* cluster.advance("1 second")
      for (const nodeId of cluster.nodeIds)
        assert.deepInclude(yield* metricsOf(nodeId), { raft_command_failures_total: 1 })
      const errorLines = logs.lines.filter((line) => line.includes("a mistake"))
      assert.lengthOf(errorLines, 3)
    }).pipe(withOwnRegistry, Effect.provide(logs.layer))
  })

  it.effect("count rejected appends and installed snapshots, which are logged with indexes and terms", () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const config = { snapshotEveryEntries: 20, snapshotTrailingEntries: 0 }
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "4", config })
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      /** Cuts the follower off during two commands, so that it rejects the first append afterwards. */
      const missTwoCommands = Effect.gen(function* () {
        yield* cluster.advance("200 millis")
        cluster.network.isolate(follower)
        for (let i = 0; i < 2; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
        cluster.network.heal()
        yield* cluster.advance("1 second")
      })

      // Every rejection is counted, but only the first is logged, because the log is throttled.
      yield* missTwoCommands
      yield* missTwoCommands
      assert.isAtLeast(yield* metricOf(follower, "raft_appends_rejected_total"), 2)
      assert.lengthOf(logs.lines, 1)
      assert.match(
        logs.lines[0]!,
        /^Catching up with the leader n\d in term 1: this node has the log up to index 1, and the leader at least up to \d+$/
      )

      // Now the follower misses so many commands that it needs a snapshot.
      yield* cluster.kill(follower)
      yield* cluster.advance("1 second")
      for (let i = 0; i < 20; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      yield* cluster.start(follower)
      yield* cluster.advance("1 second")
      assert.deepInclude(yield* metricsOf(follower), { raft_snapshots_installed_total: 1 })
      assert.match(logs.lines.at(-1)!, /^Installing the leader's snapshot up to index \d+, term 1/)
    }).pipe(withOwnRegistry, Effect.provide(logs.layer))
  })

  it.effect("show the size of the compacted entries that it retains for a peer that is down", () =>
    Effect.gen(function* () {
      const config = { snapshotEveryEntries: 5, snapshotTrailingBytes: 0 }
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "3", config })
      yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      // With this seed, n1 leads, so it is the node that retains entries for n3.
      assert.strictEqual<string>(yield* cluster.awaitLeader(), "n1")
      assert.strictEqual(yield* metricOf("n1", "raft_retained_bytes"), 0)
      yield* cluster.stop("n3")
      for (let i = 0; i < 20; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      assert.isAbove(yield* metricOf("n1", "raft_retained_bytes"), 0)
    }).pipe(withOwnRegistry)
  )

  it.effect("show the size of its newest snapshot, and have timed its snapshots", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Bank, {
        size: 1,
        seed: "3",
        config: { snapshotEveryEntries: 5 }
      })
      for (let i = 0; i < 10; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      const values = yield* metricsOf(cluster.nodeIds[0]!)
      assert.isAbove(Number(values["raft_snapshot_bytes"]), 0)
      // The histogram has at least one sample.
      assert.isAbove(Number(values["raft_snapshot_duration_seconds"]), 0)
    }).pipe(withOwnRegistry)
  )
})
