/**
 * Tests the stories of the learn page without a browser, and the address in which the page keeps its state.
 *
 * A story is a file in `stories`. It is a list of _sections_: each is a paragraph of prose, and the commands,
 * such as `n1 times out`, that make a scripted cluster do what the prose says. `Story.play(story, [])`
 * records a story as it is written. If it is given commands, it plays those instead.
 *
 * A reader can change a story at any time. The page then plays the commands that lead to that time
 * (`Story.commandsUntil`), followed by those for the reader's actions.
 */
import * as Recording from "../src/recording/Recording.ts"
import { restingMillisOf, stepMillis } from "../src/recording/ScriptRecording.ts"
import * as SimulatedRun from "../src/recording/SimulatedRun.ts"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { readdirSync, readFileSync } from "node:fs"
import { assert, describe, it } from "vitest"
import * as Address from "../src/Address.ts"
import * as Story from "../src/Story.ts"
import { sample } from "../../../tools/vitest/Scale.ts"

const folder = new URL("../stories/", import.meta.url)
const files = readdirSync(folder).filter((file) => file.endsWith(".txt"))
const readStory = (file: string): Story.Story => ({
  name: file,
  text: readFileSync(new URL(file, folder), "utf8")
})

/**
 * The nodes and the partition at a time of a recording. The time at which each node last changed is erased,
 * because it differs when other commands lead to the same state.
 */
const clusterAt = (recording: Recording.Recording, atMillis: number) => {
  const { apart, nodes } = Recording.at(recording, atMillis)
  return { apart, nodes: nodes.map((node) => ({ ...node, atMillis: 0 })) }
}

/** Plays a story until a time, and then the reader's actions. */
const playChanged = (story: Story.Story, atMillis: number, actions: ReadonlyArray<Story.UserAction>) => {
  const keptCommands = Story.commandsUntil(Story.play(story, []), atMillis)
  return Story.play(story, [...keptCommands, ...actions.flatMap(Story.toCommands)])
}

/** The nodes as they are at the end of `playChanged`. */
const nodesAfterChange = (story: Story.Story, atMillis: number, actions: ReadonlyArray<Story.UserAction>) => {
  const { recording } = playChanged(story, atMillis, actions)
  return Recording.at(recording, recording.endMillis).nodes
}

/** The phrases with which the prose gives a node a role. The group of each pattern is the node's id. */
const rolePhrases: ReadonlyArray<{ readonly pattern: RegExp; readonly role: Recording.Moment["role"] }> = [
  { pattern: /(n\d) (?:leads|wins|is elected)/g, role: "Leader" },
  { pattern: /(n\d) steps down/g, role: "Follower" },
  { pattern: /(n\d) becomes a candidate/g, role: "Candidate" },
  { pattern: /(n\d) is the first to time out/g, role: "PreCandidate" }
]

describe("a story", () => {
  // In a short run of the tests, `sample` takes only some of the files.
  it.each(sample(files))("%s has a title, and each section has prose, commands and a duration", (file) => {
    const { sections, title } = Story.play(readStory(file), [])
    assert.isNotEmpty(title)
    for (const { commands, fromMillis, prose, toMillis } of sections) {
      assert.isNotEmpty(prose)
      assert.isNotEmpty(commands)
      assert.isBelow(fromMillis, toMillis)
    }
  })

  it.each(sample(files))(
    "%s can be changed at any time: the commands until then rebuild its cluster",
    (file) => {
      const story = readStory(file)
      const whole = Story.play(story, [])
      // Things happen in a story only at multiples of `stepMillis`, so these are all of its states.
      for (let atMillis = 0; atMillis < whole.recording.endMillis; atMillis += stepMillis) {
        const shortened = Story.play(story, Story.commandsUntil(whole, atMillis))
        assert.deepStrictEqual(
          clusterAt(shortened.recording, shortened.recording.endMillis - 1),
          clusterAt(whole.recording, atMillis),
          `at ${atMillis}`
        )
      }
    }
  )

  it.each(["04-write-path.txt", "07-figure-8.txt", "12-lost-answer.txt"])(
    "%s, changed at any time, loses exactly those messages in transit that it has shown as lost",
    (file) => {
      const story = readStory(file)
      const whole = Story.play(story, [])
      const namesOf = (flights: ReadonlyArray<Recording.Flight>) =>
        flights.map(({ from, message, to }) => `${from} ${to} ${message._tag}`)
      assert.isTrue(whole.recording.flights.some(({ isLost }) => isLost))
      for (let atMillis = 0; atMillis < whole.recording.endMillis; atMillis += stepMillis) {
        const { flights } = Story.play(story, Story.commandsUntil(whole, atMillis)).recording
        assert.deepStrictEqual(
          namesOf(flights.filter(({ endMillis }) => endMillis === undefined)),
          namesOf(Recording.at(whole.recording, atMillis).flights.filter(({ isLost }) => !isLost)),
          `at ${atMillis}`
        )
      }
    }
  )

  it.each(files)("%s ends each section with the nodes in the roles that its prose gives them", (file) => {
    const { recording, sections } = Story.play(readStory(file), [])
    for (const section of sections) {
      // `restingMillisOf` is the time at which the page stops after it has played a section.
      const { nodes } = Recording.at(recording, restingMillisOf(section))
      for (const { pattern, role } of rolePhrases) {
        for (const [phrase, id] of section.prose.matchAll(pattern)) {
          const node = nodes.find(({ nodeId }) => nodeId === id)!
          assert.strictEqual(node.role, role, `"${phrase}" in: ${section.prose}`)
        }
      }
    }
  })

  it.each(files)("%s has a short name for the navigation, and each section names its rule", (file) => {
    const story = readStory(file)
    assert.isNotEmpty(Story.labelOf(story))
    // The rule is the function of the library that decides what happens in a section. The page links to it.
    for (const { prose, rule } of Story.play(story, []).sections) assert.isDefined(rule, prose)
  })
})

describe("a story that the reader changes", () => {
  it("replicates a command from a new leader, after the reader has crashed the old one", () => {
    // At the end of the first section, n1 leads five nodes, which all have the command "a".
    const endOfFirstSectionMillis = 1_200
    const nodes = nodesAfterChange(readStory("05-two-leaders.txt"), endOfFirstSectionMillis, [
      { _tag: "Crash", node: NodeId.make("n1") },
      { _tag: "TimeOut", node: "n2" },
      { _tag: "Propose", node: NodeId.make("n2"), command: "x" }
    ])
    const survivors = nodes.filter(({ isUp }) => isUp)
    // The entries without a text are the no-ops with which n1 and n2 began their terms.
    assert.deepStrictEqual(
      survivors.map(({ entries }) => entries.map(({ text }) => text)),
      Array.from({ length: 4 }, () => ["", "a", "", "x"])
    )
  })

  it("elects a leader on slow disks, when the reader lets them finish their writes", () => {
    // In this story of three nodes a write finishes only with `Flush`. Two votes on disk are a majority.
    const nodes = nodesAfterChange(readStory("08-disk-first.txt"), 0, [
      { _tag: "TimeOut", node: "n3" },
      { _tag: "Flush", node: "n3" },
      { _tag: "Flush", node: "n2" }
    ])
    const leaders = nodes.filter(({ role }) => role === "Leader")
    assert.deepStrictEqual(
      leaders.map(({ nodeId }) => nodeId),
      [NodeId.make("n3")]
    )
  })
})

describe("a timeout that the reader causes", () => {
  const crash = (node: string): Story.UserAction => ({ _tag: "Crash", node: NodeId.make(node) })
  const timeOut = (node: string): Story.UserAction => ({ _tag: "TimeOut", node })
  /** Plays a story until the page comes to rest in the section with this number, and then the actions. */
  const playFromSection = (file: string, number: number, actions: ReadonlyArray<Story.UserAction>) => {
    const story = readStory(file)
    return playChanged(story, restingMillisOf(Story.play(story, []).sections[number - 1]!), actions)
  }

  it("elects a node at the first click, although messages of the crashed leader are in transit", () => {
    // The section ends with n1's heartbeats on their way.
    const { recording, sections } = playFromSection("02-first-election.txt", 6, [crash("n1"), timeOut("n2")])
    const [, n2] = Recording.at(recording, recording.endMillis).nodes
    assert.strictEqual(n2!.role, "Leader")
    assert.include(sections[0]!.prose, "choose what happens next")
  })

  it("elects a node at the first click, although it has timed out before in the same term", () => {
    // n3 timed out during the partition, and follows n1 again in this section.
    const { recording } = playFromSection("01-why-a-majority.txt", 6, [crash("n1"), timeOut("n3")])
    const [, , n3] = Recording.at(recording, recording.endMillis).nodes
    assert.strictEqual(n3!.role, "Leader")
  })

  it("elects n5 in Figure 8 as the story does, because the messages that were shown as lost stay lost", () => {
    // n1's entry of term 4 is in transit, and would keep n5 from winning. As in the story, n5 needs two
    // timeouts, because n2 and n3 have voted in term 4.
    const actions = [crash("n1"), timeOut("n5"), timeOut("n5")]
    const { recording } = playFromSection("07-figure-8.txt", 3, actions)
    assert.include(Recording.at(recording, recording.endMillis).nodes[4], { role: "Leader", term: 5 })
  })

  // Without pre-votes, a timeout does depose a leader, as the story "Pre-vote" shows.
  const storiesWithPreVotes = files.filter((file) => !readStory(file).text.includes("no pre-vote"))

  it.each(storiesWithPreVotes)("does not depose a healthy leader at the end of %s", (file) => {
    const story = readStory(file)
    const { recording } = Story.play(story, [])
    const running = Recording.at(recording, recording.endMillis).nodes.filter(({ isUp }) => isUp)
    const { nodeId, term } = running.find(({ role }) => role === "Leader")!
    const heartbeat: Story.UserAction = { _tag: "Heartbeat", node: nodeId }
    for (const { nodeId: follower } of running.filter((node) => node.nodeId !== nodeId)) {
      const cutOff: Story.UserAction = { _tag: "CutOff", nodes: [follower] }
      // The last heartbeat would make the leader step down if it had missed its followers meanwhile.
      for (const before of [heartbeat, timeOut(follower), cutOff]) {
        const nodes = nodesAfterChange(story, recording.endMillis, [before, timeOut(follower), heartbeat])
        const leader = nodes.find((node) => node.nodeId === nodeId)
        assert.include(leader, { role: "Leader", term }, `${follower} after ${before._tag}`)
      }
    }
  })

  it("elects a node whose leader is cut off", () => {
    const cutOff: Story.UserAction = { _tag: "CutOff", nodes: [NodeId.make("n1")] }
    const { recording } = playFromSection("02-first-election.txt", 6, [cutOff, timeOut("n2")])
    assert.strictEqual(Recording.at(recording, recording.endMillis).nodes[1]!.role, "Leader")
  })

  it.each([
    {
      file: "01-why-a-majority.txt",
      section: 1,
      actions: [timeOut("n2")],
      prose: "votes of n1 (still leads), n3 (still hears from n1) and n4 (still hears from n1)."
    },
    {
      file: "01-why-a-majority.txt",
      section: 2,
      actions: [crash("n4"), timeOut("n3")],
      prose: "It lacks the votes of n1 (unreachable), n2 (unreachable) and n4 (down)."
    },
    {
      file: "07-figure-8.txt",
      section: 1,
      actions: [timeOut("n2")],
      prose: "votes of n3 (already in term 3), n4 (already in term 3) and n5 (newer log). Another timeout"
    },
    {
      file: "08-disk-first.txt",
      section: 1,
      actions: [timeOut("n3")],
      prose: "n3 times out, but asks for votes only when its own vote is on its disk."
    },
    {
      file: "13-other-members.txt",
      section: 1,
      actions: [timeOut("n4")],
      prose: "n4 times out, but only a voter may start an election."
    }
  ])("says why it elects nobody in $file", ({ actions, file, prose, section }) => {
    assert.include(playFromSection(file, section, actions).sections[0]!.prose, prose)
  })
})

describe("the address of the page", () => {
  // The space and the "&" must be escaped in a URL.
  const act: SimulatedRun.Act = { _tag: "Propose", node: NodeId.make("n1"), command: "a b&c" }
  const addresses: ReadonlyArray<Address.Address> = [
    { _tag: "Story", name: "two-leaders", commands: [] },
    { _tag: "Story", name: "two-leaders", commands: [], atMillis: 0 },
    { _tag: "Story", name: "two-leaders", commands: ["cluster of 3", "n1 proposes a b"], atMillis: 700 },
    {
      _tag: "Run",
      run: { seed: "7", settings: SimulatedRun.defaultSettings, acts: [{ atMillis: 12, act }] },
      atMillis: 900,
      check: "12.3456"
    }
  ]
  it.each(addresses)("of a $_tag at $atMillis is the same after formatting and parsing", (address) => {
    assert.deepStrictEqual(Address.parse(Address.format(address)), address)
  })

  // The cluster of the default settings has only five nodes.
  const runWithUnknownNode = Address.format({
    _tag: "Run",
    run: {
      seed: "7",
      settings: SimulatedRun.defaultSettings,
      acts: [{ atMillis: 12, act: { ...act, node: NodeId.make("n6") } }]
    },
    atMillis: 0
  })
  it.each(["", "#", "#try", "#try?run={}", "#two-leaders?at=x", runWithUnknownNode])(
    "does not parse if it is empty or damaged: %j",
    (fragment) => {
      assert.isUndefined(Address.parse(fragment))
    }
  )
})
