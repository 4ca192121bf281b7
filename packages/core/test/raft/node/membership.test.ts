/**
 * Whole clusters that change their members (paper, section 6; thesis, chapter 4).
 */
import { storeOf } from "@effect-raft/scripted/Build"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Result from "effect/Result"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type { MembershipChange } from "../../../src/internal/raft/model/Membership.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Term from "../../../src/internal/raft/model/Term.ts"
import * as FaultyPeer from "@effect-raft/testing/internal/simulation/FaultyPeer"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { proposeMany } from "../../support/SnapshotKit.ts"
import * as PeerMessage from "../../../src/internal/machines/model/PeerMessage.ts"

const id = (name: string) => NodeId.make(name)

const add = (nodeId: NodeId): MembershipChange => ({
  _tag: "AddLearner",
  nodeId,
  address: `memory:${nodeId}`
})

/** Has the leader make a change, and lets time pass until it is committed. */
const change = (cluster: JournalCluster, wanted: MembershipChange) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    return yield* cluster.drive(cluster.node(leader).changeMembership(wanted))
  })

const votersOf = (membership: Membership.Membership) => membership.voters.map((member) => member.id).sort()

/** A learner that the leader has seen catch up. */
const join = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.gen(function* () {
    yield* change(cluster, add(nodeId))
    yield* caughtUp(cluster, nodeId)
  })

const caughtUp = (cluster: JournalCluster, nodeId: NodeId) =>
  cluster.until(`${nodeId} has caught up`, () => {
    const [leader] = cluster.leaders()
    if (leader === undefined) return false
    const { role, commitIndex } = cluster.state(leader)
    const progress = role._tag === "Leader" ? role.progress.get(nodeId) : undefined
    return progress !== undefined && progress.matchIndex >= commitIndex && progress.appliedIndex > 0
  })

clusterTest(
  "a cluster grows from 3 to 5 nodes and shrinks to 3, one node at a time",
  { size: 3, spares: 2 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "before" })
      for (const spare of [id("n4"), id("n5")]) {
        yield* join(cluster, spare)
        yield* change(cluster, { _tag: "Promote", nodeId: spare })
        yield* cluster.at().Append({ text: `with ${spare}` })
      }
      for (const gone of [id("n1"), id("n2")]) {
        yield* change(cluster, { _tag: "Remove", nodeId: gone })
        yield* cluster.at(id("n4")).Append({ text: `without ${gone}` })
      }
      const leader = yield* cluster.awaitLeader()
      assert.deepStrictEqual(votersOf(cluster.state(leader).membership), ["n3", "n4", "n5"])
      assert.deepStrictEqual(yield* cluster.read((journal) => journal, id("n5")), [
        "before",
        "with n4",
        "with n5",
        "without n1",
        "without n2"
      ])
    })
)

for (const [title, bytesPerSecond, isPromoted] of [
  ["is promoted if it keeps up with the writes", 1_000_000, true],
  ["is not promoted if its link is slower than the writes", 80_000, false]
] as const)
  clusterTest(
    `at a round trip of 150 ms, a learner ${title}`,
    { size: 1, spares: 1, config: { electionTimeoutMillis: 500, maxPromotionLagBytes: 4_000 } },
    (cluster) =>
      Effect.gen(function* () {
        const [leader, nodeId] = [yield* cluster.awaitLeader(), id("n2")]
        cluster.network.configure({
          requestDelayMillis: [75, 75],
          replyDelayMillis: [75, 75],
          inOrder: true,
          bytesPerSecond
        })
        const isVoter = () => Membership.isVoter(cluster.state(leader).membership, nodeId)
        yield* cluster.at(leader).Append({ text: "first" })
        yield* change(cluster, { _tag: "AddLearner", nodeId, address: "memory:n2", autoPromote: true })
        // 100 kB a second, so 15 kB are always unacknowledged.
        for (let count = 0; count < 200 && !isVoter(); count++) {
          yield* cluster.at(leader).Append({ text: "x".repeat(2_000) })
          yield* cluster.advance(20)
        }
        assert.strictEqual(isVoter(), isPromoted)
        yield* cluster.until("it is a voter once the writes have ended", isVoter)
      })
  )

clusterTest(
  "all three voters are replaced at once, through a joint membership",
  { size: 3, spares: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const fresh = [id("n4"), id("n5"), id("n6")]
      yield* cluster.at().Append({ text: "before" })
      for (const spare of fresh) yield* join(cluster, spare)
      const after = yield* change(cluster, {
        _tag: "ReplaceVoters",
        voters: fresh,
        mayRemove: cluster.nodeIds
      })
      assert.deepStrictEqual([after._tag, votersOf(after), after.learners], ["Simple", fresh, []])
      yield* cluster.awaitLeader({ among: fresh })
      for (const gone of cluster.nodeIds.slice(0, 3)) yield* cluster.stop(gone)
      yield* cluster.at(id("n5")).Append({ text: "after" })
      assert.deepStrictEqual(yield* cluster.read((journal) => journal, id("n6")), ["before", "after"])
    })
)

clusterTest(
  "a joining node takes no snapshot at an index for which it does not know the members",
  {
    size: 3,
    spares: 1,
    config: { snapshotEveryEntries: 5, snapshotTrailingEntries: 1_000, maxInflightEntries: 1 }
  },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* proposeMany(cluster, 8, leader)
      // It receives the whole log, which does not contain the initial members.
      yield* join(cluster, id("n4"))
      yield* proposeMany(cluster, 8, leader)
      yield* cluster.until("it has a snapshot", () => cluster.state(id("n4")).snapshot !== undefined)
      const { snapshot } = cluster.state(id("n4"))
      assert.deepStrictEqual(
        snapshot?.membership.voters.map((voter) => voter.id),
        ["n1", "n2", "n3"]
      )
    })
)

clusterTest("a learner with autoPromote becomes a voter by itself", { size: 3, spares: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* change(cluster, { ...add(id("n4")), autoPromote: true } as MembershipChange)
    yield* cluster.until("n4 votes", () => Membership.isVoter(cluster.state(id("n4")).membership, id("n4")))
  })
)

clusterTest(
  "a new member that is far behind catches up with a snapshot",
  {
    size: 3,
    spares: 1,
    config: { snapshotEveryEntries: 5, snapshotTrailingEntries: 0 }
  },
  (cluster) =>
    Effect.gen(function* () {
      for (let i = 0; i < 20; i++) yield* cluster.at().Append({ text: `${i}` })
      yield* join(cluster, id("n4"))
      yield* change(cluster, { _tag: "Promote", nodeId: id("n4") })
      assert.isAbove(cluster.state(id("n4")).snapshot?.lastIndex ?? 0, 0)
      assert.lengthOf(yield* cluster.read((journal) => journal, id("n4")), 20)
    })
)

clusterTest(
  "a restarted node has the membership although its entry was compacted",
  {
    size: 3,
    spares: 1,
    config: { snapshotEveryEntries: 3, snapshotTrailingEntries: 0 }
  },
  (cluster) =>
    Effect.gen(function* () {
      yield* join(cluster, id("n4"))
      yield* change(cluster, { _tag: "Promote", nodeId: id("n4") })
      for (let i = 0; i < 10; i++) yield* cluster.at().Append({ text: `${i}` })
      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
      for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
      yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds) assert.lengthOf(cluster.state(nodeId).membership.voters, 4)
    })
)

clusterTest(
  "a leader that removes itself steps down, and another node becomes leader",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* change(cluster, { _tag: "Remove", nodeId: leader })
      const next = yield* cluster.awaitLeader({
        among: cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      })
      yield* cluster.at(next).Append({ text: "after" })
      yield* cluster.advance("5 seconds")
      assert.strictEqual(cluster.state(leader).role._tag, "Follower")
    })
)

clusterTest(
  "if a leader crashes in the joint configuration, its successor completes the change",
  { size: 3, spares: 2 },
  (cluster) =>
    Effect.gen(function* () {
      const fresh = [id("n4"), id("n5")]
      for (const spare of fresh) yield* join(cluster, spare)
      const leader = yield* cluster.awaitLeader()
      const wanted = [...fresh, ...cluster.nodeIds.slice(0, 3).filter((nodeId) => nodeId !== leader)]
      const asked = yield* Effect.forkChild(
        Effect.result(
          cluster
            .node(leader)
            .changeMembership({ _tag: "ReplaceVoters", voters: wanted, mayRemove: cluster.nodeIds })
        ),
        { startImmediately: true }
      )
      // All nodes have the entry, and the leader crashes before their answers arrive.
      for (const peer of cluster.nodeIds) cluster.network.cut({ from: peer, to: leader })
      yield* cluster.until("all nodes have the joint membership", () =>
        cluster.nodeIds.every((nodeId) => cluster.state(nodeId).membership._tag === "Joint")
      )
      yield* cluster.kill(leader)
      const outcome = yield* Fiber.join(asked)
      assert.isTrue(Result.isFailure(outcome) && outcome.failure.reason._tag === "OutcomeUnknown")
      yield* cluster.until("the joint membership has ended", () =>
        wanted.every((nodeId) => cluster.state(nodeId).membership._tag === "Simple")
      )
      assert.deepStrictEqual(votersOf(cluster.state(id("n4")).membership), wanted.toSorted())
    })
)

clusterTest(
  "a change that only an isolated leader has is undone when it rejoins",
  { size: 3, spares: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "before" })
      cluster.network.isolate(leader)
      const asked = yield* Effect.forkChild(
        Effect.result(cluster.node(leader).changeMembership(add(id("n4")))),
        {
          startImmediately: true
        }
      )
      yield* cluster.until(
        "it is in force there",
        () => cluster.state(leader).membership.learners.length === 1
      )
      const others = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      yield* cluster.at(yield* cluster.awaitLeader({ among: others })).Append({ text: "elsewhere" })
      cluster.network.heal()
      yield* cluster.until("it is undone", () => cluster.state(leader).membership.learners.length === 0)
      const outcome = yield* Fiber.join(asked)
      assert.isTrue(Result.isFailure(outcome) && outcome.failure.outcome === "unknown")
    })
)

clusterTest(
  "a voter that was down while all others were replaced finds the new members and votes with them",
  { size: 3, spares: 2 },
  (cluster) =>
    Effect.gen(function* () {
      const [n4, n5] = [id("n4"), id("n5")]
      const leader = yield* cluster.awaitLeader()
      const away = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const previous = cluster.nodeIds.slice(0, 3).filter((nodeId) => nodeId !== away)
      yield* cluster.stop(away)
      for (const spare of [n4, n5]) yield* join(cluster, spare)
      yield* change(cluster, { _tag: "ReplaceVoters", voters: [away, n4, n5], mayRemove: cluster.nodeIds })
      yield* cluster.awaitLeader({ among: [n4, n5] })
      for (const gone of previous) yield* cluster.stop(gone)
      yield* cluster.start(away)
      yield* cluster.at(n4).Append({ text: "all are there" })
      yield* cluster.kill(yield* cluster.awaitLeader())
      yield* cluster.at(away).Append({ text: "with its vote" })
      const left = [n4, n5].find((nodeId) => cluster.isUp(nodeId))!
      assert.deepStrictEqual(yield* cluster.read((journal) => journal, left), [
        "all are there",
        "with its vote"
      ])
    })
)

clusterTest(
  "a process that is not a member cannot stop the cluster, even if all nodes restart",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "before" })
      const last = { lastLogIndex: LogIndex.plus(LogIndex.zero, 9), lastLogTerm: Term.zero }
      const term = (Number.MAX_SAFE_INTEGER - 1) as Term.Term
      for (const nodeId of cluster.nodeIds) {
        const vote: RaftMessage = {
          _tag: "RequestVote",
          candidateStoreId: storeOf("n9"),
          term,
          wallMillis: 0,
          ...last,
          leadershipTransfer: true
        }
        cluster.network.inject(FaultyPeer.id, nodeId, vote)
        const { currentTerm } = cluster.state(nodeId)
        const head = { prevLogIndex: LogIndex.zero, prevLogTerm: Term.zero, leaderCommit: LogIndex.zero }
        const append = {
          _tag: "AppendEntries",
          term: currentTerm,
          clockSkewSeconds: 0,
          ...head,
          blocks: [],
          round: 0
        } as const
        cluster.network.inject(FaultyPeer.id, nodeId, append)
      }
      yield* cluster.advance("1 second")
      for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
      yield* cluster.at().Append({ text: "after" })
      assert.deepStrictEqual(yield* cluster.read((journal) => journal), ["before", "after"])
    })
)

const stateDigests: Array<Extract<PeerMessage.PeerMessage, { readonly _tag: "StateDigest" }>> = []

clusterTest(
  "the state digest of a process that is not a member is not compared",
  {
    size: 3,
    observeNetwork: ({ message }) => {
      const sent = message._tag === "ApplicationMessage" ? PeerMessage.decode(message.payload) : undefined
      if (sent?._tag === "StateDigest") stateDigests.push(sent)
    }
  },
  (cluster) =>
    Effect.gen(function* () {
      const differences = Effect.map(Metric.snapshot, (series) =>
        series.filter(({ id }) => id === "raft_state_differences_total").map(({ state }) => state)
      )
      const before = yield* differences
      yield* cluster.at().Append({ text: "x" })
      yield* cluster.until("the digests were sent", () => stateDigests.length >= 6)
      const last = stateDigests.at(-1)!
      const digests = last.digests.map((each) => ({ ...each, digest: each.digest + 1 }))
      for (const nodeId of cluster.nodeIds)
        cluster.network.inject(FaultyPeer.id, nodeId, {
          _tag: "ApplicationMessage",
          term: cluster.state(nodeId).currentTerm,
          payload: PeerMessage.encode({ ...last, digests })
        })
      yield* cluster.advance("100 millis")
      assert.deepStrictEqual(yield* differences, before)
    })
)

clusterTest("a node that was removed while it was away does not disturb the others", { size: 4 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const away = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    cluster.network.isolate(away)
    yield* cluster.advance("1 second")
    yield* change(cluster, { _tag: "Remove", nodeId: away })
    const { currentTerm } = cluster.state(leader)
    cluster.network.heal()
    yield* cluster.advance("10 seconds")
    assert.deepStrictEqual(cluster.leaders(), [leader])
    assert.strictEqual(cluster.state(leader).currentTerm, currentTerm)
  })
)

clusterTest(
  "a node that has received its removal no longer becomes a candidate",
  {
    size: 3,
    config: { preVote: false, checkQuorum: false }
  },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const removed = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* change(cluster, { _tag: "Remove", nodeId: removed })
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [leader])
      assert.isFalse(Membership.isMember(cluster.state(removed).membership, removed))
      assert.strictEqual(cluster.state(removed).role._tag, "Follower")
    })
)

clusterTest("a change at a follower fails with the id of the leader", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const other = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    const error = yield* Effect.flip(cluster.drive(cluster.node(other).changeMembership(add(id("n9")))))
    assert.deepInclude(error, { _tag: "RaftError" })
    assert.isTrue(
      error._tag === "RaftError" && error.reason._tag === "NotLeader" && error.reason.leader === leader
    )
  })
)

clusterTest(
  "a change also ends at a leader that does not know that it is isolated",
  {
    size: 3,
    config: { checkQuorum: false, requestTimeoutMillis: 1000 }
  },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      cluster.network.isolate(leader)
      const outcome = yield* Effect.flip(
        cluster.drive(cluster.node(leader).changeMembership(add(id("n9"))), { within: "2 seconds" })
      )
      assert.isTrue(outcome._tag === "RaftError" && outcome.reason._tag === "OutcomeUnknown")
    })
)
