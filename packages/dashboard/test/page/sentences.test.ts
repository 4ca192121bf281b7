import type { Frame, Hello, Note } from "../../src/internal/Contract.ts"
import { assert, describe, it } from "vitest"
import * as Format from "../../page/format.ts"
import * as NoteTexts from "../../page/noteTexts.ts"
import * as Quorums from "../../page/quorums.ts"
import * as Sentences from "../../page/sentences.ts"
import * as moments from "../support/moments.ts"

type NodeFrame = Frame["nodes"][number]
type Membership = Hello["members"][number]["membership"]

const down = { state: "down" } as const
const leads = { role: "Leader" } as const
const lost = { leader: null, role: "PreCandidate" } as const

/** Nodes of term 3, which follow n1 unless it is said otherwise. */
const frameOf = (...nodes: ReadonlyArray<Partial<NodeFrame>>): Frame => ({
  atMillis: 100_000,
  nodes: nodes.map((node, at) => ({
    ...{ id: `n${at + 1}`, state: "up", role: "Follower", term: 3, leader: "n1" },
    ...{ commit: 0, applied: 0, durable: 0, last: 0, base: 0, terms: [] },
    ...node
  })),
  keys: 0,
  writes: [],
  links: [],
  cut: []
})

const headline = (frame: Frame, ...memberships: ReadonlyArray<Membership>): string => {
  const members = frame.nodes.map(({ id }, at) => ({ id, url: null, membership: memberships[at] ?? "voter" }))
  return Sentences.headline({ ...moments.hello, members }, frame)
}

describe("the headline", () => {
  it("says how many nodes may fail while all are up", () => {
    assert.strictEqual(headline(frameOf(leads, {}, {})), "n1 leads. One node may fail.")
    assert.strictEqual(headline(frameOf(leads, {}, {}, {}, {})), "n1 leads. Two nodes may fail.")
    assert.strictEqual(headline(frameOf(leads)), "n1 leads, and is the only voter.")
  })

  it("counts only healthy nodes, and names the others", () => {
    const sick = (state: "DiskStalled" | "Lagging" | "Checking") => ({
      health: {
        state,
        lagMillis: 0,
        unflushedMillis: 0,
        fsyncMillis: 1,
        clockSkewSeconds: 0,
        logAheadSeconds: 0
      }
    })
    assert.strictEqual(
      headline(frameOf(leads, {}, sick("DiskStalled"))),
      "n1 leads, but n3 has a stalled disk. No other node may fail."
    )
    assert.strictEqual(
      headline(frameOf(leads, {}, {}, {}, sick("Lagging"))),
      "n1 leads, but n5 is lagging. One more node may fail."
    )
    assert.include(headline(frameOf(leads, {}, sick("Checking"))), "n3 is checking its state")
  })

  it("says that writes wait while the leader runs a migration, and names a follower's", () => {
    const migration = { machine: "app/Notes", position: 2, name: "migration 2", runningMillis: 65_000 }
    const figures = {
      lagMillis: 0,
      unflushedMillis: 0,
      fsyncMillis: 1,
      clockSkewSeconds: 0,
      logAheadSeconds: 0
    }
    const running = (state: "Migrating" | "Lagging") => ({ health: { ...figures, state, migration } })
    assert.strictEqual(
      headline(frameOf({ ...leads, ...running("Migrating") }, {}, {})),
      "n1 leads, but writes wait for a migration."
    )
    const frame = frameOf(leads, {}, running("Lagging"))
    assert.include(headline(frame), "n3 is lagging and is running a migration")
    assert.deepStrictEqual(frame.nodes.map(Sentences.describeMigration), [
      undefined,
      undefined,
      "has been running migration 2 of app/Notes for 1 min 5 s"
    ])
  })

  it("counts only nodes that follow the leader", () => {
    assert.strictEqual(headline(frameOf(leads, {}, {}, {}, down)), "n1 leads. One more node may fail.")
    assert.strictEqual(headline(frameOf(leads, {}, {}, lost, down)), "n1 leads. No other node may fail.")
    assert.strictEqual(
      headline(frameOf(leads, {}, lost, lost, down)),
      "n1 leads, but does not reach a majority."
    )
  })

  it("names the leader and no number while voters that may run send no report here", () => {
    const silent = { state: "unknown", term: 0, leader: null } as const
    const follower = { leader: "n2" }
    assert.strictEqual(
      headline(frameOf(follower, silent, silent)),
      "n2 leads. This server gets no status from n2 and n3."
    )
    assert.strictEqual(headline(frameOf(leads, {}, silent)), "n1 leads. This server gets no status from n3.")
    assert.strictEqual(
      headline(frameOf(lost, silent, silent)),
      "This server knows no leader. This server gets no status from n2 and n3."
    )
    assert.strictEqual(
      headline(frameOf(leads, {}, {}, silent), "voter", "voter", "voter", "learner"),
      "n1 leads. One node may fail."
    )
  })

  it("does not count a voter that has yet to copy the log", () => {
    const leader = { ...leads, base: 500, commit: 20_000, last: 20_000 }
    const near = { last: 19_000 }
    assert.strictEqual(headline(frameOf(leader, near, near)), "n1 leads. One node may fail.")
    assert.strictEqual(headline(frameOf(leader, near, { last: 600 })), "n1 leads. No other node may fail.")
    assert.strictEqual(
      headline(frameOf({ ...leads, base: 500, commit: 600, last: 600 }, { last: 600 }, { last: 0 })),
      "n1 leads. No other node may fail."
    )
  })

  it("gives the nodes a moment to follow a new leader", () => {
    const frame = frameOf({ leader: "n1" }, { ...leads, leader: "n2" }, { leader: "n1" })
    const members = frame.nodes.map(({ id }) => ({ id, url: null, membership: "voter" as const }))
    const said = (earlier: Frame) => Sentences.headline({ ...moments.hello, members }, frame, earlier)
    assert.strictEqual(said(frameOf(leads, {}, {})), "n2 leads.")
    assert.strictEqual(said(frame), "n2 leads, but does not reach a majority.")
  })

  it("names the leader of the newest term while an older one is cut off", () => {
    const frame = frameOf(leads, { ...leads, term: 4, leader: "n2" }, { term: 4, leader: "n2" })
    assert.strictEqual(headline(frame), "n2 leads. No other node may fail.")
  })

  it("says whether a leader can be elected", () => {
    const frame = frameOf(down, lost, lost)
    assert.strictEqual(headline(frame), "No node leads. An election is under way.")
    assert.strictEqual(
      headline({ ...frame, cut: [["n2", "n3"]] }),
      "No node leads, because none reaches a majority."
    )
    assert.strictEqual(headline(frameOf(down, down, lost)), "No node leads. 1 of 3 is up, and 2 are needed.")
  })

  it("does not count the voters before one of them has reported them", () => {
    assert.strictEqual(headline(frameOf({ state: "unknown" }), "none"), "No node has answered yet.")
  })

  it("does not count learners", () => {
    const frame = frameOf(leads, {}, {}, {})
    assert.strictEqual(headline(frame, "voter", "voter", "voter", "learner"), "n1 leads. One node may fail.")
  })

  it("counts the old voters if only they lack a majority during a membership change", () => {
    assert.strictEqual(
      headline(frameOf(lost, down, down, lost, lost), "voter", "leaving", "leaving", "joining", "joining"),
      "No node leads. 1 of 3 is up, and 2 are needed."
    )
  })

  it("needs both majorities while one set of voters replaces another", () => {
    const frame = frameOf(leads, {}, {}, {}, down)
    assert.strictEqual(
      headline(frame, "voter", "leaving", "leaving", "joining", "joining"),
      "n1 leads. No other node may fail."
    )
  })
})

describe("the headline and the links", () => {
  /** A cluster that n1 leads, in which both ends of these links have noticed that they are down. */
  const without = (size: number, ...links: ReadonlyArray<string>): Array<Partial<NodeFrame>> => {
    const ids = Array.from({ length: size }, (_, at) => `n${at + 1}`)
    const isDown = (...ends: Array<string>) => links.includes(ends.toSorted().join(" "))
    return ids.map((id) => ({
      ...(id === "n1" && leads),
      connected: ids.filter((other) => other !== id && !isDown(id, other))
    }))
  }
  const named = "n1 leads, but the link between n2 and n3 is down."

  it("names a link that is down, and counts only a majority that has all its links", () => {
    assert.strictEqual(headline(frameOf(...without(3))), "n1 leads. One node may fail.")
    assert.strictEqual(headline(frameOf(...without(3, "n2 n3"))), `${named} No other node may fail.`)
    assert.include(headline({ ...frameOf(...without(3)), cut: [["n3", "n2"]] }), named)
    assert.strictEqual(headline(frameOf(...without(5, "n2 n3"))), `${named} One node may fail.`)
  })

  it("spares more nodes if two links that are down have an end in common", () => {
    const two = "n1 leads, but 2 links between voters are down."
    assert.strictEqual(headline(frameOf(...without(5, "n2 n3", "n3 n4"))), `${two} One node may fail.`)
    assert.strictEqual(headline(frameOf(...without(5, "n2 n3", "n4 n5"))), `${two} No other node may fail.`)
  })

  it("blames no link for a node that is down, and ignores the links of a learner", () => {
    const [n1, n2, n3] = without(3, "n1 n3", "n2 n3")
    assert.strictEqual(headline(frameOf(n1!, n2!, { ...n3, ...down })), "n1 leads. No other node may fail.")
    assert.strictEqual(
      headline(frameOf(...without(4, "n2 n4")), "voter", "voter", "voter", "learner"),
      "n1 leads. One node may fail."
    )
  })

  it("believes one end if the other runs a release that reports no connections", () => {
    const cutOff = { connected: ["n1"] }
    assert.include(headline(frameOf(leads, cutOff, {})), named)
    assert.include(headline(frameOf(leads, {}, cutOff)), named)
    assert.strictEqual(
      headline(frameOf(leads, {}, { connected: ["n1", "n2"] })),
      "n1 leads. One node may fail."
    )
  })

  it("gives a node that has just started a moment to connect", () => {
    const frame = frameOf(...without(3, "n2 n3"))
    const members = moments.hello.members.slice(0, 3)
    assert.isEmpty(Quorums.findBrokenLinks(members, frame, frameOf(leads, { connected: ["n1"] }, down)))
  })

  it("promises no election if the voters that are left have no link", () => {
    const alone = { ...lost, connected: [] }
    const frame = frameOf(down, alone, alone, lost)
    assert.strictEqual(
      headline(frame, "voter", "voter", "voter", "learner"),
      "No node leads, because none reaches a majority."
    )
  })
})

describe("the line under it", () => {
  const elected: Note = { _tag: "Elected", atMillis: 88_041, node: "n2", term: 7, withoutLeaderMillis: 41 }

  it("tells the crash that has led to an election, and what it cost", () => {
    const notes: ReadonlyArray<Note> = [{ _tag: "Down", atMillis: 88_000, node: "n4" }, elected]
    assert.strictEqual(
      NoteTexts.describeLatest(notes, frameOf(leads, {})),
      "n4 went down 12 seconds ago. There was no leader for 41 ms."
    )
  })

  it("does not blame an election on a change of the members, and tells of a pause only once", () => {
    const members: Note = { _tag: "Members", atMillis: 87_000, voters: ["n1", "n2"], learners: [] }
    assert.match(NoteTexts.describeLatest([members, elected], frameOf(leads, {})), /^n2 was elected/)
    const paused: ReadonlyArray<Note> = [
      { _tag: "Fault", atMillis: 90_000, fault: { _tag: "Pause", node: "n3" } },
      { _tag: "Down", atMillis: 92_500, node: "n3" }
    ]
    assert.strictEqual(NoteTexts.describeLatest(paused, frameOf(leads, {})), "n3 was paused 10 seconds ago.")
  })

  it("tells whether one link or the network was healed, and which nodes only learn", () => {
    const told = (note: Note) => NoteTexts.describeNote(note)
    const links = [
      ["n1", "n2"],
      ["n2", "n1"]
    ] as const
    assert.strictEqual(
      told({ _tag: "Fault", atMillis: 1, fault: { _tag: "Heal", links } }),
      "The link between n1 and n2 was healed"
    )
    assert.strictEqual(
      told({ _tag: "Fault", atMillis: 1, fault: { _tag: "Heal" } }),
      "The network was healed"
    )
    assert.strictEqual(
      told({ _tag: "Members", atMillis: 1, voters: ["n1", "n2"], learners: ["n3"] }),
      "The members became n1 and n2, with n3 as a learner"
    )
  })

  it("tells the last thing that happened", () => {
    const notes: ReadonlyArray<Note> = [elected, { _tag: "Up", atMillis: 99_500, node: "n4" }]
    assert.strictEqual(NoteTexts.describeLatest(notes, frameOf(leads, {})), "n4 came up just now.")
    assert.strictEqual(NoteTexts.describeLatest([], frameOf(leads, down)), "1 of 2 nodes answer.")
  })
})

it("the duration of writes is short enough for the axis of a plot", () => {
  const durations = [0.1, 1, 12.34, 492.3, 1_000, 1_234, 10_000]
  assert.deepStrictEqual(durations.map(Format.inMillis), [
    ...["0.1 ms", "1 ms", "12 ms", "492 ms"],
    ...["1 s", "1.2 s", "10 s"]
  ])
})

it("a page says which role its certificate lacks, and nothing if it may do everything", () => {
  const blockers = (role: Hello["role"]) =>
    (["change keys", "change the members and the leader"] as const).map((action) =>
      Sentences.findBlocker(action, { ...moments.hello, role })
    )
  assert.deepStrictEqual(blockers("reader"), [
    "To change keys, your certificate needs the role writer. It has the role reader.",
    "To change the members and the leader, your certificate needs the role operator. It has the role reader."
  ])
  assert.isUndefined(blockers("writer")[0])
  assert.isDefined(blockers("writer")[1])
  for (const role of [null, "operator", "node"] as const)
    assert.deepStrictEqual(blockers(role), [undefined, undefined])
})

it("an outage after which a node came up is not taken for its current one", () => {
  const notes: ReadonlyArray<Note> = [
    { _tag: "Down", node: "n1", atMillis: 1 },
    { _tag: "Down", node: "n2", atMillis: 2 },
    { _tag: "Up", node: "n1", atMillis: 3 }
  ]
  assert.isUndefined(NoteTexts.findCurrentOutage(notes, "n1"))
  assert.strictEqual(NoteTexts.findCurrentOutage(notes, "n2"), notes[1])
})
