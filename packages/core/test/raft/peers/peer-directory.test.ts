/**
 * Tests `PeerDirectory`, which tells the transport to which peers a node connects, and at which addresses.
 * The peers are the members of the last configuration in the log, and those of the previous one for as long
 * as it may come back into force. No node runs: the tests build the states of n1 by hand.
 */
import { storeIdOf } from "@effect-raft/scripted/Build"
import { ResolvedConfig } from "../../../src/internal/raft/model/ResolvedConfig.ts"
import * as Configurations from "../../../src/internal/raft/consensus/Configurations.ts"
import * as NodeState from "../../../src/internal/raft/consensus/NodeState.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Term from "../../../src/internal/raft/model/Term.ts"
import * as PeerDirectory from "../../../src/internal/raft/peers/PeerDirectory.ts"
import { assert, describe, it } from "@effect/vitest"

const addressOf = (id: string) => `memory:${id}`
/** A membership of these voters, each at its address from `addressOf`. */
const voters = (...ids: ReadonlyArray<string>) =>
  Membership.ofVoters(Object.fromEntries(ids.map((id) => [id, addressOf(id)])))

/** The members in n1's options. */
const initialMembership = voters("n1", "n2", "n9")
/** The configurations in n1's log, at the indexes 1, 2 and 3. */
const changes = [voters("n1", "n2", "n3"), voters("n1", "n2", "n4"), voters("n1", "n4", "n5")]

/** The state of n1 after a restart, when it does not know yet which entries are committed. */
const restarted = NodeState.initial({
  self: NodeId.make("n1"),
  storeId: storeIdOf(NodeId.make("n1")),
  config: ResolvedConfig.make({}),
  membership: initialMembership,
  hardState: { currentTerm: Term.Term.make(1), votedFor: null },
  base: { index: LogIndex.zero, term: Term.zero },
  blocks: [
    LogEntry.encodeBlock(
      changes.map((membership) => ({
        kind: "Configuration" as const,
        payload: Membership.toPayload(membership)
      })),
      { firstIndex: LogIndex.LogIndex.make(1), term: Term.Term.make(1), timestampMillis: 0 }
    )
  ],
  committed: LogIndex.zero,
  snapshot: undefined,
  firstRequestId: 0,
  readings: { nowMillis: 0, wallMillis: 0, jitter: 0 }
})

const peersOf = (state: NodeState.NodeState): Array<string> =>
  Array.from(PeerDirectory.peers(state).keys()).toSorted()

describe("the peers of a node", () => {
  it("include the members of the last configuration in its log, committed or not (paper, section 6)", () => {
    assert.includeMembers(peersOf(restarted), ["n4", "n5"])
  })

  it("include the members of the previous configuration while the last one may be truncated", () => {
    assert.include(peersOf(restarted), "n2")
    const withoutLastChange = {
      ...restarted,
      configurations: Configurations.truncateFrom(restarted.configurations, LogIndex.LogIndex.make(3))
    }
    assert.includeMembers(peersOf(withoutLastChange), ["n2", "n4"])
  })

  it("exclude the members of earlier configurations, because only the last change can be uncommitted", () => {
    assert.deepStrictEqual(peersOf(restarted), ["n2", "n4", "n5"])
  })

  it("are only the members of the last configuration after that is committed", () => {
    assert.deepStrictEqual(peersOf({ ...restarted, commitIndex: LogIndex.LogIndex.make(3) }), ["n4", "n5"])
  })

  it("are found without reading earlier configurations, of which a log may hold thousands", () => {
    // `later` lists the configurations in the log. Reading the first of them fails the test.
    const later = Object.defineProperty([...restarted.configurations.later], 0, {
      get: () => assert.fail("an earlier configuration was read")
    })
    const configurations = { ...restarted.configurations, later }
    assert.deepStrictEqual(peersOf({ ...restarted, configurations }), ["n2", "n4", "n5"])

    // The same holds for `attachedFor`, which finds the newest configuration that contains both nodes.
    assert.strictEqual(
      Configurations.attachedFor(configurations, restarted.self, NodeId.make("n2")),
      later[1]
    )
  })
})

describe("the address of a peer", () => {
  const n4 = NodeId.make("n4")
  /** The log has n4 at "memory:n4", but n1 was started with this address for it. */
  const addressesInOptions = new Map([["n4", "new:n4"]])
  const makeDirectory = (state: () => NodeState.NodeState) => PeerDirectory.make(state, addressesInOptions)

  /** The state `restarted`, after one more configuration has been appended to its log. */
  const afterChangeTo = (membership: Membership.Membership): NodeState.NodeState => {
    const { configurations } = restarted
    const later = [...configurations.later, { index: LogIndex.LogIndex.make(4), membership }]
    return { ...restarted, membership, configurations: { ...configurations, later } }
  }

  it("comes from the node's options at first, because all members may have returned at new addresses", () => {
    const directory = makeDirectory(() => restarted)
    assert.strictEqual(directory.peers().get(n4), "new:n4")
  })

  it("is the one that the peer sent when it was last connected", () => {
    const directory = makeDirectory(() => restarted)
    directory.onAddress(n4, "newest:n4")
    assert.strictEqual(directory.peers().get(n4), "newest:n4")
  })

  it("comes from the log if the member was moved after the start and after its last connection", () => {
    let state = restarted
    const directory = makeDirectory(() => state)
    directory.onAddress(n4, "newest:n4")

    state = afterChangeTo(Membership.ofVoters({ n1: "n1", n4: "moved:n4" }))
    // `onTurn` tells the directory the states before and after a change.
    directory.onTurn(restarted, state)
    assert.strictEqual(directory.peers().get(n4), "moved:n4")
  })

  it("comes from the log if the member was removed and added again, even at the same address as before", () => {
    const directory = makeDirectory(() => restarted)
    const withoutN4 = afterChangeTo(Membership.ofVoters({ n1: "n1" }))
    directory.onTurn(restarted, withoutN4)
    // Going back to the first state stands for adding n4 again.
    directory.onTurn(withoutN4, restarted)

    const addressInLog = PeerDirectory.peers(restarted).get(n4)
    assert.strictEqual(directory.peers().get(n4), addressInLog)
  })
})
