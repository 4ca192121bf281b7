/**
 * Tests a follower that catches up over a slow link, in a simulated cluster on virtual time, with the default
 * election timeout and heartbeat interval.
 *
 * The link delivers messages in order, as TCP does, so a heartbeat waits behind the data that was sent before
 * it. The leader must send the snapshot and the later entries in pieces that are small enough for the
 * follower to keep hearing from it. Otherwise the follower would try to start an election.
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

/** The follower behind the slow link, from the moment when it restarts. */
let watched: NodeId | undefined
/** When that follower last received an AppendEntries or an InstallSnapshot. */
let lastMessageMillis: number | undefined
/** The longest time between two such messages. */
let longestSilenceMillis = 0

clusterTest(
  "a follower that catches up over a slow link hears from its leader every 300 ms, and starts no election",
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
      // The leader would otherwise keep the entries for a follower that has missed so few, and send no
      // snapshot.
      snapshotTrailingEntries: 20
    },
    // `onTurn` sees each batch of events that a node handles.
    observe: (nodeId) => ({
      onTurn: ({ events, nowMillis }) => {
        const isFromLeader = events.some(
          (event) => event._tag === "Received" && /^(AppendEntries|InstallSnapshot)$/.test(event.message._tag)
        )
        if (nodeId !== watched || !isFromLeader) return
        const silentMillis = nowMillis - (lastMessageMillis ?? nowMillis)
        longestSilenceMillis = Math.max(longestSilenceMillis, silentMillis)
        lastMessageMillis = nowMillis
      }
    })
  },
  (cluster) =>
    Effect.gen(function* () {
      // While a follower is down, the leader writes 8 MB, and replaces the first part of its log with a
      // snapshot.
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.kill(follower, "Lost")
      for (let i = 0; i < 80; i++) yield* cluster.at(leader).Append({ text: "x".repeat(100_000) })
      yield* cluster.until("the leader has compacted its log", () => cluster.state(leader).log.base.index > 0)

      // The follower returns behind a slow link, while the leader writes another 3.6 MB.
      const { currentTerm } = cluster.state(leader)
      cluster.network.configureLink({ from: leader, to: follower }, { bytesPerSecond: 2 * megabyte })
      cluster.network.resetTraffic()
      watched = follower
      yield* cluster.start(follower)
      const writing = yield* Effect.forkChild(
        Effect.forEach(Array.from({ length: 60 }), () =>
          Effect.andThen(
            cluster.methods(leader).Append({ text: "y".repeat(60_000) }),
            Effect.sleep("50 millis")
          )
        )
      )
      yield* cluster.until(
        "the writes are done and the follower has caught up",
        () =>
          writing.pollUnsafe() !== undefined &&
          cluster.appliedIndex(follower) === cluster.state(leader).log.lastIndex,
        { within: "30 seconds" }
      )
      yield* Fiber.join(writing)

      // Only one snapshot of 4 to 6 MB was sent, although the leader took a newer one before the first chunk
      // had arrived. The follower got everything else as entries.
      const { bytes } = cluster.network.traffic({ tag: "InstallSnapshot" })
      assert.isAbove(bytes, 4 * megabyte)
      assert.isBelow(bytes, 6 * megabyte)

      // The largest message, an append of half a megabyte, takes 250 ms on this link. The lower bound shows
      // that the link was slow enough to delay heartbeats at all.
      assert.isAtMost(longestSilenceMillis, 300)
      assert.isAbove(longestSilenceMillis, defaults.heartbeatIntervalMillis)

      // There was no election, and the follower has not even asked for pre-votes.
      assert.deepStrictEqual(
        [cluster.state(leader).currentTerm, cluster.state(follower).currentTerm],
        [currentTerm, currentTerm]
      )
      assert.strictEqual(cluster.network.traffic({ from: follower, tag: "PreVote" }).messages, 0)
      assert.deepStrictEqual(cluster.leaders(), [leader])
    })
)
