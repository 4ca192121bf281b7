/**
 * Tests that a leader logs why it steps down, for five different causes. The three nodes are real, and run on
 * virtual time with a simulated network and disks.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../src/Identity.ts"
import type { JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

interface Case {
  /** The words that the log line must contain. */
  readonly reason: string
  readonly makeLeaderStepDown: (cluster: JournalCluster, leader: NodeId) => Effect.Effect<unknown, unknown>
  readonly config?: { readonly checkQuorum: boolean }
}

const cases: ReadonlyArray<Case> = [
  {
    reason: "no majority has answered",
    makeLeaderStepDown: ({ network }, leader) => Effect.sync(() => network.isolate(leader))
  },
  {
    reason: "its disk has not completed a write",
    makeLeaderStepDown: (cluster, leader) =>
      Effect.andThen(cluster.disk.hang(cluster.ownerOf(leader)), cluster.at(leader).Append({ text: "x" }))
  },
  {
    reason: "it has transferred its leadership",
    makeLeaderStepDown: (cluster, leader) => cluster.drive(cluster.node(leader).transferLeadership())
  },
  {
    reason: "it is no longer a voter",
    makeLeaderStepDown: (cluster, leader) =>
      cluster.drive(cluster.node(leader).changeMembership({ _tag: "Remove", nodeId: leader }))
  },
  {
    reason: "there was another election",
    makeLeaderStepDown: Effect.fnUntraced(function* (cluster: JournalCluster, leader: NodeId) {
      cluster.network.isolate(leader)
      yield* cluster.advance("5 seconds")
      cluster.network.heal()
    }),
    // With CheckQuorum, the isolated leader would step down before it learns of the election.
    config: { checkQuorum: false }
  }
]

it.effect.each(cases)(
  "a leader that steps down logs once that $reason",
  ({ config = {}, makeLeaderStepDown, reason }) => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Journal, { size: 3, seed: "1", config })
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "first" })

      yield* makeLeaderStepDown(cluster, leader)
      yield* cluster.advance("5 seconds")
      // In one case the disk still hangs, and the node must be able to stop at the end.
      yield* cluster.disk.repair(cluster.ownerOf(leader))

      const stepDownLines = logs.lines.filter((line) => line.includes("stepping down"))
      assert.lengthOf(stepDownLines, 1)
      assert.include(stepDownLines[0], reason)
    }).pipe(Effect.provide(logs.layer))
  }
)
