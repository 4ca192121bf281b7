/**
 * The stories are scripts: text, and commands for a cluster. A reader can change a story from any moment. The
 * changed story has the commands until that moment, and then the reader's.
 */
import * as ScriptRecording from "./recording/ScriptRecording.ts"
import type { Act } from "./recording/SimulatedRun.ts"

export interface Story {
  /** The name in the address of the page. */
  readonly name: string
  readonly text: string
}

/**
 * What a reader can do to a node. In a story no time passes by itself, so a node times out only on request.
 */
export type UserAction =
  | Act
  | { readonly _tag: "TimeOut"; readonly node: string }
  | { readonly _tag: "Heartbeat"; readonly node: string }
  | { readonly _tag: "Flush"; readonly node: string }

export const titleOf = ({ text }: Story): string => /^# (.*)$/m.exec(text)?.[1] ?? ""

/** The short name in the navigation. */
export const labelOf = ({ text }: Story): string => /^## (.*)$/m.exec(text)?.[1] ?? ""

/** Plays a story, or the reader's commands instead. */
export const play = (story: Story, commands: ReadonlyArray<string>): ScriptRecording.ScriptRecording =>
  ScriptRecording.record(
    commands.length === 0
      ? story.text
      : `# ${titleOf(story)}\n\nYou have changed this story. Nothing happens by itself: choose what happens next.\n\n` +
          commands.map((command) => `> ${command}\n`).join("")
  )

/** The commands that lead to the cluster as it is at this time, with messages in transit. */
export const commandsUntil = (
  { recording, sections }: ScriptRecording.ScriptRecording,
  atMillis: number
): ReadonlyArray<string> => {
  const commands = sections.flatMap((section) => section.commands)
  const position = commands.findLastIndex((command) => command.atMillis <= atMillis)
  const last = commands[position]
  if (last === undefined) return []
  const before = commands.slice(0, position).map(({ line }) => line)
  const end = commands[position + 1]?.atMillis ?? recording.endMillis
  const rounds = Math.floor((atMillis - last.atMillis) / ScriptRecording.stepMillis)
  const deliveries = (count: number) => Array.from({ length: count }, () => "deliver everything")
  if (atMillis + ScriptRecording.stepMillis >= end) return [...before, last.line]
  if (last.line === "let it run") return [...before, ...deliveries(rounds + 1)]
  const elected = /^(n\d+) is elected$/.exec(last.line)?.[1]
  if (elected !== undefined) return [...before, `${elected} times out`, ...deliveries(rounds)]
  return [...before, last.line]
}

/** An action as commands of a script. */
export const toCommands = (action: UserAction): ReadonlyArray<string> => {
  switch (action._tag) {
    case "Propose":
      return [`${action.node} proposes ${action.command}`, "let it run"]
    case "Crash":
      return [`${action.node} crashes`]
    case "Restart":
      return [`${action.node} restarts`]
    case "CutOff":
      return [action.nodes.length === 0 ? "heal" : `cut off ${action.nodes.join(" ")}`]
    case "Heal":
      return ["heal"]
    case "TimeOut":
      return [`${action.node} times out`, "let it run"]
    case "Heartbeat":
      return [`${action.node} sends heartbeats`, "let it run"]
    case "Flush":
      // All that it has begun. A step of a story begins fewer.
      return [`${action.node} finishes 99 writes`, "let it run"]
  }
}
