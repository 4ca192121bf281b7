/**
 * Tests the recordings from which the learn page draws its pictures, without a browser. A recording says how
 * each node looked at each time, and has a _flight_ for each message, with the times of its start and its
 * end.
 *
 * A recording has one of two sources:
 *
 * - A _script_ is prose with commands for a cluster in which nothing happens by itself. A _section_ is a
 *   piece of prose with the commands that follow it.
 * - A _simulated run_ has real nodes, on a simulated network and on virtual time. An _act_ is something that
 *   the reader does to them, such as a crash.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { readdirSync, readFileSync } from "node:fs"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as Recording from "../src/recording/Recording.ts"
import * as ScriptRecording from "../src/recording/ScriptRecording.ts"
import * as SimulatedRun from "../src/recording/SimulatedRun.ts"
import { labelOf } from "../src/wording.ts"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")

/** A script of two sections. In the end n1 still believes that it leads, although n2 has replaced it. */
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

/** The running nodes that lead at this time, with their terms: "n1 in 1" is n1 in term 1. */
const leadersAt = (recording: Recording.Recording, atMillis: number) =>
  Recording.at(recording, atMillis)
    .nodes.filter(({ isUp, role }) => isUp && role === "Leader")
    .map(({ nodeId, term }) => `${nodeId} in ${term}`)

describe("the recording of a script", () => {
  it("has the title and the sections, each with its prose, its commands and their times", () => {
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

    // The sections cover the recording without a gap.
    const first = sections[0]!
    const second = sections[1]!
    assert.strictEqual(first.fromMillis, 0)
    assert.strictEqual(first.toMillis, second.fromMillis)
    assert.strictEqual(second.toMillis, recording.endMillis)

    // Creating the nodes takes one step, and so do the partition and the proposal. The elections take longer,
    // but each is the last command of its section.
    const startSteps = ({ commands, fromMillis }: ScriptRecording.Section) =>
      commands.map(({ atMillis }) => (atMillis - fromMillis) / ScriptRecording.stepMillis)
    assert.deepStrictEqual(startSteps(first), [0, 1])
    assert.deepStrictEqual(startSteps(second), [0, 1, 2])
  })

  it("shows who leads at the start, between the sections, and at the end", () => {
    const { recording, sections } = ScriptRecording.record(script)
    assert.deepStrictEqual(leadersAt(recording, 0), [])
    assert.deepStrictEqual(leadersAt(recording, sections[1]!.fromMillis), ["n1 in 1"])
    assert.deepStrictEqual(leadersAt(recording, recording.endMillis), ["n1 in 1", "n2 in 2"])
  })

  it("shows the partition, the logs and the lost messages when a leader that is cut off proposes", () => {
    const { recording, sections } = ScriptRecording.record(script)
    const proposal = sections[1]!.commands.find(({ line }) => line === "n1 proposes a")!
    const { apart, flights, nodes } = Recording.at(recording, proposal.atMillis)
    assert.deepStrictEqual(apart, [n1])

    // The first entry is the leader's no-op, which has no text. Only that is committed and on the follower.
    const [leader, follower] = nodes
    assert.deepStrictEqual(
      leader!.entries.map(({ text }) => text),
      ["", "a"]
    )
    assert.strictEqual(leader!.commitIndex, 1)
    assert.strictEqual(follower!.lastIndex, 1)

    assert.deepStrictEqual(
      flights.map(({ entries, isLost, to }) => [to, entries[0]?.text, isLost]),
      [
        ["n2", "a", true],
        ["n3", "a", true]
      ]
    )
  })

  // The page can also play the scripts of the library's own tests.
  const folder = new URL("../../../tools/scripted/scripts/", import.meta.url)
  const files = readdirSync(folder).filter((file) => file.endsWith(".txt"))
  it.each(files)("from the file %s has nodes from the start, and each message takes some time", (file) => {
    const { recording } = ScriptRecording.record(readFileSync(new URL(file, folder), "utf8"))
    assert.isAbove(recording.endMillis, 0)
    assert.isNotEmpty(Recording.at(recording, 0).nodes)
    // A message that is still in transit at the end has no `endMillis`.
    for (const { endMillis = Infinity, sentMillis } of recording.flights)
      assert.isAbove(endMillis, sentMillis)
  })
})

const settings = SimulatedRun.defaultSettings

/** The time between two frames of a page that draws 60 in a second. */
const frameMillis = 1000 / 60

/**
 * Plays eight seconds of a run as a page would: the time passes in small, uneven portions. After one portion
 * in 20, on average, the reader does something random.
 */
const playRandomly = (seed: number): SimulatedRun.SimulatedRun => {
  const rng = makeRng(seed)
  const run = SimulatedRun.start({ seed: `${seed}`, settings, acts: [] })
  const anyNode = () => NodeId.make(`n${1 + rng.below(settings.size)}`)
  // `Propose` is listed twice to make it twice as likely.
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
    run.runUntil(run.nowMillis + frameMillis + rng.next())
    if (rng.happens(1 / 20)) run.act(anyAct())
  }
  return run
}

/** For each node, the commands in its log at the end of a run, joined into one text. */
const commandsInLogs = ({ recording }: SimulatedRun.SimulatedRun) =>
  Recording.at(recording, recording.endMillis).nodes.map(({ entries }) =>
    entries.map(({ text }) => text).join("")
  )

describe("a simulated run", () => {
  it("gives the same recording when it is repeated from its data, for several seeds", () => {
    for (let seed = 1; seed <= scaled(5); seed++) {
      const original = playRandomly(seed)
      // The data goes through JSON, as in a link. It must have enough acts for the test to mean something.
      const data = Schema.decodeUnknownSync(SimulatedRun.Run)(JSON.parse(JSON.stringify(original.run)))
      assert.isAbove(data.acts.length, 5)

      // The repetition gets all of its time in one portion.
      const repeated = SimulatedRun.start(data)
      repeated.runUntil(original.nowMillis)
      // Not `deepStrictEqual`, which would print a very long difference.
      const isSame = JSON.stringify(repeated.recording) === JSON.stringify(original.recording)
      assert.isTrue(isSame, `seed ${seed}`)
    }
  })

  it("that is repeated has the same nodes until a new act, which replaces the later acts", () => {
    const changeMillis = 3_000
    const endMillis = 6_000

    // The original run proposes "a" before the time of the change, and "b" after it.
    const acts: SimulatedRun.Run["acts"] = [
      { atMillis: 2_000, act: { _tag: "Propose", node: n1, command: "a" } },
      { atMillis: 4_000, act: { _tag: "Propose", node: n1, command: "b" } }
    ]
    const original = SimulatedRun.start({ seed: "1", settings, acts })
    original.runUntil(endMillis)

    // Repeat it until the time of the change.
    const changed = SimulatedRun.start(original.run)
    changed.runUntil(changeMillis)
    for (let atMillis = 0; atMillis <= changeMillis; atMillis += 100) {
      assert.deepStrictEqual(
        Recording.at(changed.recording, atMillis).nodes,
        Recording.at(original.recording, atMillis).nodes,
        `at ${atMillis}`
      )
    }

    // Propose "c" there. "b" is then never proposed.
    changed.act({ _tag: "Propose", node: n2, command: "c" })
    changed.runUntil(endMillis)
    assert.deepStrictEqual(changed.run.acts, [
      acts[0]!,
      { atMillis: changeMillis, act: { _tag: "Propose", node: n2, command: "c" } }
    ])
    assert.deepStrictEqual(commandsInLogs(original), ["ab", "ab", "ab", "ab", "ab"])
    assert.deepStrictEqual(commandsInLogs(changed), ["ac", "ac", "ac", "ac", "ac"])
  })

  it("records with each message, as it is sent, the time at which it will arrive", () => {
    const run = playRandomly(1)
    const { flights } = run.recording

    // The messages that have arrived did so when they were due. The virtual clock counts whole microseconds.
    const arrived = flights.filter(({ endMillis, isLost }) => endMillis !== undefined && !isLost)
    assert.isAbove(arrived.length, 100)
    for (const { dueMillis, endMillis } of arrived) assert.approximately(endMillis!, dueMillis!, 0.001)

    // Those that are still in transit are not overdue.
    const inTransit = flights.filter(({ endMillis }) => endMillis === undefined)
    for (const { dueMillis } of inTransit) assert.isAtLeast(dueMillis!, run.nowMillis)
  })

  it("has a dot only at the beginning of a term, and another label for the entry of a restart", () => {
    const run = SimulatedRun.start({ seed: "1", settings, acts: [] })
    // Each of these phases is several election timeouts long.
    run.runUntil(3_000)
    const finalNodes = () => Recording.at(run.recording, run.nowMillis).nodes
    const { nodeId: follower, entries: before } = finalNodes().find(({ role }) => role === "Follower")!
    run.act({ _tag: "Crash", node: follower })
    run.runUntil(6_000)
    run.act({ _tag: "Restart", node: follower })
    run.runUntil(9_000)

    const { entries } = finalNodes().find(({ role }) => role === "Leader")!
    assert.deepStrictEqual(entries.slice(before.length).map(labelOf), ["="])
    assert.deepStrictEqual(
      entries.filter((entry) => labelOf(entry) === "·"),
      entries.filter(({ term }, position) => term !== entries[position - 1]?.term)
    )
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

    const faultsAt = (atMillis: number) => {
      const { apart, nodes } = Recording.at(run.recording, atMillis)
      return { apart, down: nodes.filter(({ isUp }) => !isUp).map(({ nodeId }) => nodeId) }
    }
    // Before, during and after the faults.
    assert.deepStrictEqual(faultsAt(999), { apart: [], down: [] })
    assert.deepStrictEqual(faultsAt(1_200), { apart: [n2], down: [n1] })
    assert.deepStrictEqual(faultsAt(2_999), { apart: [], down: [] })
    assert.lengthOf(leadersAt(run.recording, 3_000), 1)
  })
})
