/**
 * The first election after a node's start: a node asks for votes as soon as a leader, if there were one,
 * would have sent a message (`raft/consensus/FirstElection`).
 */
import { describe, expect, it } from "vitest"
import type { ClusterId } from "../../../src/internal/raft/model/ClusterIdentity.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower } from "../../support/consensus/Harness.ts"
import type { Given } from "../../support/consensus/Harness.ts"

const threeOf = ([first = "", ...others]: ReadonlyArray<string>) =>
  Build.joint({ voters: [first, ...others], outgoing: [] })

/** n1 after its start, and after it has connected to these peers one by one. */
const starts = (given: Partial<Given>, ...found: ReadonlyArray<string>) => {
  const node = follower({ term: 3, ...given })
  found.forEach((_, at) =>
    node.happens({ _tag: "PeersFound", peers: found.slice(0, at + 1).map((peer) => Build.id(peer)) })
  )
  return node
}

const heartbeat = Build.appendEntries({ term: 3, prev: Build.start })
const heartbeatMillis = 20
/** How long it waits for the message of a leader. */
const delayMillis = heartbeatMillis / 5
const timeoutMillis = 100

describe("a node that has just started and is connected with a majority", () => {
  it("waits a fifth of a heartbeat interval for a message of a leader, and then requests pre-votes (thesis, section 9.6)", () => {
    const node = starts({}, "n2")
    expect(node.role).toBe("Follower")
    expect(node.electionDeadlineMillis).toBe(delayMillis)
    node.timesOut()
    expect(node.role).toBe("PreCandidate")
    expect(node.state.currentTerm).toBe(3)
  })

  it("follows a leader that sends a heartbeat meanwhile", () => {
    const node = starts({}, "n2", "n3").waits(delayMillis - 1)
    node.receives("n2", heartbeat).waits(1).happens({ _tag: "ElectionDue" })
    expect(node.role).toBe("Follower")
    expect(node.electionDeadlineMillis).toBeGreaterThanOrEqual(timeoutMillis)
  })

  it("becomes a candidate after the connected nodes with lower ids", () => {
    const membership = threeOf(["n0", "n1", "n2"])
    expect(starts({ membership }, "n2").electionDeadlineMillis).toBe(delayMillis)
    expect(starts({ membership }, "n0").electionDeadlineMillis).toBe(delayMillis * 2)
  })

  it("uses the first majority: later connections cause no delay", () => {
    const node = starts({}, "n2")
      .waits(delayMillis - 1)
      .happens({
        _tag: "PeersFound",
        peers: [Build.id("n2"), Build.id("n3")]
      })
    expect(node.electionDeadlineMillis).toBe(delayMillis)
  })
})

describe("a node that is a majority by itself", () => {
  const alone: Given = { term: 3, voters: 1, log: [1, 3], committed: 1 }
  const deadline = (given: Partial<Given>) => follower({ ...alone, ...given }).electionDeadlineMillis

  it("becomes a candidate immediately after a restart, and wins with its own vote", () => {
    const node = follower(alone)
    expect(node.electionDeadlineMillis).toBe(0)
    node.timesOut()
    expect([node.role, node.state.currentTerm]).toEqual(["Leader", 4])
  })

  it.each<[string, Partial<Given>]>([
    ["with any learners", { learners: 2 }],
    [
      "in both sets of a joint membership (paper, section 6)",
      { membership: Build.joint({ voters: ["n1"], outgoing: ["n1"] }) }
    ],
    [
      "without pre-votes and CheckQuorum, because there is no leader to disturb",
      { config: { preVote: false, checkQuorum: false } }
    ],
    ["from a snapshot", { snapshot: { index: 5, term: 2 }, log: [], committed: 5 }]
  ])("becomes a candidate immediately: %s", (_, given) => {
    expect(deadline(given)).toBe(0)
  })

  it.each<[string, Partial<Given>]>([
    [
      "with leases, because it may have promised not to vote (thesis, section 6.4.1)",
      { config: { leaseReads: true } }
    ],
    ["on a store without committed entries, because that may be a new store", { committed: 0 }],
    ["if there are two voters", { voters: 2 }],
    ["if it is not a voter", { membership: threeOf(["n2"]) }],
    [
      "if it is a majority of only one set of a joint membership",
      { membership: Build.joint({ voters: ["n1"], outgoing: ["n1", "n2", "n3"] }) }
    ]
  ])("waits for an election timeout %s", (_, given) => {
    expect(deadline(given)).toBe(timeoutMillis)
  })

  it("waits for an election timeout while that configuration is not committed (thesis, section 4.2.2)", () => {
    const node = follower({ term: 3, voters: 2, log: [1, 3], committed: 2 })
    const only = Build.configuration({ index: 3, term: 3 }, Build.membership({ voters: 1 }))
    const append = Build.appendEntries({ term: 3, prev: { index: 2, term: 3 }, blocks: [only] })
    expect(node.receives("n2", append).crashesAndRestarts().electionDeadlineMillis).toBe(timeoutMillis)
    // The next write contains the commit index.
    for (const at of [3, 4])
      node.receives(
        "n2",
        Build.appendEntries({ term: 3, prev: { index: at, term: 3 }, commit: 3, entries: [3] })
      )
    expect(node.crashesAndRestarts().electionDeadlineMillis).toBe(0)
  })
})

describe("a node waits for its ordinary election timeout after its start", () => {
  it.each<[string, Partial<Given>, ReadonlyArray<string>]>([
    ["while it is connected to fewer than a majority", { voters: 5 }, ["n2"]],
    ["while the connected peers are not voters", { voters: 3, learners: 1 }, ["n4"]],
    [
      "while it is not connected to a majority of both sets of a joint membership (paper, section 6)",
      { membership: Build.joint({ voters: ["n1", "n2", "n3"], outgoing: ["n1", "n4", "n5"] }) },
      ["n2", "n3"]
    ],
    ["if it is not a voter", { membership: threeOf(["n2", "n3"]) }, ["n2", "n3"]],
    [
      "without pre-votes, because an election would disturb a leader",
      { config: { preVote: false } },
      ["n2", "n3"]
    ],
    [
      "without CheckQuorum, because a leader would not be protected",
      { config: { checkQuorum: false } },
      ["n2", "n3"]
    ],
    [
      "with leases, because it may have promised not to vote (thesis, section 6.4.1)",
      { config: { leaseReads: true } },
      ["n2", "n3"]
    ]
  ])("%s", (_, given, found) => {
    expect(starts(given, ...found).electionDeadlineMillis).toBe(timeoutMillis)
  })

  it("if it has received a message from a leader since its start", () => {
    const node = starts({}).receives("n2", heartbeat)
    const { electionDeadlineMillis } = node
    node.happens({ _tag: "PeersFound", peers: [Build.id("n2"), Build.id("n3")] })
    expect(node.electionDeadlineMillis).toBe(electionDeadlineMillis)
    // Nor after it has lost that leader.
    node
      .happens({ _tag: "PeerLost", peer: Build.id("n2") })
      .timesOut()
      .timesOut()
    const before = node.state
    expect(node.happens({ _tag: "PeersFound", peers: [Build.id("n2"), Build.id("n3")] }).state).toBe(before)
  })

  it("if it has voted since its start, so that the candidate can win (paper, section 5.2)", () => {
    const node = starts({})
      .waits(10)
      .receives("n2", Build.requestVote({ term: 4, last: Build.start }))
    expect(node.state.votedFor).toBe("n2")
    node.happens({ _tag: "PeersFound", peers: [Build.id("n2"), Build.id("n3")] })
    expect(node.electionDeadlineMillis).toBe(10 + timeoutMillis)
  })

  it("if that ends sooner", () => {
    const node = starts({}).waits(timeoutMillis - delayMillis / 2)
    expect(node.happens({ _tag: "PeersFound", peers: [Build.id("n2")] }).electionDeadlineMillis).toBe(
      timeoutMillis
    )
  })
})

describe("a member that has just created its cluster", () => {
  const creates = (given: Partial<Given>, found: ReadonlyArray<string>) => {
    const node = follower({ term: 0, ...given })
    const { membership } = node.state
    const cluster = { id: "0".repeat(32) as ClusterId, isCreated: true, membership }
    return node
      .happens({ _tag: "ClusterCreated", cluster })
      .happens({ _tag: "PeersFound", peers: found.map((peer) => Build.id(peer)) })
  }
  const leases = { config: { leaseReads: true } }

  it("does not wait if it is the first voter, and then holds an ordinary election", () => {
    const node = creates({}, ["n2"]).happens({ _tag: "ElectionDue" })
    expect([node.role, node.state.currentTerm]).toEqual(["PreCandidate", 0])
  })

  it("waits for a majority that has created the cluster too", () =>
    expect(creates({}, []).electionDeadlineMillis).toBeGreaterThanOrEqual(timeoutMillis))

  it("waits if another voter is the first, even if that one is not connected yet", () =>
    expect(creates({ membership: threeOf(["n0", "n1", "n2"]) }, ["n2"]).electionDeadlineMillis).toBe(
      delayMillis
    ))

  it("waits if it begins in a later term, as after a restore", () =>
    expect(creates({ term: 3 }, ["n2"]).electionDeadlineMillis).toBe(delayMillis))

  it("has made no promise not to vote", () => expect(creates(leases, ["n2"]).electionDeadlineMillis).toBe(0))

  it("keeps the promise that it makes to its first leader (thesis, section 6.4.1)", () => {
    const node = creates(leases, ["n2"]).receives("n2", Build.appendEntries({ term: 1, prev: Build.start }))
    expect(node.happens({ _tag: "PeerLost", peer: Build.id("n2") }).role).toBe("Follower")
  })

  it("waits, and keeps its promise, after a restart in term 0", () => {
    const restart = (given: Partial<Given>) =>
      creates(given, [])
        .crashesAndRestarts()
        .happens({ _tag: "PeersFound", peers: [Build.id("n2")] }).electionDeadlineMillis
    expect(restart({})).toBe(delayMillis)
    expect(restart(leases)).toBeGreaterThanOrEqual(timeoutMillis)
  })
})
