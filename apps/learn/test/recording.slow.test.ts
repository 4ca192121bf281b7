/** Recordings of scripts and of simulated runs, from which the pages about Raft draw their pictures. */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { readdirSync, readFileSync } from "node:fs"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as Recording from "../src/recording/Recording.ts"
import * as ScriptRecording from "../src/recording/ScriptRecording.ts"
import * as SimulatedRun from "../src/recording/SimulatedRun.ts"

const [n1, n2] = [NodeId.make("n1"), NodeId.make("n2")]

const script = `# Two leaders

n1 leads.

> cluster of 3
> n1 is elected

The others cannot hear it any more.
They elect n2.

> cut off n1
> n1 proposes a
> n2 is elected
`

/** The nodes that lead at this time, with their terms. */
const leadersAt = (recording: Recording.Recording, atMillis: number) =>
  Recording.at(recording, atMillis)
    .nodes.filter(({ isUp, role }) => isUp && role === "Leader")
    .map(({ nodeId, term }) => `${nodeId} in ${term}`)

describe("the recording of a script", () => {
  it("has its text in sections, each with its commands and their time", () => {
    const { recording, sections, title } = ScriptRecording.record(script)
    assert.strictEqual(title, "Two leaders")
    assert.deepStrictEqual(
      sections.map(({ commands, prose }) => [prose, commands.map(({ line }) => line)]),
      [
        ["n1 leads.", ["cluster of 3", "n1 is elected"]],
        [
          "The others cannot hear it any more. They elect n2.",
          ["cut off n1", "n1 proposes a", "n2 is elected"]
        ]
      ]
    )
    const [first, second] = sections
    assert.deepStrictEqual([first!.fromMillis, second!.toMillis], [0, recording.endMillis])
    assert.strictEqual(first!.toMillis, second!.fromMillis)
  })

  it("shows the cluster at any time", () => {
    const { recording, sections } = ScriptRecording.record(script)
    const { commands, fromMillis } = sections[1]!
    assert.deepStrictEqual(leadersAt(recording, 0), [])
    assert.deepStrictEqual(leadersAt(recording, fromMillis), ["n1 in 1"])
    assert.deepStrictEqual(leadersAt(recording, recording.endMillis), ["n1 in 1", "n2 in 2"])

    const proposed = Recording.at(recording, commands[1]!.atMillis)
    assert.deepStrictEqual(proposed.apart, [n1])
    const [leader, follower] = proposed.nodes
    assert.deepStrictEqual([leader!.entries.map(({ text }) => text), leader!.commitIndex], [["", "a"], 1])
    assert.strictEqual(follower!.lastIndex, 1)
    assert.deepStrictEqual(
      proposed.flights.map(({ entries, isLost, to }) => [to, entries[0]?.text, isLost]),
      [
        ["n2", "a", true],
        ["n3", "a", true]
      ]
    )
  })

  const folder = new URL("../../../tools/scripted/scripts/", import.meta.url)
  it.each(readdirSync(folder).filter((file) => file.endsWith(".txt")))("can be made of %s", (file) => {
    const { recording } = ScriptRecording.record(readFileSync(new URL(file, folder), "utf8"))
    assert.isAbove(recording.endMillis, 0)
    assert.isNotEmpty(Recording.at(recording, 0).nodes)
    for (const { endMillis = Infinity, sentMillis } of recording.flights)
      assert.isAbove(endMillis, sentMillis)
  })
})

const { defaultSettings: settings } = SimulatedRun

/** A run with acts at random times, in which the time passes in portions like those of a page. */
const playWith = (seed: number): SimulatedRun.SimulatedRun => {
  const rng = makeRng(seed)
  const run = SimulatedRun.start({ seed: `${seed}`, settings, acts: [] })
  const anyNode = () => NodeId.make(`n${1 + rng.below(settings.size)}`)
  const anyAct = (): SimulatedRun.Act =>
    rng.oneOf<SimulatedRun.Act>([
      { _tag: "Propose", node: anyNode(), command: `c${rng.below(100)}` },
      { _tag: "Propose", node: anyNode(), command: `c${rng.below(100)}` },
      { _tag: "Crash", node: anyNode() },
      { _tag: "Restart", node: anyNode() },
      { _tag: "CutOff", nodes: [anyNode(), anyNode()] },
      { _tag: "Heal" }
    ])
  while (run.nowMillis < 8_000) {
    run.runUntil(run.nowMillis + 1000 / 60 + rng.next())
    if (rng.happens(1 / 20)) run.act(anyAct())
  }
  return run
}

describe("a simulated run", () => {
  it("is repeated from its data, for several seeds", () => {
    for (let seed = 1; seed <= scaled(5); seed++) {
      const first = playWith(seed)
      const data = Schema.decodeUnknownSync(SimulatedRun.Run)(JSON.parse(JSON.stringify(first.run)))
      assert.isAbove(data.acts.length, 5)
      const second = SimulatedRun.start(data)
      second.runUntil(first.nowMillis)
      // Without a difference, which would be long.
      assert.isTrue(JSON.stringify(second.recording) === JSON.stringify(first.recording), `seed ${seed}`)
    }
  })

  it("is the same until an act that differs, which replaces the later ones", () => {
    const acts: SimulatedRun.Run["acts"] = [
      { atMillis: 2_000, act: { _tag: "Propose", node: n1, command: "a" } },
      { atMillis: 4_000, act: { _tag: "Propose", node: n1, command: "b" } }
    ]
    const original = SimulatedRun.start({ seed: "1", settings, acts })
    original.runUntil(6_000)
    const changed = SimulatedRun.start(original.run)
    changed.runUntil(3_000)
    assert.deepStrictEqual(
      Recording.at(changed.recording, 3_000).nodes,
      Recording.at(original.recording, 3_000).nodes
    )
    changed.act({ _tag: "Propose", node: n2, command: "c" })
    changed.runUntil(6_000)
    assert.deepStrictEqual(changed.run.acts, [
      acts[0]!,
      { atMillis: 3_000, act: { _tag: "Propose", node: n2, command: "c" } }
    ])
    const textsOf = ({ recording }: SimulatedRun.SimulatedRun) =>
      Recording.at(recording, 6_000).nodes.map(({ entries }) => entries.map(({ text }) => text).join(""))
    assert.deepStrictEqual(
      textsOf(original),
      Array.from({ length: 5 }, () => "ab")
    )
    assert.deepStrictEqual(
      textsOf(changed),
      Array.from({ length: 5 }, () => "ac")
    )
  })

  it("knows of each message in transit when it will arrive", () => {
    const run = playWith(1)
    const { flights } = run.recording
    const arrived = flights.filter(({ endMillis, isLost }) => endMillis !== undefined && !isLost)
    assert.isAbove(arrived.length, 100)
    // The clock counts in thousandths.
    for (const { dueMillis, endMillis } of arrived) assert.approximately(endMillis!, dueMillis!, 0.001)
    for (const { dueMillis, endMillis } of flights)
      if (endMillis === undefined) assert.isAtLeast(dueMillis!, run.nowMillis)
  })

  it("shows which nodes are down and which are cut off", () => {
    const run = SimulatedRun.start({ seed: "1", settings, acts: [] })
    run.runUntil(1_000)
    run.act({ _tag: "Crash", node: n1 })
    run.act({ _tag: "CutOff", nodes: [n2] })
    run.runUntil(1_500)
    run.act({ _tag: "Restart", node: n1 })
    run.act({ _tag: "Heal" })
    run.runUntil(3_000)
    const at = (millis: number) => {
      const { apart, nodes } = Recording.at(run.recording, millis)
      return { apart, down: nodes.flatMap(({ isUp, nodeId }) => (isUp ? [] : [nodeId])) }
    }
    assert.deepStrictEqual(at(999), { apart: [], down: [] })
    assert.deepStrictEqual(at(1_200), { apart: [n2], down: [n1] })
    assert.deepStrictEqual(at(2_999), { apart: [], down: [] })
    assert.lengthOf(leadersAt(run.recording, 3_000), 1)
  })
})
