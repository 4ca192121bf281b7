/**
 * The English sentences of the dashboard's page. The tests call the pure functions that build them, with
 * hand-written input.
 *
 * - The _headline_ is at the top of the page. It says which node leads, and how many nodes may still fail.
 * - The _hello_ is the first event from the page's server. It lists the members, and has the user's role.
 * - A _frame_ is the state of all nodes at one moment.
 * - A _note_ records something that has happened, such as an election.
 * - A _link_ is the connection between two nodes.
 * - A _fault_ is something that a user has done to a local cluster with a button, such as cutting a link.
 */
import type { Frame, Hello, Note } from "../../src/internal/Contract.ts"
import { assert, describe, it } from "vitest"
import * as Format from "../../page/format.ts"
import * as NoteTexts from "../../page/noteTexts.ts"
import * as Quorums from "../../page/quorums.ts"
import * as Sentences from "../../page/sentences.ts"
import * as moments from "../support/moments.ts"

type NodeFrame = Frame["nodes"][number]
type Membership = Hello["members"][number]["membership"]

// The states of a node, for `frameOf`.
const follows = {} as const
const leads = { role: "Leader" } as const
const down = { state: "down" } as const
const leaderless = { leader: null, role: "PreCandidate" } as const

/**
 * A frame at the time 100,000 ms, with one node for each argument: n1, n2 and so on. By default, a node is up
 * and follows n1 in term 3. Its argument has the fields that differ.
 */
const frameOf = (...nodes: ReadonlyArray<Partial<NodeFrame>>): Frame => ({
  atMillis: 100_000,
  nodes: nodes.map((node, index) => ({
    id: `n${index + 1}`,
    state: "up",
    role: "Follower",
    term: 3,
    leader: "n1",
    commit: 0,
    applied: 0,
    durable: 0,
    last: 0,
    base: 0,
    terms: [],
    ...node
  })),
  keys: 0,
  writes: [],
  links: [],
  cut: []
})

/** The members that are not plain voters, by id. */
type Memberships = Readonly<Record<string, Membership>>

/** The sample hello of `moments.ts`, with the nodes of a frame as its members. By default, all are voters. */
const helloFor = (frame: Frame, memberships: Memberships = {}): Hello => ({
  ...moments.hello,
  members: frame.nodes.map(({ id }) => ({ id, url: null, membership: memberships[id] ?? "voter" }))
})

const headline = (frame: Frame, memberships: Memberships = {}): string =>
  Sentences.headline(helloFor(frame, memberships), frame)

/** The measurements that a node's health must have. They don't affect the headline. */
const measurements = {
  lagMillis: 0,
  unflushedMillis: 0,
  fsyncMillis: 1,
  clockSkewSeconds: 0,
  logAheadSeconds: 0
}

describe("the headline", () => {
  it("says how many nodes may fail while all are up", () => {
    assert.strictEqual(headline(frameOf(leads, follows, follows)), "n1 leads. One node may fail.")
    assert.strictEqual(
      headline(frameOf(leads, follows, follows, follows, follows)),
      "n1 leads. Two nodes may fail."
    )
    assert.strictEqual(headline(frameOf(leads)), "n1 leads, and is the only voter.")
  })

  it("names an unhealthy node, and does not count on it", () => {
    const sick = (state: "DiskStalled" | "Lagging" | "Checking") => ({ health: { state, ...measurements } })
    assert.strictEqual(
      headline(frameOf(leads, follows, sick("DiskStalled"))),
      "n1 leads, but n3 has a stalled disk. No other node may fail."
    )
    assert.strictEqual(
      headline(frameOf(leads, follows, follows, follows, sick("Lagging"))),
      "n1 leads, but n5 is lagging. One more node may fail."
    )
    assert.include(headline(frameOf(leads, follows, sick("Checking"))), "n3 is checking its state")
  })

  it("says that writes wait if the leader runs a migration, and names a follower that runs one", () => {
    const migration = { machine: "app/Notes", position: 2, name: "migration 2", runningMillis: 65_000 }
    const running = (state: "Migrating" | "Lagging") => ({ health: { ...measurements, state, migration } })
    assert.strictEqual(
      headline(frameOf({ ...leads, ...running("Migrating") }, follows, follows)),
      "n1 leads, but writes wait for a migration."
    )
    const frame = frameOf(leads, follows, running("Lagging"))
    assert.include(headline(frame), "n3 is lagging and is running a migration")
    assert.deepStrictEqual(frame.nodes.map(Sentences.describeMigration), [
      undefined,
      undefined,
      "has been running migration 2 of app/Notes for 1 min 5 s"
    ])
  })

  it("counts only nodes that follow the leader", () => {
    assert.strictEqual(
      headline(frameOf(leads, follows, follows, follows, down)),
      "n1 leads. One more node may fail."
    )
    assert.strictEqual(
      headline(frameOf(leads, follows, follows, leaderless, down)),
      "n1 leads. No other node may fail."
    )
    assert.strictEqual(
      headline(frameOf(leads, follows, leaderless, leaderless, down)),
      "n1 leads, but does not reach a majority."
    )
  })

  it("does not say how many nodes may fail while the server gets no report from a voter", () => {
    const silent = { state: "unknown", term: 0, leader: null } as const
    const followsN2 = { leader: "n2" }
    assert.strictEqual(
      headline(frameOf(followsN2, silent, silent)),
      "n2 leads. This server gets no status from n2 and n3."
    )
    assert.strictEqual(
      headline(frameOf(leads, follows, silent)),
      "n1 leads. This server gets no status from n3."
    )
    assert.strictEqual(
      headline(frameOf(leaderless, silent, silent)),
      "This server knows no leader, and gets no status from n2 and n3."
    )
    // A silent learner makes no difference.
    assert.strictEqual(
      headline(frameOf(leads, follows, follows, silent), { n4: "learner" }),
      "n1 leads. One node may fail."
    )
  })

  it("does not count a voter that has yet to copy the log", () => {
    // A voter counts if it is at most 10,000 entries behind the leader's commit index.
    const leader = { ...leads, base: 500, commit: 20_000, last: 20_000 }
    const near = { last: 19_000 }
    const farBehind = { last: 600 }
    assert.strictEqual(headline(frameOf(leader, near, near)), "n1 leads. One node may fail.")
    assert.strictEqual(headline(frameOf(leader, near, farBehind)), "n1 leads. No other node may fail.")
    // n3 is only 600 entries behind, but its log ends before the leader's begins (`base`).
    assert.strictEqual(
      headline(frameOf({ ...leads, base: 500, commit: 600, last: 600 }, { last: 600 }, { last: 0 })),
      "n1 leads. No other node may fail."
    )
  })

  it("says that a leader lacks a majority only if it already led in an earlier frame", () => {
    // n2 leads, but the others have not heard of that yet.
    const frame = frameOf({ leader: "n1" }, { ...leads, leader: "n2" }, { leader: "n1" })
    const headlineAfter = (earlier: Frame) => Sentences.headline(helloFor(frame), frame, earlier)
    assert.strictEqual(headlineAfter(frameOf(leads, follows, follows)), "n2 leads.")
    assert.strictEqual(headlineAfter(frame), "n2 leads, but does not reach a majority.")
  })

  it("names the leader of the newest term while an older one is cut off", () => {
    const frame = frameOf(leads, { ...leads, term: 4, leader: "n2" }, { term: 4, leader: "n2" })
    assert.strictEqual(headline(frame), "n2 leads. No other node may fail.")
  })

  it("says that writes have stopped if no node leads, and whether one can be elected", () => {
    const frame = frameOf(down, leaderless, leaderless)
    assert.strictEqual(headline(frame), "Writes have stopped. An election is under way.")
    assert.strictEqual(
      headline({ ...frame, cut: [["n2", "n3"]] }),
      "Writes have stopped. No node reaches a majority."
    )
    assert.strictEqual(
      headline(frameOf(down, down, leaderless)),
      "Writes have stopped. 1 of 3 voters is up, and 2 are needed."
    )
  })

  it("speaks only for the node that serves the page, if that node gets no reports from a majority", () => {
    const seenFromN1 = (frame: Frame) => Sentences.headline({ ...helloFor(frame), servedBy: "n1" }, frame)
    assert.strictEqual(
      seenFromN1(frameOf(leaderless, down, down)),
      "Writes have stopped on n1. It reaches 1 of 3 voters, and needs 2."
    )
    assert.strictEqual(
      seenFromN1(frameOf(leaderless, { state: "unknown" }, { state: "unknown" })),
      "Writes have stopped on n1. It knows no leader, and gets no status from n2 and n3."
    )
    // Only the reports of the others have stopped. n1 still hears from its leader, so writes may continue.
    assert.strictEqual(
      seenFromN1(frameOf({ leader: "n2" }, down, down)),
      "n1 follows n2, but gets no status from it."
    )
  })

  it("says that no node has answered, as long as the server knows no voters", () => {
    assert.strictEqual(headline(frameOf({ state: "unknown" }), { n1: "none" }), "No node has answered yet.")
  })
})

describe("the headline and the kinds of members", () => {
  it("does not count learners", () => {
    const frame = frameOf(leads, follows, follows, follows)
    assert.strictEqual(headline(frame, { n4: "learner" }), "n1 leads. One node may fail.")
  })

  /** The old voters are n1, n2 and n3, and the new ones are n1, n4 and n5. */
  const replacingN2AndN3: Memberships = { n2: "leaving", n3: "leaving", n4: "joining", n5: "joining" }

  it("counts the old voters if only they lack a majority during a membership change", () => {
    assert.strictEqual(
      headline(frameOf(leaderless, down, down, leaderless, leaderless), replacingN2AndN3),
      "Writes have stopped. 1 of 3 voters is up, and 2 are needed."
    )
  })

  it("needs both majorities while one set of voters replaces another", () => {
    const frame = frameOf(leads, follows, follows, follows, down)
    assert.strictEqual(headline(frame, replacingN2AndN3), "n1 leads. No other node may fail.")
  })
})

describe("the headline and the links", () => {
  /**
   * The nodes of a cluster that n1 leads, for `frameOf`. Each reports a connection to all others, except over
   * the `brokenLinks`. A link is written as "n2 n3", with the lower id first.
   */
  const linkedNodes = ({
    size,
    brokenLinks = []
  }: {
    size: number
    brokenLinks?: ReadonlyArray<string>
  }): Array<Partial<NodeFrame>> => {
    const ids = Array.from({ length: size }, (_, index) => `n${index + 1}`)
    const isBroken = (...ends: Array<string>) => brokenLinks.includes(ends.toSorted().join(" "))
    return ids.map((id) => ({
      ...(id === "n1" ? leads : follows),
      connected: ids.filter((other) => other !== id && !isBroken(id, other))
    }))
  }
  const oneLinkDown = "n1 leads, but the link between n2 and n3 is down."

  it("names a link that is down, and counts only nodes that can all reach each other", () => {
    assert.strictEqual(headline(frameOf(...linkedNodes({ size: 3 }))), "n1 leads. One node may fail.")
    assert.strictEqual(
      headline(frameOf(...linkedNodes({ size: 3, brokenLinks: ["n2 n3"] }))),
      `${oneLinkDown} No other node may fail.`
    )
    assert.strictEqual(
      headline(frameOf(...linkedNodes({ size: 5, brokenLinks: ["n2 n3"] }))),
      `${oneLinkDown} One node may fail.`
    )
  })

  it("names a link that a fault has cut, even if its ends have not noticed", () => {
    assert.include(headline({ ...frameOf(...linkedNodes({ size: 3 })), cut: [["n3", "n2"]] }), oneLinkDown)
  })

  it("lets more nodes fail if two links that are down have an end in common", () => {
    const twoLinksDown = "n1 leads, but 2 links between voters are down."
    // Without n3, four nodes can all reach each other.
    assert.strictEqual(
      headline(frameOf(...linkedNodes({ size: 5, brokenLinks: ["n2 n3", "n3 n4"] }))),
      `${twoLinksDown} One node may fail.`
    )
    // Here at most three can.
    assert.strictEqual(
      headline(frameOf(...linkedNodes({ size: 5, brokenLinks: ["n2 n3", "n4 n5"] }))),
      `${twoLinksDown} No other node may fail.`
    )
  })

  it("does not mention the links of a node that is down", () => {
    const [n1, n2, n3] = linkedNodes({ size: 3, brokenLinks: ["n1 n3", "n2 n3"] })
    assert.strictEqual(headline(frameOf(n1!, n2!, { ...n3, ...down })), "n1 leads. No other node may fail.")
  })

  it("ignores the links of a learner", () => {
    assert.strictEqual(
      headline(frameOf(...linkedNodes({ size: 4, brokenLinks: ["n2 n4"] })), { n4: "learner" }),
      "n1 leads. One node may fail."
    )
  })

  it("believes one end of a link if the other does not report its connections", () => {
    const reachesOnlyN1 = { connected: ["n1"] }
    assert.include(headline(frameOf(leads, reachesOnlyN1, follows)), oneLinkDown)
    assert.include(headline(frameOf(leads, follows, reachesOnlyN1)), oneLinkDown)
    assert.strictEqual(
      headline(frameOf(leads, follows, { connected: ["n1", "n2"] })),
      "n1 leads. One node may fail."
    )
  })

  it("does not count a link as down if one of its ends has only just started", () => {
    const frame = frameOf(...linkedNodes({ size: 3, brokenLinks: ["n2 n3"] }))
    const members = helloFor(frame).members
    const earlier = frameOf(leads, { connected: ["n1"] }, down)
    assert.isEmpty(Quorums.findBrokenLinks(members, frame, earlier))
  })

  it("promises no election if the remaining voters cannot reach each other", () => {
    const alone = { ...leaderless, connected: [] }
    const frame = frameOf(down, alone, alone, leaderless)
    assert.strictEqual(headline(frame, { n4: "learner" }), "Writes have stopped. No node reaches a majority.")
  })
})

describe("the line under the headline", () => {
  // `frameOf` is at 100,000 ms, so this election was about 12 seconds ago.
  const elected = { _tag: "Elected", atMillis: 88_041, node: "n2", term: 7, withoutLeaderMillis: 41 } as const
  const n4Led: Note = { ...elected, atMillis: 1_000, node: "n4", term: 6 }

  it("names the crash that has led to an election, and the time without a leader", () => {
    const notes: ReadonlyArray<Note> = [n4Led, { _tag: "Down", atMillis: 88_000, node: "n4" }, elected]
    assert.strictEqual(
      NoteTexts.describeLatest(notes, frameOf(leads, follows)),
      "n4 went down 12 seconds ago. There was no leader for 41 ms."
    )
  })

  it.for<readonly [string, Note]>([
    ["the sample load", { _tag: "Fault", atMillis: 88_000, fault: { _tag: "SampleLoad", isOn: true } }],
    ["the crash of a follower", { _tag: "Fault", atMillis: 88_000, fault: { _tag: "Kill", node: "n3" } }],
    [
      "an earlier pause of the leader",
      { _tag: "Fault", atMillis: 70_000, fault: { _tag: "Pause", node: "n4" } }
    ]
  ])("does not blame a transfer of the leadership on %s", ([, unrelated]) => {
    assert.strictEqual(
      NoteTexts.describeLatest([n4Led, unrelated, elected], frameOf(leads, follows)),
      "n2 was elected 11 seconds ago. There was no leader for 41 ms."
    )
  })

  it("gives no time without a leader if the new leader was down for a part of it", () => {
    assert.strictEqual(
      NoteTexts.describeLatest([n4Led, { ...elected, isGapUnknown: true }], frameOf(leads, follows)),
      "n2 was elected 11 seconds ago."
    )
  })

  it("does not blame an election on a change of the members", () => {
    const members: Note = { _tag: "Members", atMillis: 87_000, voters: ["n1", "n2"], learners: [] }
    assert.match(NoteTexts.describeLatest([members, elected], frameOf(leads, follows)), /^n2 was elected/)
  })

  it("says that a node was paused, and not that it then went down", () => {
    const paused: ReadonlyArray<Note> = [
      { _tag: "Fault", atMillis: 90_000, fault: { _tag: "Pause", node: "n3" } },
      { _tag: "Down", atMillis: 92_500, node: "n3" }
    ]
    assert.strictEqual(
      NoteTexts.describeLatest(paused, frameOf(leads, follows)),
      "n3 was paused 10 seconds ago."
    )
  })

  it("describes the latest note, and counts the nodes that answer if there is no note", () => {
    const notes: ReadonlyArray<Note> = [elected, { _tag: "Up", atMillis: 99_500, node: "n4" }]
    assert.strictEqual(NoteTexts.describeLatest(notes, frameOf(leads, follows)), "n4 came up just now.")
    assert.strictEqual(NoteTexts.describeLatest([], frameOf(leads, down)), "1 of 2 nodes answer.")
  })
})

describe("the text of a note", () => {
  it("says whether one link or the whole network was healed", () => {
    // A fault lists both directions of a link.
    const links = [
      ["n1", "n2"],
      ["n2", "n1"]
    ] as const
    assert.strictEqual(
      NoteTexts.describeNote({ _tag: "Fault", atMillis: 1, fault: { _tag: "Heal", links } }),
      "The link between n1 and n2 was healed"
    )
    assert.strictEqual(
      NoteTexts.describeNote({ _tag: "Fault", atMillis: 1, fault: { _tag: "Heal" } }),
      "The network was healed"
    )
  })

  it("names the learners in a change of the members", () => {
    assert.strictEqual(
      NoteTexts.describeNote({ _tag: "Members", atMillis: 1, voters: ["n1", "n2"], learners: ["n3"] }),
      "The members became n1 and n2, with n3 as a learner"
    )
  })
})

describe("the smaller texts of the page", () => {
  it("a latency is shown with few enough digits for the axis of a plot", () => {
    assert.strictEqual(Format.inMillis(0.1), "0.1 ms")
    assert.strictEqual(Format.inMillis(1), "1 ms")
    assert.strictEqual(Format.inMillis(12.34), "12 ms")
    assert.strictEqual(Format.inMillis(492.3), "492 ms")
    assert.strictEqual(Format.inMillis(1_000), "1 s")
    assert.strictEqual(Format.inMillis(1_234), "1.2 s")
    assert.strictEqual(Format.inMillis(10_000), "10 s")
  })

  it("the page says which role the user's certificate lacks for a change, and nothing if it lacks none", () => {
    const keysBlocker = (role: Hello["role"]) =>
      Sentences.findBlocker("change keys", { ...moments.hello, role })
    const membersBlocker = (role: Hello["role"]) =>
      Sentences.findBlocker("change the members and the leader", { ...moments.hello, role })

    assert.strictEqual(
      keysBlocker("reader"),
      "To change keys, your certificate needs the role writer. It has the role reader."
    )
    assert.strictEqual(
      membersBlocker("reader"),
      "To change the members and the leader, your certificate needs the role operator. It has the role reader."
    )
    assert.isUndefined(keysBlocker("writer"))
    assert.isDefined(membersBlocker("writer"))
    // The role is `null` if the server uses no certificates.
    for (const role of [null, "operator", "node"] as const) {
      assert.isUndefined(keysBlocker(role))
      assert.isUndefined(membersBlocker(role))
    }
  })

  it("a node that went down has a current outage, unless it has come up since", () => {
    const notes: ReadonlyArray<Note> = [
      { _tag: "Down", node: "n1", atMillis: 1 },
      { _tag: "Down", node: "n2", atMillis: 2 },
      { _tag: "Up", node: "n1", atMillis: 3 }
    ]
    assert.isUndefined(NoteTexts.findCurrentOutage(notes, "n1"))
    assert.strictEqual(NoteTexts.findCurrentOutage(notes, "n2"), notes[1])
  })
})
