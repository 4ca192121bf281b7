/**
 * Durable before visible, as a property: a node sends only what its disk would still contain after a crash at
 * that moment (paper, section 5: "servers respond to RPCs only after updating stable storage").
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { sample, scaled } from "../../../../../tools/vitest/Scale.ts"
import type { RecoveredState } from "../../../src/RaftStorage.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"

/** What `message` confirms to `to` although `disk` does not have it. */
const brokenPromise = (disk: RecoveredState, to: NodeId, message: RaftMessage): string | undefined => {
  const { currentTerm, votedFor } = disk.hardState
  const lastBlock = disk.blocks[disk.blocks.length - 1]
  // The entries that a snapshot covers are on disk as well.
  const lastIndex = Math.max(
    disk.snapshot?.lastIndex ?? 0,
    lastBlock === undefined ? 0 : LogEntry.lastIndex(lastBlock)
  )
  // A disk in a later term keeps the promise too: the node never votes in the earlier one again.
  const isOfTerm = message.term === currentTerm
  if (message._tag === "RequestVoteReply" && message.granted && isOfTerm && votedFor !== to) {
    return `a vote for ${to}; the disk has ${votedFor}`
  }
  const isMatch = message._tag === "AppendEntriesAccepted" || message._tag === "InstallSnapshotReply"
  if (isMatch && message.matchIndex > lastIndex) {
    return `entries to ${message.matchIndex}; the disk has ${lastIndex}`
  }
  // A pre-vote names a term that no node has reached. The others only ask the leader of their term, or do not
  // concern consensus.
  const { _tag } = message
  if (["PreVote", "ReadIndex", "ApplicationMessage"].includes(_tag) || _tag.startsWith("Forward"))
    return undefined
  return message.term > currentTerm ? `term ${message.term}; the disk has ${currentTerm}` : undefined
}

const slowDown = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.flatMap(Random.nextIntBetween(0, 60), (millis) =>
    cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), millis)
  )

/** Rounds with the default settings, in which no log is ever compacted, and rounds in which all are. */
const plain = { what: "", config: {} }
const compacting = {
  what: ", with snapshots",
  config: { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }
}

for (const [round, { what, config }] of sample([
  plain,
  plain,
  plain,
  compacting,
  compacting,
  compacting
]).entries()) {
  let checked = 0
  const broken: Array<string> = []
  let observed: JournalCluster | undefined

  clusterTest(
    `no message promises what is not on disk (${round + 1}${what})`,
    {
      size: 3,
      config,
      network: LinkFaults.unreliable,
      observe: (from) => ({
        onSend: (to, message) => {
          // The cluster is only known after its start.
          if (observed === undefined) return
          const disk = Effect.runSync(observed.disk.durable(observed.ownerOf(from)))
          const problem = brokenPromise(disk, to, message)
          checked += 1
          if (problem !== undefined) broken.push(`${from} promised ${to} ${problem} (${message._tag})`)
        }
      })
    },
    (cluster) =>
      Effect.gen(function* () {
        observed = cluster
        for (let step = 0; step < scaled(60, 12); step++) {
          for (const nodeId of cluster.nodeIds) yield* slowDown(cluster, nodeId)
          for (const nodeId of cluster.nodeIds)
            yield* Effect.forkChild(cluster.methods(nodeId).Append({ text: `${step}` }), {
              startImmediately: true
            })
          yield* cluster.advance(yield* Random.nextIntBetween(1, 400))
          const [victim] = (yield* Random.shuffle(cluster.nodeIds)) as [NodeId]
          const fault = yield* Random.nextIntBetween(0, 5)
          if (fault === 0) yield* cluster.kill(victim, "Kept")
          if (fault === 1) yield* cluster.kill(victim, "Lost")
          if (fault === 2) cluster.network.isolate(victim)
          if (fault === 3) cluster.network.heal()
          if (!cluster.isUp(victim)) yield* cluster.start(victim)
        }
        assert.isAbove(checked, 100)
        assert.deepStrictEqual(broken, [])
      })
  )
}
