/**
 * Tests nodes that start with wrong members, without their data, or with the data of another cluster. In no
 * case may a second cluster be created, or an acknowledged write be lost
 * (docs/decisions/cluster-identity.md).
 *
 * The _bootstrap members_ are the first nodes of a cluster. They _create_ it, with a random id, once they
 * have all reached each other. A node's _store_ is its data directory, which has a random id too. A voter
 * that comes back with another store has the health `WrongStore`: it follows the leader, but does not count
 * towards a majority.
 *
 * The nodes are real, and run on virtual time with a simulated network and disks. Their state machine is a
 * list of texts. `cluster.wipe` kills a node and empties its disk. With `startDown`, the test starts the
 * nodes itself. `spares` are running nodes that wait to be added.
 */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type * as RaftOptions from "../../../src/internal/service/layers/RaftOptions.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as ClusterIdentity from "../../../src/internal/raft/model/ClusterIdentity.ts"
import type { Membership, MembershipChange } from "../../../src/internal/raft/model/Membership.ts"
import { NodeId, StoreId } from "../../../src/internal/raft/model/NodeId.ts"
import type { SnapshotMeta } from "../../../src/internal/raft/model/Snapshot.ts"
import * as LocalNode from "../../../src/internal/service/layers/LocalNode.ts"
import { RaftTransport } from "../../../src/RaftTransport.ts"
import {
  type ClusterOptions,
  clusterTest,
  type JournalCluster
} from "../../../../../tests/support/ClusterTest.ts"
import { encodeText, Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import { RaftStorage } from "../../../src/RaftStorage.ts"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const n4 = NodeId.make("n4")

/** The options of a node that expects these bootstrap members. */
const membersNamed = (...names: ReadonlyArray<NodeId>) => ({
  members: Object.fromEntries(names.map((name) => [name, `memory:${name}`])),
  join: false
})

/** The options of a node that creates no cluster, but waits to be added to one. */
const joining = { members: {}, join: true }

/**
 * Declares a test whose nodes begin with empty stores, and have to create their cluster. `nodeOptions`
 * overrides the options of single nodes from the beginning, and `setOptions` does so from a node's next
 * start.
 */
const bootstrapTest = <E>(
  name: string,
  options: ClusterOptions & { readonly nodeOptions?: Readonly<Record<string, Partial<RaftOptions.Options>>> },
  body: (
    cluster: JournalCluster,
    setOptions: (nodeId: NodeId, nodeOptions: Partial<RaftOptions.Options>) => void
  ) => Effect.Effect<void, E>
) => {
  const nodeOptions = new Map<string, Partial<RaftOptions.Options>>(Object.entries(options.nodeOptions ?? {}))
  clusterTest(
    name,
    { isCreated: false, ...options, optionsOf: (nodeId) => nodeOptions.get(nodeId) ?? {} },
    (cluster) =>
      body(cluster, (nodeId, changed) => {
        nodeOptions.set(nodeId, changed)
      })
  )
}

/** Twenty election timeouts. What has not happened after this time, such as an election, never will. */
const manyElectionTimeouts = "10 seconds"

/** Asks `leader` for a change of the membership, and advances the clock until it has answered. */
const changeMembership = (cluster: JournalCluster, leader: NodeId, change: MembershipChange) =>
  cluster.drive(cluster.node(leader).changeMembership(change))

/** The texts in the state machine, read through this node. */
const textsAt = (cluster: JournalCluster, nodeId: NodeId) => cluster.read((texts) => texts.slice(), nodeId)

const statusOf = (cluster: JournalCluster, nodeId: NodeId) => cluster.node(nodeId).status

/**
 * Why `nodeId` and `peer` refuse to connect, according to the status of `nodeId`. It is "" if they do not.
 */
const refusalAt = (cluster: JournalCluster, nodeId: NodeId, peer: NodeId) =>
  Effect.map(
    statusOf(cluster, nodeId),
    ({ refusals }) => refusals.find((refusal) => refusal.nodeId === peer)?.reason ?? ""
  )

/**
 * Writes to the empty disk of a node that is down, as if it had begun to create another cluster of these
 * members. The ids of its store and of that cluster are arbitrary.
 */
const saveUnfinishedCluster = (cluster: JournalCluster, nodeId: NodeId, membership: Membership) =>
  Effect.gen(function* () {
    const storeId = StoreId.make("d".repeat(32))
    const voters = membership.voters.map((voter) => ({ ...voter, storeId }))
    const unfinishedCluster = {
      id: ClusterIdentity.ClusterId.make("b".repeat(32)),
      isCreated: false,
      membership: { ...membership, voters }
    }
    const store = yield* cluster.disk.storage.open(cluster.ownerOf(nodeId))
    yield* store.saveIdentity({ storeId, cluster: unfinishedCluster })
  }).pipe(Effect.scoped)

/** Takes a backup of a running node, and reads it into memory. */
const takeBackup = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.gen(function* () {
    const { meta, chunks } = yield* cluster.local(nodeId).running.backup
    return { meta, chunks: yield* Stream.runCollect(chunks) }
  }).pipe(Effect.scoped, cluster.drive)

/** Replaces the data of a node by a backup, as `effect-raft restore` does. */
const restore = (
  cluster: JournalCluster,
  nodeId: NodeId,
  { meta, chunks }: { readonly meta: SnapshotMeta; readonly chunks: ReadonlyArray<Uint8Array> }
) =>
  Effect.gen(function* () {
    yield* cluster.wipe(nodeId)
    const store = yield* cluster.disk.storage.open(cluster.ownerOf(nodeId))
    const writer = yield* store.snapshots.writer({ meta, purpose: "Receive" })
    for (const chunk of chunks) yield* writer.write(chunk)
    yield* writer.commit
    yield* store.write({
      hardState: { currentTerm: meta.lastTerm, votedFor: null },
      base: { index: meta.lastIndex, term: meta.lastTerm },
      blocks: []
    })
    yield* store.saveIdentity(yield* ClusterIdentity.newStore)
  }).pipe(Effect.scoped)

/** Starts a separate cluster of one node, which has the same name as `cluster` and shares its network. */
const startAlone = (cluster: JournalCluster, nodeId: NodeId) =>
  LocalNode.start([Journal.internals.machine], { nodeId, clusterName: "test", ...membersNamed(nodeId) }).pipe(
    Effect.provideService(RaftTransport, cluster.network.transport),
    Effect.provideServiceEffect(
      RaftStorage,
      Effect.map(Layer.build(MemoryStorage.layer), Context.get(RaftStorage))
    )
  )

describe("the members in a node's options", () => {
  bootstrapTest(
    "a new cluster starts only when all members have answered, and then tolerates the loss of one member",
    { size: 3, startDown: true },
    (cluster) =>
      Effect.gen(function* () {
        // A majority is not enough to create the cluster.
        yield* cluster.start(n1)
        yield* cluster.start(n2)
        yield* cluster.advance(manyElectionTimeouts)
        assert.deepStrictEqual(cluster.leaders(), [])
        assert.deepStrictEqual((yield* statusOf(cluster, n1)).missingBootstrapMembers, [n3])

        // Once all three have created it, a majority is enough to use it.
        yield* cluster.start(n3)
        yield* cluster.at().Append({ text: "all" })
        yield* cluster.kill(n3)
        yield* cluster.at().Append({ text: "two" })
        const { clusterId } = yield* statusOf(cluster, n1)
        assert.isNotNull(clusterId)
        assert.strictEqual((yield* statusOf(cluster, n2)).clusterId, clusterId)
      })
  )

  bootstrapTest(
    "once the cluster exists, a node that restarts while its peers are down reports no missing member",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "all" })
        yield* cluster.kill(n2)
        yield* cluster.kill(n3)
        yield* cluster.restart(n1)
        yield* cluster.advance(manyElectionTimeouts)
        // Otherwise the health check would claim that the cluster has yet to be created, and needs all three.
        assert.deepStrictEqual((yield* statusOf(cluster, n1)).missingBootstrapMembers, [])
      })
  )

  bootstrapTest(
    "nodes with different members in their options create no cluster",
    { size: 3, startDown: true, nodeOptions: { n3: membersNamed(n2, n3) } },
    (cluster) =>
      Effect.gen(function* () {
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        const failed = yield* Effect.result(cluster.at(n1).Append({ text: "x" }))
        assert.isTrue(Result.isFailure(failed))
        for (const nodeId of cluster.nodeIds) assert.isFalse(cluster.state(nodeId).hasCluster, nodeId)
        assert.include(yield* refusalAt(cluster, n1, n3), "the same list of members")
      })
  )

  bootstrapTest(
    "a node with data that gets two new members in its options keeps its data and creates no cluster with them",
    { size: 3, startDown: true, nodeOptions: { n1: membersNamed(n1) } },
    (cluster, setOptions) =>
      Effect.gen(function* () {
        // n1 creates a cluster alone.
        yield* cluster.start(n1)
        yield* cluster.at(n1).Append({ text: "old" })
        yield* cluster.stop(n1)

        // An operator tries to grow it by editing the options. n2 and n3 expect a new cluster of all three.
        setOptions(n1, membersNamed(n1, n2, n3))
        for (const nodeId of [n2, n3, n1]) yield* cluster.start(nodeId)
        yield* cluster.advance(manyElectionTimeouts)
        assert.deepStrictEqual(cluster.leaders(), [n1])
        assert.deepStrictEqual(yield* textsAt(cluster, n1), ["old"])
        assert.include(yield* refusalAt(cluster, n1, n2), "add the member n2")
        assert.isNull((yield* statusOf(cluster, n2)).clusterId)
      })
  )

  bootstrapTest(
    "a member whose options name only itself remains a member of its cluster",
    { size: 3 },
    (cluster, setOptions) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "before" })
        yield* cluster.stop(n3)
        setOptions(n3, membersNamed(n3))
        yield* cluster.start(n3)
        yield* cluster.at(n3).Append({ text: "after" })
        yield* cluster.until("every node has applied an entry", () =>
          cluster.nodeIds.every((node) => cluster.applied(node).length > 0)
        )
        assert.strictEqual((yield* statusOf(cluster, n3)).membership.voters.length, 3)
        assert.deepStrictEqual(yield* textsAt(cluster, n1), ["before", "after"])
      })
  )
})

describe("several members that have lost their data", () => {
  bootstrapTest(
    "two members that have lost their data create no second cluster while the third still has its data",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "kept" })
        yield* cluster.until("n1 has applied the command", () =>
          cluster.applied(n1).some(({ kind }) => kind === "Command")
        )
        const { lastIndex } = cluster.state(n1).log

        yield* cluster.kill(n1)
        for (const nodeId of [n2, n3]) yield* cluster.wipe(nodeId)
        for (const nodeId of [n2, n3, n1]) yield* cluster.start(nodeId)
        yield* cluster.advance(manyElectionTimeouts)
        assert.deepStrictEqual(cluster.leaders(), [])
        assert.include(
          (yield* statusOf(cluster, n2)).bootstrapBlockedReason,
          "recover a member that still has it"
        )
        assert.isAtLeast(cluster.state(n1).log.lastIndex, lastIndex)
      })
  )

  bootstrapTest(
    "bootstrap members that have all lost their data create no cluster once they have met a member that still has it",
    { size: 2, spares: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* changeMembership(cluster, leader, { _tag: "AddLearner", nodeId: n3, address: "memory:n3" })
        yield* cluster.advance("1 second")

        // n1 and n2 could now create a cluster by themselves. Only the learner n3 shows that one exists.
        for (const nodeId of [n1, n2]) yield* cluster.wipe(nodeId)
        for (const nodeId of [n1, n2]) yield* cluster.start(nodeId)
        yield* cluster.advance(manyElectionTimeouts)
        for (const nodeId of [n1, n2]) assert.isFalse(cluster.state(nodeId).hasCluster, nodeId)
      })
  )

  bootstrapTest(
    "two members that were restored from a backup create no cluster while the third still has its data",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "in the backup" })
        const backup = yield* takeBackup(cluster, n1)

        // n3 has a write that the backup lacks.
        yield* cluster.at(n3).Append({ text: "later" })
        const { lastIndex } = cluster.state(n3).log

        yield* cluster.kill(n3)
        for (const nodeId of [n1, n2]) yield* restore(cluster, nodeId, backup)
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        yield* cluster.advance(manyElectionTimeouts)
        assert.deepStrictEqual(cluster.leaders(), [])
        assert.include(yield* refusalAt(cluster, n1, n3), "of cluster")
        assert.isAtLeast(cluster.state(n3).log.lastIndex, lastIndex)
      })
  )
})

describe("a voter with another store", () => {
  for (const { name, nodeOptions } of [
    { name: "the same members", nodeOptions: {} },
    { name: "join", nodeOptions: joining }
  ])
    bootstrapTest(
      `a voter that has lost its data and is started with ${name} follows, but counts only when it is promoted again`,
      { size: 3 },
      (cluster, setOptions) =>
        Effect.gen(function* () {
          // n3 loses its data, and gets it back from the leader.
          yield* cluster.at().Append({ text: "one" })
          yield* cluster.wipe(n3)
          setOptions(n3, nodeOptions)
          yield* cluster.start(n3)
          yield* cluster.at(n1).Append({ text: "two" })
          yield* cluster.until(
            "n3 reports WrongStore",
            () => cluster.local(n3).running.health.current().state === "WrongStore"
          )
          assert.deepStrictEqual(yield* textsAt(cluster, n3), ["one", "two"])

          // n1 and n3 are not a majority.
          yield* cluster.kill(n2)
          yield* cluster.advance("5 seconds")
          assert.deepStrictEqual(cluster.leaders(), [], "n3 does not count for a majority")

          // Make n3 a learner, which the leader then promotes with its new store.
          yield* cluster.start(n2)
          const leader = yield* cluster.awaitLeader({ among: [n1, n2] })
          yield* cluster.advance("100 millis")
          yield* changeMembership(cluster, leader, { _tag: "Demote", nodeId: n3, autoPromote: true })
          yield* cluster.until("n3 votes again", () =>
            cluster.state(leader).membership.voters.some((member) => member.id === n3)
          )

          // Now n1 and n3 can commit a write.
          yield* cluster.kill(n2)
          yield* cluster.at(n1).Append({ text: "three" })
        })
    )

  bootstrapTest(
    "a voter that restarts on its old directory, after a new one has replaced it, does not count, and no write is lost",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "early" })

        // n3 gets an empty directory, and becomes a voter with it. `mount` selects a disk by its owner, so
        // another `clusterName` gives a new one.
        const oldDirectory = cluster.ownerOf(n3)
        yield* cluster.kill(n3)
        cluster.mount({ ...oldDirectory, clusterName: "empty" })
        yield* cluster.start(n3)
        const leader = yield* cluster.awaitLeader()
        yield* changeMembership(cluster, leader, { _tag: "Demote", nodeId: n3, autoPromote: true })
        yield* cluster.until("n3 votes again", () => cluster.state(n2).membership.voters.length === 3)

        // This write reaches only n1 and n3's new directory.
        yield* cluster.kill(n2)
        yield* cluster.at(n1).Append({ text: "late" })

        // n2 and the old directory both lack the write. If they could elect a leader, it would be lost.
        for (const nodeId of [n1, n3]) yield* cluster.kill(nodeId)
        cluster.mount(oldDirectory)
        for (const nodeId of [n2, n3]) yield* cluster.start(nodeId)
        yield* cluster.advance(manyElectionTimeouts)
        assert.deepStrictEqual(cluster.leaders(), [])

        yield* cluster.start(n1)
        yield* cluster.awaitLeader()
        assert.deepStrictEqual(yield* textsAt(cluster, n2), ["early", "late"])
      })
  )

  bootstrapTest(
    "a voter that has lost its data, and whose demotion is not committed, does not elect a node that lacks a write",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [behind, emptied] = cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
        // Any change of the membership will do here. Nodes attach their configuration to messages only if it
        // is not the initial one, and a node that knows no members needs it.
        const move = { _tag: "Move", nodeId: emptied, address: "memory:elsewhere" } as const
        yield* changeMembership(cluster, leader, move)
        yield* cluster.advance("1 second")

        // A write is committed without `behind`. Then `emptied` loses it, so only the leader has it.
        cluster.network.isolate(behind)
        yield* cluster.at(leader).Append({ text: "kept" })
        yield* cluster.wipe(emptied)

        // The leader appends the demotion, but cannot commit it.
        const demote = { _tag: "Demote", nodeId: emptied } as const
        yield* Effect.forkChild(cluster.node(leader).changeMembership(demote), { startImmediately: true })
        yield* cluster.advance("10 millis")

        // `emptied` starts and meets the leader, which crashes before it has sent the log again.
        cluster.network.configureLink({ from: leader, to: emptied }, { requestLoss: 1 })
        yield* cluster.start(emptied)
        yield* cluster.advance("10 millis")
        assert.strictEqual(cluster.state(leader).membership.learners.length, 1)
        yield* cluster.kill(leader)

        // `behind` still takes `emptied` for a voter. With that vote it would lead, and the write would be
        // lost.
        cluster.network.rejoin(behind)
        yield* cluster.advance(manyElectionTimeouts)
        assert.deepStrictEqual(cluster.leaders(), [])
      })
  )

  bootstrapTest(
    "a bootstrap member that lost its data and was added again does not lead with only the beginning of the log",
    // These limits make the leader send its log in small steps.
    { size: 1, spares: 2, config: { maxAppendBytes: 1, maxInflightEntries: 1 } },
    (cluster, setOptions) =>
      Effect.gen(function* () {
        const commitChange = (change: MembershipChange) =>
          Effect.flatMap(cluster.awaitLeader(), (leader) => changeMembership(cluster, leader, change))
        const addVoter = (nodeId: NodeId) =>
          commitChange({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}`, autoPromote: true })
        const voterCountAtN1 = () => cluster.state(n1).membership.voters.length

        // n1 has created the cluster alone, which now grows to three voters.
        yield* addVoter(n2)
        yield* cluster.until("n2 is a voter", () => voterCountAtN1() === 2)
        yield* cluster.advance("100 millis")
        yield* addVoter(n3)
        yield* cluster.until("n3 is a voter", () => voterCountAtN1() === 3)
        yield* cluster.advance("100 millis")
        yield* cluster.at(n2).Append({ text: "kept" })

        // n1 loses its data, is removed, and is added again over slow links.
        yield* cluster.wipe(n1)
        yield* commitChange({ _tag: "Remove", nodeId: n1 })
        for (const from of [n2, n3])
          cluster.network.configureLink({ from, to: n1 }, { requestDelayMillis: [50, 50] })
        setOptions(n1, joining)
        yield* cluster.start(n1)
        yield* addVoter(n1)

        // According to the beginning of the log, n1 is the only voter. It is cut off at that moment.
        yield* cluster.until("n1 has the beginning of the log", () => voterCountAtN1() === 1)
        cluster.network.isolate(n1)
        yield* cluster.advance("5 seconds")
        assert.notInclude(cluster.leaders(), n1)

        cluster.network.heal()
        yield* cluster.until("n1 is a voter again", () => voterCountAtN1() === 3)
        assert.deepStrictEqual(yield* textsAt(cluster, n1), ["kept"])
      })
  )
})

describe("nodes of different clusters", () => {
  bootstrapTest(
    "a member that has begun to create a second cluster gives it up when it meets the leader of the first",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "kept" })
        const { clusterId, membership } = yield* statusOf(cluster, n1)

        // Give n3 a new store, in which it has saved the id of another cluster whose creation is not
        // complete.
        yield* cluster.wipe(n3)
        yield* saveUnfinishedCluster(cluster, n3, membership)

        yield* cluster.start(n3)
        yield* cluster.advance(manyElectionTimeouts)
        const joined = yield* statusOf(cluster, n3)
        assert.strictEqual(joined.clusterId, clusterId)
        assert.strictEqual(joined.health.state, "WrongStore")
        assert.deepStrictEqual(joined.membership, membership)
        assert.strictEqual(joined.commitIndex, (yield* statusOf(cluster, n1)).commitIndex)
      })
  )

  bootstrapTest(
    "a node of a new cluster that reaches a member of another cluster is told so, and not that it lost its data",
    { size: 3 },
    (cluster, setOptions) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "of the other cluster" })

        // The emptied n3 plays a node of a new cluster. Its list of members has its own, different address,
        // and by mistake the address of a node in the existing cluster.
        yield* cluster.wipe(n3)
        setOptions(n3, { members: { n1: "memory:n1", n3: "memory:elsewhere" } })
        yield* cluster.start(n3)
        yield* cluster.advance("2 seconds")
        const refusal = yield* refusalAt(cluster, n3, n1)
        assert.match(
          refusal,
          /n1 belongs to another cluster, \w+, whose n3 is at memory:n3, not at memory:elsewhere/
        )
        assert.notInclude(refusal, "lost")
      })
  )

  bootstrapTest(
    "a node with the data of another cluster gets no data when it is added, and the leader reports the reason",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "ours" })
        const foreignNode = yield* startAlone(cluster, n4)
        const foreignJournal = foreignNode.channels.get(Journal.key)!
        yield* cluster.drive(foreignJournal.sendCommand(encodeText("theirs")))

        // Move to a later term than the other cluster's, so that Raft's rules alone would make n4 follow.
        const firstLeader = yield* cluster.awaitLeader()
        const leader = yield* cluster.drive(cluster.node(firstLeader).transferLeadership())
        yield* cluster.at(leader).Append({ text: "more" })

        const add = { _tag: "AddLearner", nodeId: n4, address: "memory:n4", autoPromote: true } as const
        yield* changeMembership(cluster, leader, add)
        yield* cluster.advance("5 seconds")
        assert.strictEqual(cluster.state(leader).membership.voters.length, 3)
        const foreignTexts = yield* cluster.drive(foreignJournal.local().read(({ state }) => state))
        assert.deepStrictEqual(foreignTexts, ["theirs"])
        assert.match(yield* refusalAt(cluster, leader, n4), /node n4 to cluster [0-9a-f]{8}/)
      }).pipe(Effect.scoped)
  )
})
