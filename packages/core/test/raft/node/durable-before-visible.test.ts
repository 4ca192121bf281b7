/**
 * Tests under random faults that a node sends only what its disk would still contain after a crash at that
 * moment (paper, section 5: "servers respond to RPCs only after updating stable storage").
 *
 * The nodes are real, and run on a simulated network and simulated disks, in virtual time. Every message is
 * compared with its sender's disk as it is sent. A message can _promise_ three things: a vote, the entries up
 * to an index, and a term.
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

/** The last index that a disk has, in its log or in its snapshot. */
const lastIndexOn = (disk: RecoveredState): number => {
  const lastBlock = disk.blocks.at(-1)
  const lastLogIndex = lastBlock === undefined ? 0 : LogEntry.lastIndex(lastBlock)
  return Math.max(disk.snapshot?.lastIndex ?? 0, lastLogIndex)
}

/** Whether the term in a message must be on its sender's disk. */
const promisesTerm = ({ _tag }: RaftMessage): boolean => {
  // A pre-vote names a term that its sender has not reached.
  if (_tag === "PreVote") return false
  // These only ask the leader of their term, or do not concern consensus.
  if (_tag === "ReadIndex" || _tag === "ApplicationMessage" || _tag.startsWith("Forward")) return false
  return true
}

/** Describes what `message` promises to `to` although the sender's `disk` lacks it, if there is anything. */
const brokenPromise = (disk: RecoveredState, to: NodeId, message: RaftMessage): string | undefined => {
  const { currentTerm, votedFor } = disk.hardState

  // If the disk is already in a later term, the vote is safe, because the node never votes in an earlier one.
  const isVoteInDisksTerm =
    message._tag === "RequestVoteReply" && message.granted && message.term === currentTerm
  if (isVoteInDisksTerm && votedFor !== to) return `a vote for ${to}; the disk has ${votedFor}`

  const lastIndex = lastIndexOn(disk)
  const acknowledgesEntries =
    message._tag === "AppendEntriesAccepted" || message._tag === "InstallSnapshotReply"
  if (acknowledgesEntries && message.matchIndex > lastIndex) {
    return `entries to ${message.matchIndex}; the disk has ${lastIndex}`
  }

  if (promisesTerm(message) && message.term > currentTerm)
    return `term ${message.term}; the disk has ${currentTerm}`
  return undefined
}

const setRandomWriteLatency = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.flatMap(Random.nextIntBetween(0, 60), (millis) =>
    cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), millis)
  )

/** With the default settings, no log is compacted in so short a test. */
const plain = { titleSuffix: "", config: {} }
const compacting = {
  titleSuffix: ", with snapshots",
  config: { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }
}

// The runs with equal settings still differ, because a test's title, which has the run's number, is its seed.
const runs = sample([plain, plain, plain, compacting, compacting, compacting])

for (const [run, { titleSuffix, config }] of runs.entries()) {
  let checkedMessages = 0
  const brokenPromises: Array<string> = []
  let observed: JournalCluster | undefined

  clusterTest(
    `under random faults, no message promises a vote, an entry or a term that is not on disk (run ${run + 1}${titleSuffix})`,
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
          checkedMessages += 1
          if (problem !== undefined)
            brokenPromises.push(`${from} promised ${to} ${problem} (${message._tag})`)
        }
      })
    },
    (cluster) =>
      Effect.gen(function* () {
        observed = cluster
        for (let step = 0; step < scaled(60, 12); step++) {
          // Slow disks leave time in which a message could overtake its write. Each node gets a command.
          for (const nodeId of cluster.nodeIds) yield* setRandomWriteLatency(cluster, nodeId)
          for (const nodeId of cluster.nodeIds)
            yield* Effect.forkChild(cluster.methods(nodeId).Append({ text: `${step}` }), {
              startImmediately: true
            })
          yield* cluster.advance(yield* Random.nextIntBetween(1, 400))

          // Hit a random node with a fault. With "Kept", its writes in progress still reach the disk. The
          // numbers 4 and 5 mean no fault.
          const [victim] = (yield* Random.shuffle(cluster.nodeIds)) as [NodeId]
          const fault = yield* Random.nextIntBetween(0, 5)
          if (fault === 0) yield* cluster.kill(victim, "Kept")
          if (fault === 1) yield* cluster.kill(victim, "Lost")
          if (fault === 2) cluster.network.isolate(victim)
          if (fault === 3) cluster.network.heal()
          if (!cluster.isUp(victim)) yield* cluster.start(victim)
        }

        // The test would show nothing if hardly any messages had been checked.
        assert.isAbove(checkedMessages, 100)
        assert.deepStrictEqual(brokenPromises, [])
      })
  )
}
