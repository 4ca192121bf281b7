/**
 * Tests when a node begins its first election after a start (`raft/consensus/FirstElection`). It need not
 * wait for a whole election timeout, but only until a leader, if there were one, would have sent a message.
 *
 * The real rules run on the single node n1 of `Harness.ts`, which starts at time 0. The test delivers each
 * event and moves the clock. Unless a test says otherwise, the voters are n1, n2 and n3, and they take turns
 * in the order of their ids. A log is written as the list of its entries' terms.
 */
import { describe, expect, it } from "vitest"
import type { Event } from "../../../src/internal/raft/consensus/Event.ts"
import type { ClusterId } from "../../../src/internal/raft/model/ClusterIdentity.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower } from "../../support/consensus/Harness.ts"
import type { Given } from "../../support/consensus/Harness.ts"

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20

/** How long a starting node waits for a leader's message, and again for each connected voter before it. */
const delayMillis = heartbeatMillis / 5

/** A membership with these voters. It has no outgoing voters, so it counts votes like a simple one. */
const membershipOf = (...voters: ReadonlyArray<string>) => Build.joint({ voters, outgoing: [] })

/** The event that tells a node all the peers to which it is connected now. */
const peersFound = (...peers: ReadonlyArray<string>): Event => ({
  _tag: "PeersFound",
  peers: peers.map((peer) => Build.id(peer))
})

/** What a node starts with, and the peers to which it then connects. */
interface Start extends Partial<Given> {
  readonly connectedTo: ReadonlyArray<string>
}

/** A node that has started in term 3, and has connected to its peers one by one. */
const started = ({ connectedTo, ...given }: Start) => {
  const node = follower({ term: 3, ...given })
  for (let count = 1; count <= connectedTo.length; count++)
    node.happens(peersFound(...connectedTo.slice(0, count)))
  return node
}

const heartbeat = Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry })

describe("a node that has just started and is connected with a majority", () => {
  it("waits a fifth of a heartbeat interval for a message of a leader, and then requests pre-votes (thesis, section 9.6)", () => {
    const node = started({ connectedTo: ["n2"] })
    expect(node.role).toBe("Follower")
    expect(node.electionDeadlineMillis).toBe(delayMillis)
    node.timesOut()
    expect(node.role).toBe("PreCandidate")
    expect(node.state.currentTerm).toBe(3)
  })

  it("follows a leader that sends a heartbeat during that wait", () => {
    const node = started({ connectedTo: ["n2", "n3"] }).waits(delayMillis - 1)
    node.receives("n2", heartbeat).waits(1).happens({ _tag: "ElectionDue" })
    expect(node.role).toBe("Follower")
    expect(node.electionDeadlineMillis).toBeGreaterThanOrEqual(electionTimeoutMillis)
  })

  it("waits longer for a voter with a lower id only if that voter is connected", () => {
    const membership = membershipOf("n0", "n1", "n2")
    expect(started({ membership, connectedTo: ["n2"] }).electionDeadlineMillis).toBe(delayMillis)
    expect(started({ membership, connectedTo: ["n0"] }).electionDeadlineMillis).toBe(delayMillis * 2)
  })

  it("does not postpone its election when another peer connects", () => {
    const node = started({ connectedTo: ["n2"] }).waits(delayMillis - 1)
    node.happens(peersFound("n2", "n3"))
    expect(node.electionDeadlineMillis).toBe(delayMillis)
  })
})

describe("a node that has restarted", () => {
  const soleVoter: Given = { term: 3, voters: 1, log: [1, 3], committed: 1 }
  /** The first election deadline of a node that differs from `soleVoter` by `given`. */
  const deadlineWith = (given: Partial<Given>) => follower({ ...soleVoter, ...given }).electionDeadlineMillis

  it("begins an election immediately if it is the only voter, and wins with its own vote", () => {
    const node = follower(soleVoter)
    expect(node.electionDeadlineMillis).toBe(0)
    node.timesOut()
    expect([node.role, node.state.currentTerm]).toEqual(["Leader", 4])
  })

  it.each<[string, Partial<Given>]>([
    ["with learners", { learners: 2 }],
    [
      "in both sets of a joint membership (paper, section 6)",
      { membership: Build.joint({ voters: ["n1"], outgoing: ["n1"] }) }
    ],
    [
      "without pre-votes and CheckQuorum, because there is no leader to disturb",
      { config: { preVote: false, checkQuorum: false } }
    ],
    ["if it starts from a snapshot", { snapshot: { index: 5, term: 2 }, log: [], committed: 5 }]
  ])("begins an election immediately as the only voter, also %s", (_, given) => {
    expect(deadlineWith(given)).toBe(0)
  })

  it.each<[string, Partial<Given>]>([
    [
      "as the only voter with leases, because it may have promised not to vote (thesis, section 6.4.1)",
      { config: { leaseReads: true } }
    ],
    ["as the only voter without committed entries, because it may have lost its data", { committed: 0 }],
    ["if there are two voters", { voters: 2 }],
    ["if another node is the only voter", { membership: membershipOf("n2") }],
    [
      "if it is a majority of only one set of a joint membership",
      { membership: Build.joint({ voters: ["n1"], outgoing: ["n1", "n2", "n3"] }) }
    ]
  ])("waits for an election timeout %s", (_, given) => {
    expect(deadlineWith(given)).toBe(electionTimeoutMillis)
  })

  it("waits for an election timeout until the configuration that makes it the only voter is committed (thesis, section 4.2.2)", () => {
    // The configuration is in the log, at index 3, but is not committed.
    const node = follower({ term: 3, voters: 2, log: [1, 3], committed: 2 })
    const onlyN1 = Build.configuration({ index: 3, term: 3 }, Build.membership({ voters: 1 }))
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 2, term: 3 }, blocks: [onlyN1] }))
    expect(node.crashesAndRestarts().electionDeadlineMillis).toBe(electionTimeoutMillis)

    // The first append commits it. A commit index is stored only with the next write, hence the second.
    node.receives(
      "n2",
      Build.appendEntries({ term: 3, prev: { index: 3, term: 3 }, commit: 3, entries: [3] })
    )
    node.receives(
      "n2",
      Build.appendEntries({ term: 3, prev: { index: 4, term: 3 }, commit: 3, entries: [3] })
    )
    expect(node.crashesAndRestarts().electionDeadlineMillis).toBe(0)
  })
})

describe("a node that connects to peers after its start keeps its ordinary election timeout", () => {
  const cases: ReadonlyArray<{
    condition: string
    given: Partial<Given>
    connectedTo: ReadonlyArray<string>
  }> = [
    {
      condition: "while it is connected to fewer than a majority",
      given: { voters: 5 },
      connectedTo: ["n2"]
    },
    {
      condition: "while the connected peers are not voters",
      given: { voters: 3, learners: 1 },
      connectedTo: ["n4"]
    },
    {
      condition:
        "while it is not connected to a majority of both sets of a joint membership (paper, section 6)",
      given: { membership: Build.joint({ voters: ["n1", "n2", "n3"], outgoing: ["n1", "n4", "n5"] }) },
      connectedTo: ["n2", "n3"]
    },
    {
      condition: "if it is not a voter",
      given: { membership: membershipOf("n2", "n3") },
      connectedTo: ["n2", "n3"]
    },
    {
      condition: "without pre-votes, because an election would disturb a leader",
      given: { config: { preVote: false } },
      connectedTo: ["n2", "n3"]
    },
    {
      condition: "without CheckQuorum, because the followers of a leader would then grant its pre-votes",
      given: { config: { checkQuorum: false } },
      connectedTo: ["n2", "n3"]
    },
    {
      condition: "with leases, because it may have promised not to vote (thesis, section 6.4.1)",
      given: { config: { leaseReads: true } },
      connectedTo: ["n2", "n3"]
    }
  ]
  for (const { condition, given, connectedTo } of cases) {
    it(`${condition} (connected to ${connectedTo.join(" and ")})`, () => {
      expect(started({ ...given, connectedTo }).electionDeadlineMillis).toBe(electionTimeoutMillis)
    })
  }

  it("if it has received a message from a leader since its start", () => {
    const node = started({ connectedTo: [] }).receives("n2", heartbeat)
    const deadlineMillis = node.electionDeadlineMillis
    node.happens(peersFound("n2", "n3"))
    expect(node.electionDeadlineMillis).toBe(deadlineMillis)

    // Connections still change nothing after it has lost that leader.
    node.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    node.timesOut().timesOut()
    const before = node.state
    expect(node.happens(peersFound("n2", "n3")).state).toBe(before)
  })

  it("if it has voted since its start, so that the candidate can win (paper, section 5.2)", () => {
    const voteMillis = 10
    const node = started({ connectedTo: [] }).waits(voteMillis)
    node.receives("n2", Build.requestVote({ term: 4, last: Build.beforeFirstEntry }))
    expect(node.state.votedFor).toBe("n2")
    node.happens(peersFound("n2", "n3"))
    expect(node.electionDeadlineMillis).toBe(voteMillis + electionTimeoutMillis)
  })

  it("if that timeout ends before the shorter wait would", () => {
    const node = started({ connectedTo: [] }).waits(electionTimeoutMillis - delayMillis / 2)
    expect(node.happens(peersFound("n2")).electionDeadlineMillis).toBe(electionTimeoutMillis)
  })
})

describe("a member that has just created its cluster", () => {
  /** A node in term 0 that has created its cluster, and is connected to peers that have done so too. */
  const created = ({ connectedTo, ...given }: Start) => {
    const node = follower({ term: 0, ...given })
    const { membership } = node.state
    const cluster = { id: "0".repeat(32) as ClusterId, isCreated: true, membership }
    return node.happens({ _tag: "ClusterCreated", cluster }).happens(peersFound(...connectedTo))
  }
  const withLeases = { config: { leaseReads: true } }

  it("requests pre-votes without waiting if it is the voter with the lowest id", () => {
    const node = created({ connectedTo: ["n2"] }).happens({ _tag: "ElectionDue" })
    expect([node.role, node.state.currentTerm]).toEqual(["PreCandidate", 0])
  })

  it("keeps its ordinary election timeout while it is not connected to a majority", () => {
    expect(created({ connectedTo: [] }).electionDeadlineMillis).toBeGreaterThanOrEqual(electionTimeoutMillis)
  })

  it("waits as after any start if another voter has the lowest id, even if that one is not connected yet", () => {
    const membership = membershipOf("n0", "n1", "n2")
    expect(created({ membership, connectedTo: ["n2"] }).electionDeadlineMillis).toBe(delayMillis)
  })

  it("waits as after any start if it begins in a later term, as it does after a restore", () => {
    expect(created({ term: 3, connectedTo: ["n2"] }).electionDeadlineMillis).toBe(delayMillis)
  })

  it("does not wait even with leases, because it cannot have promised an earlier leader not to vote", () => {
    expect(created({ ...withLeases, connectedTo: ["n2"] }).electionDeadlineMillis).toBe(0)
  })

  it("with leases, starts no election when it loses its first leader, whom it has promised not to vote (thesis, section 6.4.1)", () => {
    const node = created({ ...withLeases, connectedTo: ["n2"] })
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.beforeFirstEntry }))
    expect(node.happens({ _tag: "PeerLost", peer: Build.id("n2") }).role).toBe("Follower")
  })

  it("waits like any other node after a restart in term 0: briefly, or with leases for an election timeout", () => {
    const deadlineAfterRestart = (given: Partial<Given> = {}) =>
      created({ ...given, connectedTo: [] })
        .crashesAndRestarts()
        .happens(peersFound("n2")).electionDeadlineMillis
    expect(deadlineAfterRestart()).toBe(delayMillis)
    expect(deadlineAfterRestart(withLeases)).toBeGreaterThanOrEqual(electionTimeoutMillis)
  })
})
