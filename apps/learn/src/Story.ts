/**
 * The stories of the learn page, and how a reader changes one.
 *
 * A _story_ is a script from `apps/learn/stories`: paragraphs for the reader, each followed by commands for a
 * cluster, such as `> n1 times out`. `tools/scripted/scripts/README.md` lists the commands. Nothing happens
 * in that cluster without a command. Running a story produces a _recording_, in which each _step_, such as
 * one round of message deliveries, takes `stepMillis`.
 *
 * A reader can change a story at any moment. The changed story consists of the commands that lead to that
 * moment ({@link commandsUntil}), followed by those for the reader's action ({@link toCommands}).
 */
import * as LostElection from "./LostElection.ts"
import type { Recording } from "./recording/Recording.ts"
import * as ScriptRecording from "./recording/ScriptRecording.ts"
import type { Act } from "./recording/SimulatedRun.ts"

export interface Story {
  /** The story's name in the page's URL, such as `two-leaders`. */
  readonly name: string
  /** The whole script. */
  readonly text: string
}

/**
 * What a reader can do to the cluster. The `Act`s are also possible in a simulation. The other three exist
 * only in a story, where no timer fires and no slow disk finishes a write unless the reader asks for it.
 */
export type UserAction =
  | Act
  | { readonly _tag: "TimeOut"; readonly node: string }
  | { readonly _tag: "Heartbeat"; readonly node: string }
  | { readonly _tag: "Flush"; readonly node: string }

/** The script's `# ` heading. */
export const titleOf = ({ text }: Story): string => /^# (.*)$/m.exec(text)?.[1] ?? ""

/** The script's `## ` heading, which is the story's short name in the navigation. */
export const labelOf = ({ text }: Story): string => /^## (.*)$/m.exec(text)?.[1] ?? ""

/**
 * Runs a story to its end, and returns its recording. If `changedCommands` is not empty, these commands are
 * run instead of the story's own, under a single paragraph. Throws if a command is unknown or fails.
 */
export const play = (
  story: Story,
  changedCommands: ReadonlyArray<string>
): ScriptRecording.ScriptRecording => {
  if (changedCommands.length === 0) return ScriptRecording.record(story.text)
  const played = recordCommands(titleOf(story), changedCommands)
  const section = played.sections[0]!
  return { ...played, sections: [{ ...section, prose: describeChange(section, played.recording) }] }
}

const recordCommands = (title: string, commands: ReadonlyArray<string>): ScriptRecording.ScriptRecording =>
  ScriptRecording.record([`# ${title}`, ...commands.map((command) => `> ${command}`)].join("\n"))

/** The paragraph of a changed story. If the last action is a timeout that elects nobody, it says why. */
const describeChange = ({ commands }: ScriptRecording.Section, recording: Recording): string => {
  const usualProse = "You have changed this story. Nothing happens by itself: choose what happens next."
  // `toCommands` puts one more command after a timeout.
  const action = commands.at(-2)
  const candidate = /^(n\d+) times out$/.exec(action?.line ?? "")?.[1]
  if (action === undefined || candidate === undefined || commands.at(-1)?.line !== "let it run")
    return usualProse
  return LostElection.explain(recording, candidate, action.atMillis) ?? usualProse
}

/**
 * Returns commands that bring a new cluster into the state that the recording shows at `atMillis`, including
 * the messages in transit.
 *
 * The page marks a message as lost from the moment that it is sent, although the command that loses it may
 * come much later. The reader relies on that mark, so a last command loses such messages at once.
 */
export const commandsUntil = (
  played: ScriptRecording.ScriptRecording,
  atMillis: number
): ReadonlyArray<string> => {
  const begun = commandsBegunBy(played, atMillis)
  // Both runs send the same messages in the same order, so a message has the same index in both recordings.
  const { flights } = recordCommands(played.title, begun).recording
  const inTransit = played.recording.flights
    .slice(0, flights.length)
    .filter((_, index) => flights[index]!.endMillis === undefined)
  const lostPositions = inTransit.flatMap(({ isLost }, index) => (isLost ? [index + 1] : []))
  return lostPositions.length === 0 ? begun : [...begun, `lose messages ${lostPositions.join(" ")}`]
}

/**
 * The commands that have begun by `atMillis`. However, `let it run` and `n1 is elected` take several steps,
 * and `atMillis` may be in the middle of one. That command is then replaced with its steps so far. Any other
 * command is kept whole.
 */
const commandsBegunBy = (
  { recording, sections }: ScriptRecording.ScriptRecording,
  atMillis: number
): ReadonlyArray<string> => {
  const commands = sections.flatMap((section) => section.commands)
  const currentIndex = commands.findLastIndex((command) => command.atMillis <= atMillis)
  const current = commands[currentIndex]
  if (current === undefined) return []
  const earlier = commands.slice(0, currentIndex).map(({ line }) => line)

  const currentEndMillis = commands[currentIndex + 1]?.atMillis ?? recording.endMillis
  const isInLastStep = atMillis + ScriptRecording.stepMillis >= currentEndMillis
  if (isInLastStep) return [...earlier, current.line]

  // The recording shows the result of a step from the step's beginning, so the current step counts as done.
  const stepsDone = Math.floor((atMillis - current.atMillis) / ScriptRecording.stepMillis) + 1
  if (current.line === "let it run") return [...earlier, ...deliveryRounds(stepsDone)]
  // The first step of an election is the timeout, and each further step is a round of deliveries.
  const candidate = /^(n\d+) is elected$/.exec(current.line)?.[1]
  if (candidate !== undefined) return [...earlier, `${candidate} times out`, ...deliveryRounds(stepsDone - 1)]
  return [...earlier, current.line]
}

/** Each of these commands delivers the messages in transit, but not the replies to them. */
const deliveryRounds = (count: number): ReadonlyArray<string> =>
  Array.from({ length: count }, () => "deliver everything")

/**
 * Translates a reader's action into commands of a script. `let it run` delivers messages until none is left,
 * so that the reader sees the consequences of the action.
 */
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
      // A timeout takes much longer than a message, so those in transit arrive first. Otherwise the last
      // messages of a crashed leader would arrive during the election, and make all nodes follow it again.
      return [
        "let it run",
        // Only this node has waited in vain. The others hear from their leader, if they have a healthy one.
        `${action.node} misses its heartbeats`,
        "deliver everything",
        `${action.node} times out`,
        "let it run"
      ]
    case "Heartbeat":
      return [`${action.node} sends heartbeats`, "let it run"]
    case "Flush":
      // The command needs a number. No step of a story begins 99 writes, so this finishes all pending ones.
      return [`${action.node} finishes 99 writes`, "let it run"]
  }
}
