/** How a cluster gets its identity, and which nodes may connect, as pure rules without nodes. */
import * as ClusterCreation from "../../../src/internal/raft/consensus/ClusterCreation.ts"
import * as PeerCheck from "../../../src/internal/raft/consensus/PeerCheck.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import { NodeId, StoreId } from "../../../src/internal/raft/model/NodeId.ts"
import {
  clusterIdOf,
  type Introduction,
  type StoredIdentity
} from "../../../src/internal/raft/model/ClusterIdentity.ts"
import { assert, describe, it } from "@effect/vitest"

const [n1, n2, n3, n4] = ["n1", "n2", "n3", "n4"].map((id) => NodeId.make(id)) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId
]
const bootstrapMembers = [n1, n2, n3]
const membership = Membership.ofVoters({ n1: "a:1", n2: "a:2", n3: "a:3" })
const storeOf = (digit: string) => StoreId.make(digit.repeat(32))
const stores = { n1: storeOf("1"), n2: storeOf("2"), n3: storeOf("4") }
const withStores = {
  ...membership,
  voters: membership.voters.map((voter) => ({ ...voter, storeId: stores[voter.id as keyof typeof stores] }))
}
const id = clusterIdOf(Object.values(stores))
const otherId = clusterIdOf([storeOf("9")])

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

/** How n1 judges the connection. n4 must come to the same result. */
const refusal = (one: Partial<Introduction>, other: Partial<Introduction>) => {
  const parties = [
    { nodeId: n1, introduction: introductionWith(one) },
    { nodeId: n4, introduction: introductionWith(other) }
  ] as const
  const there = PeerCheck.checkPeer(parties[0], parties[1])
  const back = PeerCheck.checkPeer(parties[1], parties[0])
  assert.strictEqual(there?.isTemporary, back?.isTemporary)
  return there
}

const created = { cluster: { id, isCreated: true, membership: withStores } }

describe("two nodes", () => {
  it("of the same cluster accept each other", () => {
    assert.isUndefined(refusal(created, created))
  })

  it("of different clusters refuse each other, and the error names both clusters", () => {
    const detail = refusal(created, {
      cluster: { id: otherId, isCreated: true, membership: withStores }
    })?.detail
    assert.include(detail, id)
    assert.include(detail, otherId)
  })

  it("with different state machines refuse each other, and the error names both", () => {
    const bank = { machines: [{ name: "app/Bank", signatureHashes: [] }] }
    const stock = { machines: [{ name: "app/Stock", signatureHashes: [] }] }
    for (const detail of [
      refusal(bank, stock)?.detail,
      refusal({ ...created, ...bank }, { ...created, ...stock })?.detail
    ])
      assert.include(detail, "node n1 runs the state machine app/Bank, but node n4 runs app/Stock")
  })

  it("may have different lists of state machines with one in common, but not when they create the cluster", () => {
    const machine = (name: string) => ({ name, signatureHashes: [] })
    const [short, long] = [{ machines: [machine("a")] }, { machines: [machine("a"), machine("b")] }]
    assert.isUndefined(refusal({ ...created, ...short }, { ...created, ...long }))
    assert.include(refusal(short, long)?.detail, "runs the state machine a, but node n4 runs a, b")
  })

  it("that are to create a cluster together accept each other", () => {
    assert.isUndefined(refusal({}, {}))
    assert.isUndefined(refusal({}, { cluster: { id, isCreated: false, membership: withStores } }))
  })

  it("with different members in their options refuse each other", () => {
    assert.include(refusal({}, { bootstrapMembers: [n1, n4] })?.detail, "the same list of members")
  })

  it("refuse each other if only one was restored from a backup, or both from different backups", () => {
    assert.include(refusal({}, { restoredFrom: "s1" })?.detail, "Restore the same backup")
    assert.include(refusal({ restoredFrom: "s2" }, { restoredFrom: "s1" })?.detail, "Restore the same backup")
    assert.isUndefined(refusal({ restoredFrom: "s1" }, { restoredFrom: "s1" }))
  })
})

describe("a member of a created cluster", () => {
  it("refuses a voter that was restored from a backup, and says that this member needs the backup too", () => {
    assert.include(
      refusal({ ...created, isPeerMember: true }, { restoredFrom: "s1" })?.detail,
      "restore it on n1 too"
    )
  })

  it("refuses a new node that lists this member in its options, and says how to add the node", () => {
    assert.include(refusal(created, {})?.detail, "add the member n4")
  })

  it("accepts an empty member, with or without members in its options, but only while it leads", () => {
    for (const empty of [{}, { bootstrapMembers: [] }]) {
      assert.isTrue(refusal({ ...created, isPeerMember: true }, empty)?.isTemporary)
      assert.isUndefined(refusal({ ...created, isPeerMember: true, isLeader: true }, empty))
    }
  })

  it("refuses a learner that was restored from a backup", () => {
    const learner = { ...created, isPeerMember: true, isLeader: true } as const
    assert.include(refusal(learner, { restoredFrom: "s1" })?.detail, "empty directory")
  })
})

describe("a cluster", () => {
  const identity: StoredIdentity = { storeId: stores.n1, cluster: null }
  const introductionsOfOthers = (changed: Partial<Introduction> = {}) =>
    new Map([
      [n2, introductionWith({ storeId: stores.n2, ...changed })],
      [n3, introductionWith({ storeId: stores.n3, ...changed })]
    ])

  it("gets no id before all first members have answered", () => {
    const creation = {
      self: n1,
      hasMetCluster: false,
      identity,
      membership,
      introductions: new Map([[n2, introductionWith({ storeId: stores.n2 })]])
    }
    assert.isUndefined(ClusterCreation.next(creation))
    assert.deepStrictEqual(ClusterCreation.missingBootstrapMembers(creation), [n3])
  })

  it("gets the same id at every first member", () => {
    const ids = bootstrapMembers.map((self) => {
      const others = bootstrapMembers.filter((other) => other !== self)
      const known = new Map(
        others.map((other) => [other, introductionWith({ storeId: stores[other as keyof typeof stores] })])
      )
      const own = { storeId: stores[self as keyof typeof stores], cluster: null }
      return ClusterCreation.next({
        hasMetCluster: false,
        self,
        identity: own,
        membership,
        introductions: known
      })
    })
    assert.deepStrictEqual(
      ids,
      bootstrapMembers.map(() => ({ id, isCreated: false, membership: withStores }))
    )
  })

  it("is created when all first members have stored the id, or one knows that they have", () => {
    const named = { ...identity, cluster: { id, isCreated: false, membership } }
    const next = (known: ReadonlyMap<NodeId, Introduction>) =>
      ClusterCreation.next({
        hasMetCluster: false,
        self: n1,
        identity: named,
        membership,
        introductions: known
      })?.isCreated
    assert.isUndefined(next(introductionsOfOthers()))
    assert.isTrue(next(introductionsOfOthers({ cluster: { id, isCreated: false, membership: withStores } })))
    assert.isTrue(next(new Map([[n2, introductionWith(created)]])))
  })

  it("of one member is created at once", () => {
    const alone = Membership.ofVoters({ n1: "a:1" })
    const next = ClusterCreation.next({
      hasMetCluster: false,
      self: n1,
      identity,
      membership: alone,
      introductions: new Map()
    })
    assert.deepStrictEqual(next, {
      id: clusterIdOf([stores.n1]),
      isCreated: true,
      membership: { ...alone, voters: withStores.voters.slice(0, 1) }
    })
  })

  it.each([membership, Membership.none])("is joined by an empty node that meets its leader", (listed) => {
    const introductions = introductionsOfOthers().set(n2, introductionWith({ ...created, isLeader: true }))
    const empty = { storeId: storeOf("b"), cluster: null }
    assert.deepStrictEqual(
      ClusterCreation.next({
        self: n1,
        identity: empty,
        membership: listed,
        introductions,
        hasMetCluster: true
      }),
      created.cluster
    )
  })

  it("is not created by members that have its id, if one has met another cluster since", () => {
    const cluster = { id, isCreated: false, membership: withStores }
    const creation = { self: n1, identity: { ...identity, cluster }, membership, hasMetCluster: true }
    assert.isUndefined(
      ClusterCreation.next({ ...creation, introductions: introductionsOfOthers({ cluster }) })
    )
  })

  it("is not created by empty members of which one has met a cluster", () => {
    const introductions = introductionsOfOthers()
    assert.isUndefined(
      ClusterCreation.next({ self: n1, identity, membership, introductions, hasMetCluster: true })
    )
  })
})
