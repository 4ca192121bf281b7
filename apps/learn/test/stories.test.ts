/**
 * The stories can be played, and changed from any moment. The address of the page carries what a reader did.
 */
import * as Recording from "../src/recording/Recording.ts"
import { restOf, stepMillis } from "../src/recording/ScriptRecording.ts"
import * as SimulatedRun from "../src/recording/SimulatedRun.ts"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { readdirSync, readFileSync } from "node:fs"
import { assert, describe, it } from "vitest"
import * as Address from "../src/Address.ts"
import * as Story from "../src/Story.ts"
import { sample } from "../../../tools/vitest/Scale.ts"

const folder = new URL("../stories/", import.meta.url)
const names = readdirSync(folder).filter((name) => name.endsWith(".txt"))
const storyOf = (name: string): Story.Story => ({ name, text: readFileSync(new URL(name, folder), "utf8") })

/** The cluster without its times, which differ when a story is played with other commands. */
const clusterAt = (recording: Recording.Recording, atMillis: number) => {
  const { apart, nodes } = Recording.at(recording, atMillis)
  return { apart, nodes: nodes.map((node) => ({ ...node, atMillis: 0 })) }
}

/** What a text can say about a node, and how the picture shows it. */
const claims: ReadonlyArray<readonly [words: string, isTrue: (node: Recording.Moment) => boolean]> = [
  ["(?:leads|wins|is elected)", ({ role }) => role === "Leader"],
  ["steps down", ({ role }) => role === "Follower"],
  ["becomes a candidate", ({ role }) => role === "Candidate"],
  ["is the first to time out", ({ role }) => role === "PreCandidate"]
]

describe("the stories", () => {
  it.each(sample(names))("%s can be read section by section, and changed from any moment", (name) => {
    const story = storyOf(name)
    const played = Story.play(story, [])
    assert.isNotEmpty(played.title)
    for (const { commands, fromMillis, prose, toMillis } of played.sections) {
      assert.isNotEmpty(prose)
      assert.isNotEmpty(commands)
      assert.isBelow(fromMillis, toMillis)
    }
    for (let atMillis = 0; atMillis < played.recording.endMillis; atMillis += stepMillis) {
      const { recording } = Story.play(story, Story.commandsUntil(played, atMillis))
      assert.deepStrictEqual(
        clusterAt(recording, recording.endMillis - 1),
        clusterAt(played.recording, atMillis),
        `at ${atMillis}`
      )
    }
  })

  it.each(names)("%s rests in each step on what its text says", (name) => {
    const { recording, sections } = Story.play(storyOf(name), [])
    for (const section of sections) {
      const { nodes } = Recording.at(recording, restOf(section))
      for (const [words, isTrue] of claims) {
        for (const [claim, id] of section.prose.matchAll(new RegExp(`(n\\d) ${words}`, "g")))
          assert.isTrue(isTrue(nodes.find(({ nodeId }) => nodeId === id)!), `"${claim}" in: ${section.prose}`)
      }
    }
  })

  it.each(names)("%s has a short name, and a rule for each step", (name) => {
    assert.isNotEmpty(Story.labelOf(storyOf(name)))
    for (const { prose, rule } of Story.play(storyOf(name), []).sections) assert.isDefined(rule, prose)
  })

  it("continue with what the reader does", () => {
    const story = storyOf("05-two-leaders.txt")
    const actions: ReadonlyArray<Story.UserAction> = [
      { _tag: "Crash", node: NodeId.make("n1") },
      { _tag: "TimeOut", node: "n2" },
      { _tag: "Propose", node: NodeId.make("n2"), command: "x" }
    ]
    const before = Story.commandsUntil(Story.play(story, []), 1_200)
    const { recording } = Story.play(story, [...before, ...actions.flatMap(Story.toCommands)])
    const nodes = Recording.at(recording, recording.endMillis).nodes.filter(({ isUp }) => isUp)
    assert.deepStrictEqual(
      nodes.map(({ entries }) => entries.map(({ text }) => text).join()),
      Array.from({ length: 4 }, () => ",a,,x")
    )
  })
})

it("a story with slow disks continues when the reader lets them finish their writes", () => {
  const story = storyOf("08-disk-first.txt")
  const flush = (node: string): Story.UserAction => ({ _tag: "Flush", node })
  const actions: ReadonlyArray<Story.UserAction> = [{ _tag: "TimeOut", node: "n3" }, flush("n3"), flush("n2")]
  const before = Story.commandsUntil(Story.play(story, []), 0)
  const { recording } = Story.play(story, [...before, ...actions.flatMap(Story.toCommands)])
  const leaders = Recording.at(recording, recording.endMillis).nodes.filter(({ role }) => role === "Leader")
  assert.deepStrictEqual(
    leaders.map(({ nodeId }) => nodeId),
    [NodeId.make("n3")]
  )
})

describe("the address of the page", () => {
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
  it.each(addresses)("carries $_tag at $atMillis", (address) => {
    assert.deepStrictEqual(Address.parse(Address.format(address)), address)
  })

  const stranger = Address.format({
    _tag: "Run",
    run: {
      seed: "7",
      settings: SimulatedRun.defaultSettings,
      acts: [{ atMillis: 12, act: { ...act, node: NodeId.make("n6") } }]
    },
    atMillis: 0
  })
  it.each(["", "#", "#try", "#try?run={}", "#two-leaders?at=x", stranger])(
    "is ignored if it is damaged: %j",
    (fragment) => {
      assert.isUndefined(Address.parse(fragment))
    }
  )
})
