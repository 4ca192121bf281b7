/**
 * The peers of a node: the members of the last configuration in its log, and previous members that may become
 * members again.
 */
import { storeOf } from "@effect-raft/scripted/Build"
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
const voters = (...ids: ReadonlyArray<string>) =>
  Membership.ofVoters(Object.fromEntries(ids.map((id) => [id, addressOf(id)])))

/** The members in n1's options, and three changes in its log at 1, 2 and 3. */
const atStart = voters("n1", "n2", "n9")
const changes = [voters("n1", "n2", "n3"), voters("n1", "n2", "n4"), voters("n1", "n4", "n5")]

/** n1 after a restart, without a known commit index. */
const restarted = NodeState.initial({
  self: NodeId.make("n1"),
  storeId: storeOf(NodeId.make("n1")),
  config: ResolvedConfig.make({}),
  membership: atStart,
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
  it("are the members of the last configuration in its log, committed or not (paper, section 6)", () => {
    assert.includeMembers(peersOf(restarted), ["n4", "n5"])
  })

  it("are also the members of the previous configuration while the last one may be truncated", () => {
    assert.include(peersOf(restarted), "n2")
    const cut = {
      ...restarted,
      configurations: Configurations.truncateFrom(restarted.configurations, LogIndex.LogIndex.make(3))
    }
    assert.includeMembers(peersOf(cut), ["n2", "n4"])
  })

  it("are not the members of earlier configurations, because only the last change can be uncommitted", () => {
    assert.deepStrictEqual(peersOf(restarted), ["n2", "n4", "n5"])
  })

  it("are only the members of the last configuration after that is committed", () => {
    assert.deepStrictEqual(peersOf({ ...restarted, commitIndex: LogIndex.LogIndex.make(3) }), ["n4", "n5"])
  })

  it("are found without reading earlier configurations, of which a log may hold thousands", () => {
    const later = Object.defineProperty([...restarted.configurations.later], 0, {
      get: () => assert.fail("an earlier configuration was read")
    })
    const configurations = { ...restarted.configurations, later }
    assert.deepStrictEqual(peersOf({ ...restarted, configurations }), ["n2", "n4", "n5"])
    assert.strictEqual(
      Configurations.attachedFor(configurations, restarted.self, NodeId.make("n2")),
      later[1]
    )
  })
})

describe("the address of a peer", () => {
  const n4 = NodeId.make("n4")
  const atStartOf = new Map([["n4", "new:n4"]])
  const addressAt = (state: () => NodeState.NodeState) => PeerDirectory.make(state, atStartOf)

  it("comes from the options at its start, because all members may return at new addresses", () => {
    assert.strictEqual(
      addressAt(() => restarted)
        .peers()
        .get(n4),
      "new:n4"
    )
  })

  it("is the one that the peer sent when it was last connected", () => {
    const directory = addressAt(() => restarted)
    directory.onAddress(n4, "newest:n4")
    assert.strictEqual(directory.peers().get(n4), "newest:n4")
  })

  it("comes from the log if the member was moved after the start and after its last connection", () => {
    let state = restarted
    const directory = addressAt(() => state)
    directory.onAddress(n4, "newest:n4")
    const moved = {
      index: LogIndex.LogIndex.make(4),
      membership: Membership.ofVoters({ n1: "n1", n4: "moved:n4" })
    }
    const { configurations } = restarted
    state = {
      ...restarted,
      membership: moved.membership,
      configurations: { ...configurations, later: [...configurations.later, moved] }
    }
    directory.onTurn(restarted, state)
    assert.strictEqual(directory.peers().get(n4), "moved:n4")
  })

  it("comes from the log if the member was removed and added again at the address that the log had", () => {
    const directory = addressAt(() => restarted)
    const membership = Membership.ofVoters({ n1: "n1" })
    const { configurations } = restarted
    const later = [...configurations.later, { index: LogIndex.LogIndex.make(4), membership }]
    const without = { ...restarted, membership, configurations: { ...configurations, later } }
    directory.onTurn(restarted, without)
    directory.onTurn(without, restarted)
    assert.strictEqual(directory.peers().get(n4), PeerDirectory.peers(restarted).get(n4))
  })
})
