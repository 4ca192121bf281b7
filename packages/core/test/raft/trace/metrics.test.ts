/** The metrics of running nodes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as ActionLog from "../../../src/internal/raft/peers/ActionLog.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { Bank } from "../../support/Bank.ts"

/** The current values of a node's series, by name and further attributes: `raft_role Leader`. */
const valuesOf = (node: string) =>
  Effect.map(Metric.snapshot, (series) =>
    Object.fromEntries(
      series.flatMap(({ attributes = {}, id, state }) => {
        const { group, node: own, ...others } = attributes
        if (own !== node) return []
        assert.strictEqual(group, "default")
        const value = "value" in state ? state.value : "count" in state ? state.count : undefined
        return [[[id, ...Object.values(others)].join(" "), value]]
      })
    )
  )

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

const separately = Effect.provideServiceEffect(
  Metric.MetricRegistry,
  Effect.sync(() => new Map())
)

it.effect("a message counts as dropped if the mailbox has no capacity for it, and is not logged", () =>
  Effect.gen(function* () {
    const { onQueueFull } = yield* ActionLog.make(() => 0)
    onQueueFull()
    const values = yield* Metric.snapshot
    const dropped = values.filter(({ id }) => id === "raft_messages_dropped_total")
    assert.deepStrictEqual(
      dropped.map(({ attributes, state }) => [attributes, state]),
      [[{ reason: "QueueFull" }, { count: 1, incremental: true }]]
    )
  }).pipe(separately)
)

describe("the metrics of a node", () => {
  it.effect("show its role, log, peers and proposals, until it stops", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "1" })
      const leader = yield* cluster.awaitLeader()
      for (let i = 0; i < 5; i++) yield* cluster.at(leader).Deposit({ to: "ann", amount: 1 })
      const { appliedIndex, commitIndex, lastIndex, term } = yield* cluster.node(leader).status
      const values = yield* valuesOf(leader)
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
        raft_proposal_duration_seconds: 5,
        raft_oldest_proposal_seconds: 0
      })

      yield* cluster.stop(leader)
      assert.isEmpty(yield* valuesOf(leader))
      const next = yield* cluster.awaitLeader()
      assert.deepInclude(yield* valuesOf(next), { raft_elections_total: 1, raft_leader_changes_total: 1 })
    }).pipe(separately)
  )

  it.effect("show a proposal that is not committed, and count it as unknown after the timeout", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "2" })
      const leader = yield* cluster.awaitLeader()
      cluster.network.isolate(leader)
      const error = yield* Effect.flip(cluster.at(leader).Deposit({ to: "ann", amount: 1 }))
      assert.strictEqual(error.outcome, "unknown")
      assert.deepInclude(yield* valuesOf(leader), { "raft_proposals_total unknown": 1 })
    }).pipe(separately)
  )

  it.effect("count a command on which the machine throws, at each node, which also logs it", () =>
    Effect.gen(function* () {
      const lines: Array<string> = []
      const logger = Logger.make(({ message }) => void lines.push(String(message)))
      yield* Effect.gen(function* () {
        const cluster = yield* TestCluster.make(Careless, { size: 3, seed: "4" })
        const leader = yield* cluster.awaitLeader()
        const error = yield* Effect.flip(cluster.at(leader).Fail())
        assert.strictEqual(error.reason._tag, "CommandFailed")
        yield* cluster.advance("1 second")
        for (const nodeId of cluster.nodeIds)
          assert.deepInclude(yield* valuesOf(nodeId), { raft_command_failures_total: 1 })
      }).pipe(Effect.provide(Logger.layer([logger])))
      assert.lengthOf(
        lines.filter((line) => line.includes("a mistake")),
        3
      )
    }).pipe(separately)
  )

  it.effect("count rejected appends and installed snapshots, which are logged with indexes and terms", () => {
    const lines: Array<string> = []
    return Effect.gen(function* () {
      const config = { snapshotEveryEntries: 20, snapshotTrailingEntries: 0 }
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "4", config })
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const miss = Effect.fnUntraced(function* (commands: number) {
        yield* cluster.advance("200 millis")
        cluster.network.isolate(follower)
        for (let i = 0; i < commands; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
        cluster.network.heal()
        yield* cluster.advance("1 second")
      })
      yield* Effect.andThen(miss(2), miss(2))
      assert.isAtLeast(Number((yield* valuesOf(follower))["raft_appends_rejected_total"]), 2)
      assert.lengthOf(lines, 1)
      assert.match(
        lines[0]!,
        /^Catching up with the leader n\d in term 1: this node has the log up to index 1, and the leader at least up to \d+$/
      )

      yield* cluster.kill(follower)
      yield* cluster.advance("1 second")
      for (let i = 0; i < 20; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      yield* cluster.start(follower)
      yield* cluster.advance("1 second")
      assert.deepInclude(yield* valuesOf(follower), { raft_snapshots_installed_total: 1 })
      assert.match(lines.at(-1)!, /^Installing the leader's snapshot up to index \d+, term 1/)
    }).pipe(
      separately,
      Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))]))
    )
  })

  it.effect("have the size of the retained entries", () =>
    Effect.gen(function* () {
      const config = { snapshotEveryEntries: 5, snapshotTrailingBytes: 0 }
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "3", config })
      yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      assert.strictEqual(Number((yield* valuesOf("n1"))["raft_retained_bytes"]), 0)
      yield* cluster.stop("n3")
      for (let i = 0; i < 20; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      assert.isAbove(Number((yield* valuesOf("n1"))["raft_retained_bytes"]), 0)
    }).pipe(separately)
  )

  it.effect("have the size of the newest snapshot and the time to write it", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Bank, {
        size: 1,
        seed: "3",
        config: { snapshotEveryEntries: 5 }
      })
      for (let i = 0; i < 10; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      const values = yield* valuesOf(cluster.nodeIds[0]!)
      assert.isAbove(Number(values["raft_snapshot_bytes"]), 0)
      assert.isAbove(Number(values["raft_snapshot_duration_seconds"]), 0)
    }).pipe(separately)
  )
})
