/**
 * What the page shows, as the fragment of its address, so that a copied link opens the same run at the same
 * moment: `#two-leaders?at=1200`, or `#try?run=…` for a simulated cluster.
 */
import type { Recording } from "./recording/Recording.ts"
import * as SimulatedRun from "./recording/SimulatedRun.ts"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"

export type Address = StoryAddress | RunAddress

export interface StoryAddress {
  readonly _tag: "Story"
  readonly name: string
  /** The commands of a story that the reader has changed; none for the story as it is written. */
  readonly commands: ReadonlyArray<string>
  /** By default the moment that the first step describes. */
  readonly atMillis?: number
}

export interface RunAddress {
  readonly _tag: "Run"
  readonly run: SimulatedRun.Run
  readonly atMillis: number
  /** What {@link checkOf} was where the link was copied. */
  readonly check?: string
}

/**
 * Tells two runs apart: another version of effect-raft makes another run of the same seed and the same acts.
 * The last millisecond does not count, because the time in a link is rounded.
 */
export const checkOf = ({ flights }: Recording, atMillis: number): string => {
  const endMillis = Math.round(atMillis) - 1
  const sent = flights.filter(({ sentMillis }) => sentMillis < endMillis)
  return `${sent.length}.${Math.round(sent.reduce((sum, { sentMillis }) => sum + sentMillis, 0))}`
}

const runFromText = Schema.decodeUnknownOption(Schema.fromJsonString(SimulatedRun.Run))

export const format = (address: Address): string => {
  const fields = new URLSearchParams()
  if (address.atMillis !== undefined) fields.set("at", `${Math.round(address.atMillis)}`)
  if (address._tag === "Run") {
    fields.set("run", JSON.stringify(address.run))
    if (address.check !== undefined) fields.set("check", address.check)
  } else for (const command of address.commands) fields.append("do", command)
  return `#${address._tag === "Run" ? "try" : address.name}?${fields.toString()}`
}

/** `undefined` if the fragment is empty or was not made by {@link format}. */
export const parse = (fragment: string): Address | undefined => {
  const [name = "", query = ""] = fragment.replace(/^#/, "").split("?")
  const fields = new URLSearchParams(query)
  const atMillis = Math.max(0, Number(fields.get("at") ?? 0))
  if (name === "" || !Number.isFinite(atMillis)) return undefined
  if (name !== "try")
    return { _tag: "Story", name, commands: fields.getAll("do"), ...(fields.has("at") ? { atMillis } : {}) }
  const run = Option.getOrUndefined(runFromText(fields.get("run")))
  const check = fields.get("check")
  return run === undefined ? undefined : { _tag: "Run", run, atMillis, ...(check === null ? {} : { check }) }
}
