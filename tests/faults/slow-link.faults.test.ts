/**
 * A follower behind a slow link, with default settings: while it receives a snapshot and later entries,
 * heartbeats arrive often enough that it does not become a candidate.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { ResolvedConfig } from "@effect-raft/core/internal/raft/model/ResolvedConfig"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { clusterTest } from "../support/ClusterTest.ts"

const defaults = ResolvedConfig.make({})
const megabyte = 1024 * 1024

/** For each node, the time of the leader's last message and the longest interval without one. */
const lastMessageMillis = new Map<NodeId, number>()
let longestSilenceMillis = 0
let watched: NodeId | undefined

clusterTest(
  "a snapshot and megabytes of entries over a slow link delay no heartbeat and cause no election",
  {
    size: 3,
    trace: false,
    network: { ...LinkFaults.reliable, requestDelayMillis: [1, 1], replyDelayMillis: [1, 1], inOrder: true },
    config: {
      electionTimeoutMillis: defaults.electionTimeoutMillis,
      heartbeatIntervalMillis: defaults.heartbeatIntervalMillis,
      snapshotAtLeastBytes: 4 * megabyte,
      snapshotEveryBytes: 4 * megabyte,
      snapshotTrailingBytes: megabyte,
      // Forces the snapshot. A follower that has missed so little would otherwise get only entries.
      snapshotTrailingEntries: 20
    },
    observe: (nodeId) => ({
      onTurn: ({ events, nowMillis }) => {
        const isFromLeader = events.some(
          (event) => event._tag === "Received" && /^(AppendEntries|InstallSnapshot)$/.test(event.message._tag)
        )
        if (nodeId !== watched || !isFromLeader) return
        const silentMillis = nowMillis - (lastMessageMillis.get(nodeId) ?? nowMillis)
        longestSilenceMillis = Math.max(longestSilenceMillis, silentMillis)
        lastMessageMillis.set(nodeId, nowMillis)
      }
    })
  },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const behind = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.kill(behind, "Lost")
      for (let i = 0; i < 80; i++) yield* cluster.at(leader).Append({ text: "x".repeat(100_000) })
      yield* cluster.until("the leader has compacted its log", () => cluster.state(leader).log.base.index > 0)

      const { currentTerm } = cluster.state(leader)
      cluster.network.configureLink({ from: leader, to: behind }, { bytesPerSecond: 2 * megabyte })
      cluster.network.resetTraffic()
      watched = behind
      yield* cluster.start(behind)
      const writing = yield* Effect.forkChild(
        Effect.forEach(Array.from({ length: 60 }), () =>
          Effect.andThen(
            cluster.methods(leader).Append({ text: "y".repeat(60_000) }),
            Effect.sleep("50 millis")
          )
        )
      )
      yield* cluster.until(
        "it has caught up",
        () =>
          writing.pollUnsafe() !== undefined &&
          cluster.appliedIndex(behind) === cluster.state(leader).log.lastIndex,
        { within: "30 seconds" }
      )
      yield* Fiber.join(writing)

      // One snapshot, though a newer one was taken before the first chunk had arrived; the rest are entries.
      const { bytes } = cluster.network.traffic({ tag: "InstallSnapshot" })
      assert.isAbove(bytes, 4 * megabyte)
      assert.isBelow(bytes, 6 * megabyte)
      // The largest message, an append of half a megabyte, takes a quarter of a second.
      assert.isAtMost(longestSilenceMillis, 300)
      assert.isAbove(longestSilenceMillis, defaults.heartbeatIntervalMillis)
      assert.deepStrictEqual(
        [cluster.state(leader).currentTerm, cluster.state(behind).currentTerm],
        [currentTerm, currentTerm]
      )
      assert.strictEqual(cluster.network.traffic({ from: behind, tag: "PreVote" }).messages, 0)
      assert.deepStrictEqual(cluster.leaders(), [leader])
    })
)
