/**
 * Tests changes of membership (Raft paper, section 6; thesis, chapter 4).
 *
 * The nodes are real, and run on virtual time with a simulated network and disks. Their state machine is a
 * list of texts, to which `Append` adds one. A cluster begins with `size` voters, named n1, n2 and so on. Its
 * `spares` get the next ids, and are running nodes that wait to be added. `cluster.nodeIds` has both.
 *
 * `cluster.at(nodeId)` calls the state machine through that node, or through any node if none is given.
 * `cluster.drive` lets time pass until an effect ends. `cluster.until` fails the test if its condition does
 * not come true, so it is also an assertion.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as Configurations from "../../../src/internal/raft/consensus/Configurations.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type { MembershipChange } from "../../../src/internal/raft/model/Membership.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { proposeMany } from "../../support/SnapshotKit.ts"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const n4 = NodeId.make("n4")
const n5 = NodeId.make("n5")
const n6 = NodeId.make("n6")
/** The first voters of a cluster of size 3. */
const initialVoters = [n1, n2, n3]
/** No node with this id is running in any test. */
const n9 = NodeId.make("n9")

const addLearner = (nodeId: NodeId) => ({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}` }) as const

/** Has the leader make a change, and lets time pass until it is committed. */
const commitChange = (cluster: JournalCluster, wanted: MembershipChange) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    return yield* cluster.drive(cluster.node(leader).changeMembership(wanted))
  })

/** Requests a change at a node without letting time pass, and returns a fiber with the request's `Result`. */
const startChange = (cluster: JournalCluster, nodeId: NodeId, wanted: MembershipChange) =>
  Effect.forkChild(Effect.result(cluster.node(nodeId).changeMembership(wanted)), { startImmediately: true })

const votersOf = (membership: Membership.Membership) => membership.voters.map((member) => member.id).sort()

/** Adds a node as a learner, and waits until it is ready to be promoted. */
const addCaughtUpLearner = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.gen(function* () {
    yield* commitChange(cluster, addLearner(nodeId))
    yield* awaitCaughtUp(cluster, nodeId)
  })

/** Waits until the leader knows that the node has all committed entries, and has begun to apply them. */
const awaitCaughtUp = (cluster: JournalCluster, nodeId: NodeId) =>
  cluster.until(`${nodeId} has caught up`, () => {
    const [leader] = cluster.leaders()
    if (leader === undefined) return false
    const { role, commitIndex } = cluster.state(leader)
    const progress = role._tag === "Leader" ? role.progress.get(nodeId) : undefined
    return progress !== undefined && progress.matchIndex >= commitIndex && progress.appliedIndex > 0
  })

describe("adding nodes", () => {
  clusterTest(
    "a cluster grows from 3 to 5 nodes and shrinks to 3, one node at a time",
    { size: 3, spares: 2 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "before" })
        for (const spare of [n4, n5]) {
          yield* addCaughtUpLearner(cluster, spare)
          yield* commitChange(cluster, { _tag: "Promote", nodeId: spare })
          yield* cluster.at().Append({ text: `with ${spare}` })
        }
        const grown = cluster.state(yield* cluster.awaitLeader()).membership
        assert.deepStrictEqual(votersOf(grown), ["n1", "n2", "n3", "n4", "n5"])

        for (const gone of [n1, n2]) {
          yield* commitChange(cluster, { _tag: "Remove", nodeId: gone })
          yield* cluster.at(n4).Append({ text: `without ${gone}` })
        }
        const leader = yield* cluster.awaitLeader()
        assert.deepStrictEqual(votersOf(cluster.state(leader).membership), ["n3", "n4", "n5"])
        assert.deepStrictEqual(yield* cluster.read((journal) => journal, n5), [
          "before",
          "with n4",
          "with n5",
          "without n1",
          "without n2"
        ])
      })
  )

  // The test writes 100 kB a second, so at least 15 kB are always unacknowledged at a round trip of 150 ms.
  // That is more than `maxPromotionLagBytes`, so only keeping up with the writes can qualify the learner.
  for (const { outcome, bytesPerSecond, isPromoted } of [
    { outcome: "is promoted if it keeps up with the writes", bytesPerSecond: 1_000_000, isPromoted: true },
    {
      outcome: "is not promoted if its link is slower than the writes",
      bytesPerSecond: 80_000,
      isPromoted: false
    }
  ])
    clusterTest(
      `at a round trip of 150 ms, a learner ${outcome}`,
      { size: 1, spares: 1, config: { electionTimeoutMillis: 500, maxPromotionLagBytes: 4_000 } },
      (cluster) =>
        Effect.gen(function* () {
          const leader = yield* cluster.awaitLeader()
          cluster.network.configure({
            requestDelayMillis: [75, 75],
            replyDelayMillis: [75, 75],
            inOrder: true,
            bytesPerSecond
          })
          const isVoter = () => Membership.isVoter(cluster.state(leader).membership, n2)
          yield* cluster.at(leader).Append({ text: "first" })
          yield* commitChange(cluster, { ...addLearner(n2), autoPromote: true })

          // Write 2 kB, and pause for 20 ms, until the learner is promoted, but at most 200 times.
          for (let count = 0; count < 200 && !isVoter(); count++) {
            yield* cluster.at(leader).Append({ text: "x".repeat(2_000) })
            yield* cluster.advance(20)
          }
          assert.strictEqual(isVoter(), isPromoted)
          yield* cluster.until("it is a voter once the writes have ended", isVoter)
        })
    )

  clusterTest("a learner with autoPromote becomes a voter by itself", { size: 3, spares: 1 }, (cluster) =>
    Effect.gen(function* () {
      yield* commitChange(cluster, { ...addLearner(n4), autoPromote: true })
      yield* cluster.until("n4 votes", () => Membership.isVoter(cluster.state(n4).membership, n4))
    })
  )
})

describe("membership and snapshots", () => {
  clusterTest(
    "a node that joins while snapshots are frequent ends up with a snapshot that names the initial voters",
    {
      size: 3,
      spares: 1,
      config: { snapshotEveryEntries: 5, snapshotTrailingEntries: 1_000, maxInflightEntries: 1 }
    },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        // `proposeMany` appends this many texts, which is enough for a snapshot before and after n4 joins.
        yield* proposeMany(cluster, 8, leader)
        yield* addCaughtUpLearner(cluster, n4)
        yield* proposeMany(cluster, 8, leader)
        yield* cluster.until("n4 has a snapshot", () => cluster.state(n4).snapshot !== undefined)
        // No entry of the log contains the initial voters, so n4 must have learned them in another way.
        const { snapshot } = cluster.state(n4)
        assert.deepStrictEqual(
          snapshot?.membership.voters.map((voter) => voter.id),
          ["n1", "n2", "n3"]
        )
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
        yield* addCaughtUpLearner(cluster, n4)
        yield* commitChange(cluster, { _tag: "Promote", nodeId: n4 })
        assert.isAbove(cluster.state(n4).snapshot?.lastIndex ?? 0, 0)
        assert.lengthOf(yield* cluster.read((journal) => journal, n4), 20)
        // The snapshot came from the leader, because n4 has not applied all of these commands itself.
        assert.isBelow(cluster.applied(n4).filter(({ kind }) => kind === "Command").length, 20)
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
        yield* addCaughtUpLearner(cluster, n4)
        yield* commitChange(cluster, { _tag: "Promote", nodeId: n4 })
        for (let i = 0; i < 10; i++) yield* cluster.at().Append({ text: `${i}` })
        yield* cluster.until("no log has a configuration entry any more", () =>
          cluster.nodeIds.every((nodeId) => {
            const { configurations, log } = cluster.state(nodeId)
            return Configurations.latest(configurations).index <= log.base.index
          })
        )

        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        yield* cluster.awaitLeader()
        for (const nodeId of cluster.nodeIds) assert.lengthOf(cluster.state(nodeId).membership.voters, 4)
      })
  )
})

describe("replacing several voters at once", () => {
  clusterTest(
    "all three voters are replaced at once, through a joint membership",
    { size: 3, spares: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const newVoters = [n4, n5, n6]
        yield* cluster.at().Append({ text: "before" })
        for (const spare of newVoters) yield* addCaughtUpLearner(cluster, spare)
        const membership = yield* commitChange(cluster, {
          _tag: "ReplaceVoters",
          voters: newVoters,
          mayRemove: cluster.nodeIds
        })
        assert.strictEqual(membership._tag, "Simple")
        assert.deepStrictEqual(votersOf(membership), newVoters)
        assert.deepStrictEqual(membership.learners, [])

        // The new voters have the data, and work without the three old ones.
        yield* cluster.awaitLeader({ among: newVoters })
        for (const gone of initialVoters) yield* cluster.stop(gone)
        yield* cluster.at(n5).Append({ text: "after" })
        assert.deepStrictEqual(yield* cluster.read((journal) => journal, n6), ["before", "after"])
      })
  )

  clusterTest(
    "if a leader crashes in the joint configuration, its successor completes the change",
    { size: 3, spares: 2 },
    (cluster) =>
      Effect.gen(function* () {
        // The leader begins a change that replaces itself by the two spares.
        const spares = [n4, n5]
        for (const spare of spares) yield* addCaughtUpLearner(cluster, spare)
        const leader = yield* cluster.awaitLeader()
        const followers = initialVoters.filter((nodeId) => nodeId !== leader)
        const wanted = [...spares, ...followers]
        const request = yield* startChange(cluster, leader, {
          _tag: "ReplaceVoters",
          voters: wanted,
          mayRemove: cluster.nodeIds
        })

        // All nodes get the entry, but their answers are lost, and then the leader crashes.
        for (const peer of cluster.nodeIds) cluster.network.cut({ from: peer, to: leader })
        yield* cluster.until("all nodes have the joint membership", () =>
          cluster.nodeIds.every((nodeId) => cluster.state(nodeId).membership._tag === "Joint")
        )
        yield* cluster.kill(leader)
        const outcome = yield* Fiber.join(request)
        assert(Result.isFailure(outcome))
        assert.strictEqual(outcome.failure.reason._tag, "OutcomeUnknown")

        // Nobody repeats the request.
        yield* cluster.until("the joint membership has ended", () =>
          wanted.every((nodeId) => cluster.state(nodeId).membership._tag === "Simple")
        )
        assert.deepStrictEqual(votersOf(cluster.state(n4).membership), wanted.toSorted())
      })
  )

  clusterTest(
    "a voter that was down while all others were replaced finds the new members and votes with them",
    { size: 3, spares: 2 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const away = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const replaced = initialVoters.filter((nodeId) => nodeId !== away)

        // While one voter is down, n4 and n5 replace the other two.
        yield* cluster.stop(away)
        for (const spare of [n4, n5]) yield* addCaughtUpLearner(cluster, spare)
        yield* commitChange(cluster, {
          _tag: "ReplaceVoters",
          voters: [away, n4, n5],
          mayRemove: cluster.nodeIds
        })
        yield* cluster.awaitLeader({ among: [n4, n5] })
        for (const gone of replaced) yield* cluster.stop(gone)

        // It returns, and none of the members that it knows is running.
        yield* cluster.start(away)
        yield* cluster.at(n4).Append({ text: "all are there" })

        // Without the leader, an election and a commit both need the voter that has returned.
        yield* cluster.kill(yield* cluster.awaitLeader())
        yield* cluster.at(away).Append({ text: "with its vote" })
        const survivor = [n4, n5].find((nodeId) => cluster.isUp(nodeId))!
        assert.deepStrictEqual(yield* cluster.read((journal) => journal, survivor), [
          "all are there",
          "with its vote"
        ])
      })
  )
})

describe("removing nodes", () => {
  clusterTest(
    "a leader that removes itself steps down, and another node becomes leader",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* commitChange(cluster, { _tag: "Remove", nodeId: leader })
        const next = yield* cluster.awaitLeader({
          among: cluster.nodeIds.filter((nodeId) => nodeId !== leader)
        })
        yield* cluster.at(next).Append({ text: "after" })
        yield* cluster.advance("5 seconds")
        assert.strictEqual(cluster.state(leader).role._tag, "Follower")
      })
  )

  clusterTest(
    "a node that was removed while it was away does not disturb the others",
    { size: 4 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const away = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        cluster.network.isolate(away)
        yield* cluster.advance("1 second")
        yield* commitChange(cluster, { _tag: "Remove", nodeId: away })

        // The node returns, and still believes that it is a voter.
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
      // Without these protections, an election by the removed node would depose the leader.
      config: { preVote: false, checkQuorum: false }
    },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const removed = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        yield* commitChange(cluster, { _tag: "Remove", nodeId: removed })
        yield* cluster.advance("10 seconds")
        assert.deepStrictEqual(cluster.leaders(), [leader])
        assert.isFalse(Membership.isMember(cluster.state(removed).membership, removed))
        assert.strictEqual(cluster.state(removed).role._tag, "Follower")
      })
  )
})

describe("changes that fail", () => {
  clusterTest(
    "a change that only an isolated leader has is undone when it rejoins",
    { size: 3, spares: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* cluster.at(leader).Append({ text: "before" })
        // The isolated leader appends the change, which takes effect there without being committed.
        cluster.network.isolate(leader)
        const request = yield* startChange(cluster, leader, addLearner(n4))
        yield* cluster.until(
          "the isolated leader has the learner",
          () => cluster.state(leader).membership.learners.length === 1
        )

        // The others elect a new leader, whose log replaces that entry.
        const others = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
        yield* cluster.at(yield* cluster.awaitLeader({ among: others })).Append({ text: "elsewhere" })
        cluster.network.heal()
        yield* cluster.until(
          "the change is undone",
          () => cluster.state(leader).membership.learners.length === 0
        )
        const outcome = yield* Fiber.join(request)
        assert(Result.isFailure(outcome))
        assert.strictEqual(outcome.failure.outcome, "unknown")
      })
  )

  clusterTest("a change at a follower fails with the id of the leader", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const error = yield* Effect.flip(cluster.drive(cluster.node(follower).changeMembership(addLearner(n9))))
      assert(error._tag === "RaftError")
      assert.deepInclude(error.reason, { _tag: "NotLeader", leader })
    })
  )

  clusterTest(
    "a change at an isolated leader that never steps down times out with an unknown outcome",
    {
      size: 3,
      config: { checkQuorum: false, requestTimeoutMillis: 1000 }
    },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        cluster.network.isolate(leader)
        const error = yield* Effect.flip(
          cluster.drive(cluster.node(leader).changeMembership(addLearner(n9)), { within: "2 seconds" })
        )
        assert(error._tag === "RaftError")
        assert.strictEqual(error.reason._tag, "OutcomeUnknown")
      })
  )
})
