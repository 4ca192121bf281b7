/**
 * Tests how a new cluster gets its id (`ClusterCreation`), and which nodes may connect (`PeerCheck`). Both
 * are pure functions, so no nodes run here.
 *
 * - A node's _store_ is its data directory, which has a random id. An _empty_ node's store has no cluster id.
 * - The _bootstrap members_ are the first nodes of a cluster. Each computes the cluster's id from the store
 *   ids of all of them. The cluster is _created_ once they have all stored that id.
 * - An _introduction_ is what a node tells a peer about itself when they connect.
 */
import * as ClusterCreation from "../../../src/internal/raft/consensus/ClusterCreation.ts"
import * as PeerCheck from "../../../src/internal/raft/consensus/PeerCheck.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import { NodeId, StoreId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterIdOf, type Introduction } from "../../../src/internal/raft/model/ClusterIdentity.ts"
import { assert, describe, it } from "@effect/vitest"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const n4 = NodeId.make("n4")
const bootstrapMembers = [n1, n2, n3]
const membership = Membership.ofVoters({ n1: "a:1", n2: "a:2", n3: "a:3" })

const storeOf = (digit: string) => StoreId.make(digit.repeat(32))
/** A cluster's id is the XOR of its store ids. With 1, 2 and 3 it would be zero, so n3 has 4. */
const stores = { n1: storeOf("1"), n2: storeOf("2"), n3: storeOf("4") }
const storeOfMember = (member: NodeId) => stores[member as keyof typeof stores]
/** The membership once the bootstrap members know each other's stores. */
const withStores = {
  ...membership,
  voters: membership.voters.map((voter) => ({ ...voter, storeId: storeOfMember(voter.id) }))
}

const clusterId = clusterIdOf(Object.values(stores))
const otherClusterId = clusterIdOf([storeOf("9")])
/** What a bootstrap member stores when it has computed the id, and is waiting for the others to do so. */
const uncreatedCluster = { id: clusterId, isCreated: false, membership: withStores }
const createdCluster = { ...uncreatedCluster, isCreated: true }

/** The introduction of an empty node that expects a new cluster of n1, n2 and n3, except for `changed`. */
const introductionWith = (changed: Partial<Introduction>): Introduction => ({
  storeId: storeOf("a"),
  runId: 1,
  location: "",
  machines: [{ name: "test/Journal", signatureHashes: [] }],
  cluster: null,
  bootstrapMembers,
  restoredFrom: null,
  isPeerMember: false,
  isLeader: false,
  address: null,
  ...changed
})

/**
 * Why n1 refuses to connect to n4, or `undefined` if it accepts. The arguments are what each changes in the
 * default introduction. It also asserts that n4 comes to the same decision.
 */
const refusalBetween = (ofN1: Partial<Introduction>, ofN4: Partial<Introduction>) => {
  const one = { nodeId: n1, introduction: introductionWith(ofN1) }
  const other = { nodeId: n4, introduction: introductionWith(ofN4) }
  const byN1 = PeerCheck.checkPeer(one, other)
  const byN4 = PeerCheck.checkPeer(other, one)
  assert.strictEqual(byN1?.isTemporary, byN4?.isTemporary)
  return byN1
}

// The kinds of node that the tests introduce to each other.
const emptyNode = {}
const member = { cluster: createdCluster }
const restoredNode = { restoredFrom: "s1" }

/** The part of an introduction that names the node's state machines. */
const running = (...names: ReadonlyArray<string>) => ({
  machines: names.map((name) => ({ name, signatureHashes: [] }))
})

describe("two nodes", () => {
  it("of the same cluster accept each other", () => {
    assert.isUndefined(refusalBetween(member, member))
  })

  it("of different clusters refuse each other, and the error names both clusters", () => {
    const detail = refusalBetween(member, { cluster: { ...createdCluster, id: otherClusterId } })?.detail
    assert.include(detail, clusterId)
    assert.include(detail, otherClusterId)
  })

  it("with different state machines refuse each other, and the error names both", () => {
    const bank = running("app/Bank")
    const stock = running("app/Stock")
    const expected = "node n1 runs the state machine app/Bank, but node n4 runs app/Stock"
    assert.include(refusalBetween(bank, stock)?.detail, expected)
    assert.include(refusalBetween({ ...member, ...bank }, { ...member, ...stock })?.detail, expected)
  })

  it("may have different lists of state machines with one in common, but not when they create the cluster", () => {
    const onlyA = running("a")
    const aAndB = running("a", "b")
    assert.isUndefined(refusalBetween({ ...member, ...onlyA }, { ...member, ...aAndB }))
    assert.include(refusalBetween(onlyA, aAndB)?.detail, "runs the state machine a, but node n4 runs a, b")
  })

  it("that are to create a cluster together accept each other, even if one has already computed its id", () => {
    assert.isUndefined(refusalBetween(emptyNode, emptyNode))
    assert.isUndefined(refusalBetween(emptyNode, { cluster: uncreatedCluster }))
  })

  it("that expect different bootstrap members refuse each other", () => {
    assert.include(
      refusalBetween(emptyNode, { bootstrapMembers: [n1, n4] })?.detail,
      "the same list of members"
    )
  })

  it("refuse each other if only one was restored from a backup, or both from different backups", () => {
    assert.include(refusalBetween(emptyNode, restoredNode)?.detail, "Restore the same backup")
    assert.include(refusalBetween({ restoredFrom: "s2" }, restoredNode)?.detail, "Restore the same backup")
    assert.isUndefined(refusalBetween(restoredNode, restoredNode))
  })
})

describe("a member of a created cluster", () => {
  /** n1, with n4 in its membership. */
  const followerThatKnowsPeer = { ...member, isPeerMember: true }
  const leaderThatKnowsPeer = { ...followerThatKnowsPeer, isLeader: true }

  it("refuses a member that was restored from a backup, and says to restore the backup on both", () => {
    assert.include(refusalBetween(followerThatKnowsPeer, restoredNode)?.detail, "restore it on n1 too")
  })

  it("refuses a restored member even while it leads, and says to start from an empty directory", () => {
    assert.include(refusalBetween(leaderThatKnowsPeer, restoredNode)?.detail, "empty directory")
  })

  it("refuses a non-member that expects to create a cluster with it, and says how to add that node", () => {
    assert.include(refusalBetween(member, emptyNode)?.detail, "add the member n4")
  })

  it("accepts an empty member, with or without a list of bootstrap members, but only while it leads", () => {
    for (const empty of [emptyNode, { bootstrapMembers: [] }]) {
      assert.isTrue(refusalBetween(followerThatKnowsPeer, empty)?.isTemporary)
      assert.isUndefined(refusalBetween(leaderThatKnowsPeer, empty))
    }
  })
})

// `ClusterCreation.next` returns what the node can now store about its cluster, or `undefined` if it must
// wait.
describe("a cluster", () => {
  /** n1 as an empty bootstrap member, which has heard from nobody yet. */
  const atStart: ClusterCreation.Creation = {
    self: n1,
    identity: { storeId: stores.n1, cluster: null },
    membership,
    introductions: new Map(),
    hasMetCluster: false
  }

  /** The introductions of these bootstrap members, each with its own store. */
  const introductionsOf = (peers: ReadonlyArray<NodeId>, changed: Partial<Introduction> = {}) =>
    new Map(peers.map((peer) => [peer, introductionWith({ storeId: storeOfMember(peer), ...changed })]))

  it("gets no id before all bootstrap members have introduced themselves", () => {
    const creation = { ...atStart, introductions: introductionsOf([n2]) }
    assert.isUndefined(ClusterCreation.next(creation))
    assert.deepStrictEqual(ClusterCreation.missingBootstrapMembers(creation), [n3])
  })

  it("gets the same id at every bootstrap member", () => {
    for (const self of bootstrapMembers) {
      const identity = { storeId: storeOfMember(self), cluster: null }
      const introductions = introductionsOf(bootstrapMembers.filter((other) => other !== self))
      assert.deepStrictEqual(
        ClusterCreation.next({ ...atStart, self, identity, introductions }),
        uncreatedCluster,
        self
      )
    }
  })

  it("is created when all bootstrap members have stored the id, or one of them reports it as created", () => {
    const identity = { storeId: stores.n1, cluster: { ...uncreatedCluster, membership } }
    const isCreatedAfter = (introductions: ReadonlyMap<NodeId, Introduction>) =>
      ClusterCreation.next({ ...atStart, identity, introductions })?.isCreated
    assert.isUndefined(isCreatedAfter(introductionsOf([n2, n3])))
    assert.isTrue(isCreatedAfter(introductionsOf([n2, n3], { cluster: uncreatedCluster })))
    assert.isTrue(isCreatedAfter(new Map([[n2, introductionWith(member)]])))
  })

  it("of one member is created at once", () => {
    const alone = Membership.ofVoters({ n1: "a:1" })
    assert.deepStrictEqual(ClusterCreation.next({ ...atStart, membership: alone }), {
      id: clusterIdOf([stores.n1]),
      isCreated: true,
      membership: { ...alone, voters: withStores.voters.slice(0, 1) }
    })
  })

  it.each([
    ["lists the bootstrap members", membership],
    ["lists no members", Membership.none]
  ])("is joined by an empty node that meets its leader, and %s", (_, listed) => {
    const introductions = introductionsOf([n2, n3]).set(n2, introductionWith({ ...member, isLeader: true }))
    const identity = { storeId: storeOf("b"), cluster: null }
    const creation = { ...atStart, identity, membership: listed, introductions, hasMetCluster: true }
    assert.deepStrictEqual(ClusterCreation.next(creation), createdCluster)
  })

  // A node that has met a created cluster must wait to join it. Otherwise members that have lost their data
  // could create a second cluster alongside the members that still have theirs.
  it("is not created by a node that has met a created cluster, even if all members have stored the new id", () => {
    const identity = { storeId: stores.n1, cluster: uncreatedCluster }
    const introductions = introductionsOf([n2, n3], { cluster: uncreatedCluster })
    assert.isUndefined(ClusterCreation.next({ ...atStart, identity, introductions, hasMetCluster: true }))
  })

  it("gets no id from an empty node that has met a created cluster", () => {
    const introductions = introductionsOf([n2, n3])
    assert.isUndefined(ClusterCreation.next({ ...atStart, introductions, hasMetCluster: true }))
  })
})
