/** Records a script (see `@effect-raft/scripted/Script`), with its text in sections. */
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

/** A part of the text, and the commands that follow it. */
export interface Section {
  readonly prose: string
  /** The function that decides what happens, from a line such as `@ Quorum.isWon`. */
  readonly rule: string | undefined
  readonly commands: ReadonlyArray<{ readonly atMillis: number; readonly line: string }>
  readonly fromMillis: number
  readonly toMillis: number
}

/** A script has an order but no time. In its recording each step takes this long. */
export const stepMillis = 100

/**
 * The moment that a section's text describes: its last event has happened, and the messages that it sent are
 * in transit.
 */
export const restOf = ({ toMillis }: Section): number => toMillis - stepMillis / 2

/** Plays a script to its end. */
export const record = (text: string): ScriptRecording => {
  const steps = new StepRecorder()
  const scripted = new ScriptedCluster(steps)
  const sections = sectionsOf(text).map(({ lines, prose, rule }) => {
    const commands = lines.map((line) => {
      steps.onStep(scripted)
      const hadNodes = scripted.nodes.length > 0
      const { nowMillis } = steps
      scripted.play(line)
      // The first command that needs the nodes creates them, and happens a step later.
      const isLater = !hadNodes && scripted.nodes.length > 0
      return { atMillis: isLater ? nowMillis + stepMillis : nowMillis, line }
    })
    steps.onStep(scripted)
    const fromMillis = commands[0]?.atMillis ?? steps.nowMillis
    // A section in which nothing changes takes a step as well, so that each has a time of its own.
    steps.nowMillis = Math.max(steps.nowMillis, fromMillis + stepMillis)
    return { prose, rule, commands, fromMillis, toMillis: steps.nowMillis }
  })
  // A script that only describes its nodes has not created them yet.
  if (scripted.nodes.length === 0) scripted.play("show all")
  const title = /^# (.*)$/m.exec(text)?.[1] ?? ""
  return { title, sections, recording: steps.recorder.recording(steps.nowMillis) }
}

const sectionsOf = (text: string) => {
  const sections: Array<{ prose: string; rule?: string; readonly lines: Array<string> }> = []
  for (const line of text.split("\n")) {
    if (/^##? /.test(line) || line.startsWith("  ") || line.trim() === "") continue
    let section = sections.at(-1)
    const isCommand = line.startsWith("> ")
    if (section === undefined || (!isCommand && section.lines.length > 0))
      sections.push((section = { prose: "", lines: [] }))
    if (isCommand) section.lines.push(line.slice(2).trim())
    else if (line.startsWith("@ ")) section.rule = line.slice(2).trim()
    else section.prose = `${section.prose} ${line.trim()}`.trim()
  }
  return sections
}

/** Lets time pass between steps in which something happened. */
class StepRecorder implements ScriptObserver {
  nowMillis = 0
  readonly recorder = new Recorder<Envelope>({
    decodeCommand: (payload) => new TextDecoder().decode(payload),
    hasTimers: false,
    lostAfterMillis: stepMillis
  })
  private hasChanged = false
  private apart: ScriptedCluster["apart"] = []

  onStep = (scripted: ScriptedCluster): void => {
    for (const { isUp, state } of scripted.nodes) {
      if (this.recorder.node(this.nowMillis, state, isUp)) this.hasChanged = true
    }
    if (scripted.apart.join() !== this.apart.join()) {
      this.apart = scripted.apart
      this.recorder.partition(this.nowMillis, scripted.apart)
      this.hasChanged = true
    }
    if (this.hasChanged) this.nowMillis += stepMillis
    this.hasChanged = false
  }

  onSend = (envelope: Envelope): void => {
    this.recorder.sent(this.nowMillis, envelope, envelope)
    this.hasChanged = true
  }

  onDelivered = (envelope: Envelope): void => {
    this.recorder.ended(this.nowMillis, envelope, { isLost: false })
    this.hasChanged = true
  }

  onLost = (envelope: Envelope): void => {
    this.recorder.ended(this.nowMillis, envelope, { isLost: true })
    this.hasChanged = true
  }
}
