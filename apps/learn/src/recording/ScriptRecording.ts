/**
 * Plays a script and records it, so that the page can show it as a story. A script is prose, mixed with
 * commands for a cluster in which nothing happens by itself (see `@effect-raft/scripted/Script`):
 *
 * ```text
 * # The title
 * ## The short name in the navigation
 *
 * Prose for the reader.
 *
 * @ Quorum.isWon
 * > cluster of 3
 * > n1 is elected
 * ```
 *
 * A _section_ is a piece of prose with the commands that follow it. A _step_ is what happens at one time of
 * the recording: the immediate effect of a command, or one round of deliveries. So a command such as `let it
 * run` takes several steps, and one that changes nothing visible takes none.
 */
import type { Envelope } from "@effect-raft/scripted/PureCluster"
import { ScriptedCluster, type ScriptObserver } from "@effect-raft/scripted/Script"
import { Recorder } from "./Recorder.ts"
import type { Recording } from "./Recording.ts"

export interface ScriptRecording {
  /** The text of the first heading. */
  readonly title: string
  readonly sections: ReadonlyArray<Section>
  readonly recording: Recording
}

/** A piece of prose, and the commands that follow it. They play from `fromMillis` until `toMillis`. */
export interface Section {
  readonly prose: string
  /** The function of the core that decides what happens here, from a line such as `@ Quorum.isWon`. */
  readonly rule: string | undefined
  /** Each command without its `> `, and the time at which it begins. */
  readonly commands: ReadonlyArray<{ readonly atMillis: number; readonly line: string }>
  readonly fromMillis: number
  readonly toMillis: number
}

/** A script has an order but no time. In its recording each step takes this long. */
export const stepMillis = 100

/**
 * The time at which the page comes to rest after it has played a section: the middle of the section's last
 * step. The event that the prose describes has happened then, and the messages that it caused are in
 * transit.
 */
export const restingMillisOf = ({ toMillis }: Section): number => toMillis - stepMillis / 2

/** Plays a script to its end. Throws if a command is unknown or cannot be performed. */
export const record = (text: string): ScriptRecording => {
  const steps = new StepRecorder()
  const scripted = new ScriptedCluster(steps)
  const sections = parseSections(text).map((section) => playSection(section, scripted, steps))
  // The nodes are created by the first command that needs them. If the script has only described them,
  // create them now, so that there is something to draw.
  if (scripted.nodes.length === 0) scripted.play("show all")
  const title = /^# (.*)$/m.exec(text)?.[1] ?? ""
  return { title, sections, recording: steps.recorder.recording(steps.nowMillis) }
}

const playSection = (
  { commandLines, prose, rule }: ParsedSection,
  scripted: ScriptedCluster,
  steps: StepRecorder
): Section => {
  const commands = commandLines.map((line) => ({ atMillis: playCommand(line, scripted, steps), line }))
  // End the last step of the last command.
  steps.onStep(scripted)
  const fromMillis = commands[0]?.atMillis ?? steps.nowMillis
  // A section in which nothing changes takes a step as well, because the page finds the current section by
  // the time.
  steps.nowMillis = Math.max(steps.nowMillis, fromMillis + stepMillis)
  return { prose, rule, commands, fromMillis, toMillis: steps.nowMillis }
}

/** Plays a command, and returns the time at which it began. */
const playCommand = (line: string, scripted: ScriptedCluster, steps: StepRecorder): number => {
  // End the last step of the previous command before reading the time.
  steps.onStep(scripted)
  const hadNodes = scripted.nodes.length > 0
  const { nowMillis } = steps
  scripted.play(line)
  // The first command that needs the nodes creates them. That takes a step, and the command begins after it.
  const hasCreatedNodes = !hadNodes && scripted.nodes.length > 0
  return hasCreatedNodes ? nowMillis + stepMillis : nowMillis
}

/** A section that has not been played yet, and so has no times. */
interface ParsedSection {
  prose: string
  rule?: string
  readonly commandLines: Array<string>
}

/** Splits a script into sections. A new one begins where prose or a rule follows a command. */
const parseSections = (text: string): ReadonlyArray<ParsedSection> => {
  const sections: Array<ParsedSection> = []
  for (const line of text.split("\n")) {
    const isHeading = /^##? /.test(line)
    // The scripts of the tests have the expected trace of each command indented below it.
    const isTrace = line.startsWith("  ")
    if (isHeading || isTrace || line.trim() === "") continue

    const isCommand = line.startsWith("> ")
    let section = sections.at(-1)
    if (section === undefined || (!isCommand && section.commandLines.length > 0)) {
      section = { prose: "", commandLines: [] }
      sections.push(section)
    }
    if (isCommand) section.commandLines.push(line.slice(2).trim())
    else if (line.startsWith("@ ")) section.rule = line.slice(2).trim()
    else section.prose = `${section.prose} ${line.trim()}`.trim()
  }
  return sections
}

/**
 * Reports what a script does to a `Recorder`, and gives each step in which something happens its own time.
 */
class StepRecorder implements ScriptObserver {
  /** The time of the current step. */
  nowMillis = 0
  readonly recorder = new Recorder<Envelope>({
    decodeCommand: (payload) => new TextDecoder().decode(payload),
    hasTimers: false,
    lostAfterMillis: stepMillis
  })
  /** Whether anything has been recorded in the current step. */
  private hasChanged = false
  /** The nodes that were cut off at the end of the previous step. */
  private apart: ScriptedCluster["cutOffNodes"] = []

  /**
   * Ends the current step: records the nodes and the partition, and advances the time if anything has
   * happened. So a second call in a row does nothing.
   */
  onStep = (scripted: ScriptedCluster): void => {
    for (const { isUp, state } of scripted.nodes) {
      const looksDifferent = this.recorder.recordNode(this.nowMillis, state, isUp)
      if (looksDifferent) this.hasChanged = true
    }
    if (scripted.cutOffNodes.join() !== this.apart.join()) {
      this.apart = scripted.cutOffNodes
      this.recorder.recordPartition(this.nowMillis, scripted.cutOffNodes)
      this.hasChanged = true
    }
    if (this.hasChanged) this.nowMillis += stepMillis
    this.hasChanged = false
  }

  onSend = (envelope: Envelope): void => {
    // The envelope is both the message and its key.
    this.recorder.recordSent(this.nowMillis, envelope, envelope)
    this.hasChanged = true
  }

  onDelivered = (envelope: Envelope): void => {
    this.recorder.recordEnded(this.nowMillis, envelope, { isLost: false })
    this.hasChanged = true
  }

  onLost = (envelope: Envelope): void => {
    this.recorder.recordEnded(this.nowMillis, envelope, { isLost: true })
    this.hasChanged = true
  }
}
