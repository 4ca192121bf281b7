/**
 * Converts between what the learn page shows and the fragment of its URL, so that a copied link opens the
 * same thing at the same moment. A fragment has one of these forms:
 *
 * - `#two-leaders?at=1200` is a story, at 1200 ms of its recording. If the reader has changed the story,
 *   there is also one `do` parameter for each command.
 * - `#try?at=1200&run=…&check=…` is a simulated cluster. `run` is the JSON from which it can be repeated.
 */
import type { Recording } from "./recording/Recording.ts"
import * as SimulatedRun from "./recording/SimulatedRun.ts"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"

export type Address = StoryAddress | RunAddress

export interface StoryAddress {
  readonly _tag: "Story"
  readonly name: string
  /** All commands of a story that the reader has changed. Empty for the story as it is written. */
  readonly commands: ReadonlyArray<string>
  /** The time to show. The default is the moment that the story's first paragraph describes. */
  readonly atMillis?: number
}

/** The address of a simulated cluster. */
export interface RunAddress {
  readonly _tag: "Run"
  /** The seed, the settings, and the reader's actions with their times. */
  readonly run: SimulatedRun.Run
  readonly atMillis: number
  /** The result of {@link checksumOf} in the page from which the link was copied. */
  readonly check?: string
}

/** In the fragment of a simulated cluster, this takes the place of a story's name. */
const simulationName = "try"

/**
 * A checksum of a simulation until `atMillis`: the number of messages sent, and the sum of their send times.
 * Another version of effect-raft may behave differently with the same seed and the same actions. The checksum
 * lets the page warn that a link no longer shows what its sender saw.
 */
export const checksumOf = ({ flights }: Recording, atMillis: number): string => {
  // The time in a link is rounded, so the two pages may disagree about the last millisecond. Leave it out.
  const endMillis = Math.round(atMillis) - 1
  const sent = flights.filter(({ sentMillis }) => sentMillis < endMillis)
  const sumOfSendTimes = sent.reduce((sum, { sentMillis }) => sum + sentMillis, 0)
  return `${sent.length}.${Math.round(sumOfSendTimes)}`
}

/** Returns the fragment for an address, including the leading `#`. */
export const format = (address: Address): string => {
  const fields = new URLSearchParams()
  if (address.atMillis !== undefined) fields.set("at", `${Math.round(address.atMillis)}`)
  if (address._tag === "Story") {
    for (const command of address.commands) fields.append("do", command)
    return `#${address.name}?${fields.toString()}`
  }
  fields.set("run", JSON.stringify(address.run))
  if (address.check !== undefined) fields.set("check", address.check)
  return `#${simulationName}?${fields.toString()}`
}

const decodeRun = Schema.decodeUnknownOption(Schema.fromJsonString(SimulatedRun.Run))

/**
 * Returns `undefined` if the fragment has no name, or if its time or its run is invalid. It does not check
 * that a story exists or that its commands are valid; opening the story does that.
 */
export const parse = (fragment: string): Address | undefined => {
  const [name = "", query = ""] = fragment.replace(/^#/, "").split("?")
  const fields = new URLSearchParams(query)
  const atMillis = Math.max(0, Number(fields.get("at") ?? 0))
  if (name === "" || !Number.isFinite(atMillis)) return undefined

  if (name !== simulationName)
    return { _tag: "Story", name, commands: fields.getAll("do"), ...(fields.has("at") ? { atMillis } : {}) }

  const run = Option.getOrUndefined(decodeRun(fields.get("run")))
  if (run === undefined) return undefined
  const check = fields.get("check")
  return { _tag: "Run", run, atMillis, ...(check === null ? {} : { check }) }
}
