/**
 * Nodes that start with wrong members, without their data, or with those of another cluster: no second
 * cluster is created, and no acknowledged data is lost.
 */
import { assert } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type * as RaftOptions from "../../../src/internal/service/layers/RaftOptions.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as ClusterIdentity from "../../../src/internal/raft/model/ClusterIdentity.ts"
import type { MembershipChange } from "../../../src/internal/raft/model/Membership.ts"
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

const id = (name: string) => NodeId.make(name)
const [n1, n2, n3, n4] = [id("n1"), id("n2"), id("n3"), id("n4")] as const

const membersNamed = (...names: ReadonlyArray<NodeId>) => ({
  members: Object.fromEntries(names.map((name) => [name, `memory:${name}`])),
  join: false
})
const joining = { members: {}, join: true }

/** A test in which nodes can restart with other options. */
const optionsTest = <E>(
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
    (cluster) => body(cluster, (nodeId, changed) => void nodeOptions.set(nodeId, changed))
  )
}

const statusOf = (cluster: JournalCluster, nodeId: NodeId) => cluster.node(nodeId).status

const refusalAt = (cluster: JournalCluster, nodeId: NodeId, peer: NodeId) =>
  Effect.map(
    statusOf(cluster, nodeId),
    ({ refusals }) => refusals.find((one) => one.nodeId === peer)?.reason ?? ""
  )

optionsTest(
  "a node with data that gets two new members in its options keeps its data and creates no cluster with them",
  { size: 3, startDown: true, nodeOptions: { n1: membersNamed(n1) } },
  (cluster, setOptions) =>
    Effect.gen(function* () {
      yield* cluster.start(n1)
      yield* cluster.at(n1).Append({ text: "old" })
      yield* cluster.stop(n1)
      setOptions(n1, membersNamed(n1, n2, n3))
      for (const nodeId of [n2, n3, n1]) yield* cluster.start(nodeId)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [n1])
      assert.deepStrictEqual(yield* cluster.read((view) => view.slice(), n1), ["old"])
      assert.include(yield* refusalAt(cluster, n1, n2), "add the member n2")
      assert.deepStrictEqual((yield* statusOf(cluster, n2)).clusterId, null)
    })
)

optionsTest(
  "a member whose options name only itself remains a member of its cluster",
  { size: 3 },
  (cluster, setOptions) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "before" })
      yield* cluster.stop(n3)
      setOptions(n3, membersNamed(n3))
      yield* cluster.start(n3)
      yield* cluster.at(n3).Append({ text: "after" })
      yield* cluster.until("all have it", () =>
        cluster.nodeIds.every((node) => cluster.applied(node).length > 0)
      )
      assert.strictEqual((yield* statusOf(cluster, n3)).membership.voters.length, 3)
      assert.deepStrictEqual(yield* cluster.read((view) => view.slice(), n1), ["before", "after"])
    })
)

optionsTest(
  "a new cluster starts when all members have answered, and then tolerates the loss of one member",
  { size: 3, startDown: true },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.start(n1)
      yield* cluster.start(n2)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [])
      assert.deepStrictEqual((yield* statusOf(cluster, n1)).missingBootstrapMembers, [n3])
      yield* cluster.start(n3)
      yield* cluster.at().Append({ text: "all" })
      yield* cluster.kill(n3)
      yield* cluster.at().Append({ text: "two" })
      const ids = yield* Effect.forEach([n1, n2], (node) =>
        Effect.map(statusOf(cluster, node), ({ clusterId }) => clusterId)
      )
      assert.isNotNull(ids[0])
      assert.strictEqual(ids[0], ids[1])
    })
)

optionsTest(
  "two members that have lost their data create no second cluster beside the member that still has its data",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "kept" })
      yield* cluster.until("n1 has it", () => cluster.applied(n1).some(({ kind }) => kind === "Command"))
      const { lastIndex } = cluster.state(n1).log
      yield* cluster.kill(n1)
      for (const nodeId of [n2, n3]) yield* cluster.wipe(nodeId)
      for (const nodeId of [n2, n3, n1]) yield* cluster.start(nodeId)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [])
      assert.include(
        (yield* statusOf(cluster, n2)).bootstrapBlockedReason,
        "recover a member that still has it"
      )
      assert.isAtLeast(cluster.state(n1).log.lastIndex, lastIndex)
    })
)

optionsTest(
  "a member that has begun to create a second cluster gives it up when it meets the leader of the first",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "kept" })
      const { clusterId, membership } = yield* statusOf(cluster, n1)
      yield* cluster.wipe(n3)
      const storeId = StoreId.make("d".repeat(32))
      const voters = membership.voters.map((voter) => ({ ...voter, storeId }))
      const begun = {
        id: ClusterIdentity.ClusterId.make("b".repeat(32)),
        isCreated: false,
        membership: { ...membership, voters }
      }
      const store = cluster.disk.storage.open(cluster.ownerOf(n3))
      yield* Effect.scoped(
        Effect.flatMap(store, ({ saveIdentity }) => saveIdentity({ storeId, cluster: begun }))
      )
      yield* cluster.start(n3)
      yield* cluster.advance("10 seconds")
      const joined = yield* statusOf(cluster, n3)
      assert.deepStrictEqual([joined.clusterId, joined.health.state], [clusterId, "WrongStore"])
      assert.deepStrictEqual(joined.membership, membership)
      assert.strictEqual(joined.commitIndex, (yield* statusOf(cluster, n1)).commitIndex)
    })
)

optionsTest(
  "a node of a new cluster that reaches a member of another cluster is told so, and not that it lost its data",
  { size: 3 },
  (cluster, setOptions) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "of the other cluster" })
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

for (const { name, nodeOptions } of [
  { name: "the same members", nodeOptions: {} },
  { name: "join", nodeOptions: joining }
])
  optionsTest(
    `a voter that has lost its data and is started with ${name} follows, but counts only when it is promoted again`,
    { size: 3 },
    (cluster, setOptions) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "one" })
        yield* cluster.wipe(n3)
        setOptions(n3, nodeOptions)
        yield* cluster.start(n3)
        yield* cluster.at(n1).Append({ text: "two" })
        yield* cluster.until(
          "n3 has caught up",
          () => cluster.local(n3).running.health.current().state === "WrongStore"
        )
        assert.deepStrictEqual(yield* cluster.read((view) => view.slice(), n3), ["one", "two"])
        yield* cluster.kill(n2)
        yield* cluster.advance("5 seconds")
        assert.deepStrictEqual(cluster.leaders(), [], "n3 does not count for a majority")
        yield* cluster.start(n2)
        const leader = yield* cluster.awaitLeader({ among: [n1, n2] })
        yield* cluster.advance("100 millis")
        yield* cluster.drive(
          cluster.node(leader).changeMembership({ _tag: "Demote", nodeId: n3, autoPromote: true })
        )
        yield* cluster.until("n3 votes again", () =>
          cluster.state(leader).membership.voters.some((member) => member.id === n3)
        )
        yield* cluster.kill(n2)
        yield* cluster.at(n1).Append({ text: "three" })
      })
  )

optionsTest(
  "a directory that was replaced is no voter when it comes back, and no write is lost",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "early" })
      const old = cluster.ownerOf(n3)
      yield* cluster.kill(n3)
      cluster.mount({ ...old, clusterName: "empty" })
      yield* cluster.start(n3)
      const leader = yield* cluster.awaitLeader()
      yield* cluster.drive(
        cluster.node(leader).changeMembership({ _tag: "Demote", nodeId: n3, autoPromote: true })
      )
      yield* cluster.until("n3 votes again", () => cluster.state(n2).membership.voters.length === 3)
      yield* cluster.kill(n2)
      yield* cluster.at(n1).Append({ text: "late" })
      for (const nodeId of [n1, n3]) yield* cluster.kill(nodeId)
      cluster.mount(old)
      for (const nodeId of [n2, n3]) yield* cluster.start(nodeId)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [])
      yield* cluster.start(n1)
      yield* cluster.awaitLeader()
      assert.deepStrictEqual(yield* cluster.read((view) => view.slice(), n2), ["early", "late"])
    })
)

optionsTest(
  "bootstrap members that have all lost their data create no cluster once they have met a member that has it",
  { size: 2, spares: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.drive(
        cluster.node(leader).changeMembership({ _tag: "AddLearner", nodeId: n3, address: "memory:n3" })
      )
      yield* cluster.advance("1 second")
      for (const nodeId of [n1, n2]) yield* cluster.wipe(nodeId)
      for (const nodeId of [n1, n2]) yield* cluster.start(nodeId)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(
        [n1, n2].map((nodeId) => cluster.state(nodeId).hasCluster),
        [false, false]
      )
    })
)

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

optionsTest(
  "two members that were restored from a backup create no cluster beside the member that still has its data",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "in the backup" })
      const backup = yield* cluster.local(n1).running.backup.pipe(
        Effect.flatMap(({ meta, chunks }) =>
          Effect.map(Stream.runCollect(chunks), (all) => ({ meta, chunks: all }))
        ),
        Effect.scoped,
        cluster.drive
      )
      yield* cluster.at(n3).Append({ text: "later" })
      const { lastIndex } = cluster.state(n3).log
      yield* cluster.kill(n3)
      for (const nodeId of [n1, n2]) yield* restore(cluster, nodeId, backup)
      for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [])
      assert.include(yield* refusalAt(cluster, n1, n3), "of cluster")
      assert.isAtLeast(cluster.state(n3).log.lastIndex, lastIndex)
    })
)

optionsTest(
  "a node with the data of another cluster gets no data when it is added, and the leader reports the reason",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "ours" })
      const other = (yield* startAlone(cluster, n4)).channels.get(Journal.key)!
      yield* cluster.drive(other.sendCommand(encodeText("theirs")))
      // In a later term than the other cluster's, the node would follow this leader.
      const leader = yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership())
      yield* cluster.at(leader).Append({ text: "more" })
      const add = { _tag: "AddLearner", nodeId: n4, address: "memory:n4", autoPromote: true } as const
      yield* cluster.drive(cluster.node(leader).changeMembership(add))
      yield* cluster.advance("5 seconds")
      assert.strictEqual(cluster.state(leader).membership.voters.length, 3)
      assert.deepStrictEqual(yield* cluster.drive(other.local().read(({ state }) => state)), ["theirs"])
      assert.match(yield* refusalAt(cluster, leader, n4), /node n4 to cluster [0-9a-f]{8}/)
    }).pipe(Effect.scoped)
)

/** A cluster of one node in the network of `cluster`. */
const startAlone = (cluster: JournalCluster, nodeId: NodeId) =>
  LocalNode.start([Journal.internals.machine], { nodeId, clusterName: "test", ...membersNamed(nodeId) }).pipe(
    Effect.provideService(RaftTransport, cluster.network.transport),
    Effect.provideServiceEffect(
      RaftStorage,
      Effect.map(Layer.build(MemoryStorage.layer), Context.get(RaftStorage))
    )
  )

optionsTest(
  "nodes with different members in their options create no cluster",
  { size: 3, startDown: true, nodeOptions: { n3: membersNamed(n2, n3) } },
  (cluster) =>
    Effect.gen(function* () {
      for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
      const failed = yield* Effect.result(cluster.at(n1).Append({ text: "x" }))
      assert.isTrue(Result.isFailure(failed))
      assert.include(yield* refusalAt(cluster, n1, n3), "the same list of members")
    })
)

optionsTest(
  "a voter that has lost its data does not vote as a learner before its demotion is committed",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [behind, emptied] = cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
      // With this entry in their logs, nodes send the configuration to a node that knows no members.
      const move = { _tag: "Move", nodeId: emptied, address: "memory:elsewhere" } as const
      yield* cluster.drive(cluster.node(leader).changeMembership(move))
      yield* cluster.advance("1 second")
      cluster.network.isolate(behind)
      yield* cluster.at(leader).Append({ text: "kept" })
      yield* cluster.wipe(emptied)
      const demote = { _tag: "Demote", nodeId: emptied } as const
      yield* Effect.forkChild(cluster.node(leader).changeMembership(demote), { startImmediately: true })
      yield* cluster.advance("10 millis")
      // The leader crashes before it has sent the log again.
      cluster.network.configureLink({ from: leader, to: emptied }, { requestLoss: 1 })
      yield* cluster.start(emptied)
      yield* cluster.advance("10 millis")
      assert.strictEqual(cluster.state(leader).membership.learners.length, 1)
      yield* cluster.kill(leader)
      cluster.network.rejoin(behind)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [])
    })
)

optionsTest(
  "a bootstrap member that lost its data and was added again does not lead with only the beginning of the log",
  { size: 1, spares: 2, config: { maxAppendBytes: 1, maxInflightEntries: 1 } },
  (cluster, setOptions) =>
    Effect.gen(function* () {
      const change = (change: MembershipChange) =>
        Effect.flatMap(cluster.awaitLeader(), (leader) =>
          cluster.drive(cluster.node(leader).changeMembership(change))
        )
      const add = (nodeId: NodeId) =>
        change({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}`, autoPromote: true })
      for (const [nodeId, voters] of [[n2, 2] as const, [n3, 3] as const]) {
        yield* add(nodeId)
        yield* cluster.until("it is a voter", () => cluster.state(n1).membership.voters.length === voters)
        yield* cluster.advance("100 millis")
      }
      yield* cluster.at(n2).Append({ text: "kept" })
      yield* cluster.wipe(n1)
      yield* change({ _tag: "Remove", nodeId: n1 })
      for (const from of [n2, n3])
        cluster.network.configureLink({ from, to: n1 }, { requestDelayMillis: [50, 50] })
      setOptions(n1, joining)
      yield* cluster.start(n1)
      yield* add(n1)
      const isAlone = () => cluster.state(n1).membership.voters.length === 1
      yield* cluster.until("it has the beginning of the log", isAlone)
      cluster.network.isolate(n1)
      yield* cluster.advance("5 seconds")
      assert.notInclude(cluster.leaders(), n1)
      cluster.network.heal()
      yield* cluster.until("it is a voter again", () => cluster.state(n1).membership.voters.length === 3)
      assert.deepStrictEqual(yield* cluster.read((view) => view.slice(), n1), ["kept"])
    })
)
