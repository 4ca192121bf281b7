/**
 * What operators have paused in one state machine's schedule, and the forms that this takes in a snapshot's
 * metadata and in a status. `schedule/Pauses.ts` has the rules by which it changes.
 *
 * A _lane_ is a group of jobs with the same name and key, such as the deliveries to one tenant.
 *
 * Log entries and snapshots were designed before lanes, and identify what is paused by a single string, its
 * _stored name_. That of a command or job is its name. That of a lane is the JSON of its job's name and its
 * key, which a release without lanes keeps like any name that it doesn't know. No other file knows this.
 *
 * A snapshot therefore has the paused lanes in one of two fields:
 *
 * - Normally, `paused` lists their stored names among the others, which is where earlier releases look.
 * - While the whole schedule is paused, `paused` is "All" instead of a list, so they are in `pausedLanes`.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { PauseStatus } from "./RaftStatus.ts"
import type { Section } from "./SnapshotMeta.ts"

export interface PausedLane {
  /** The name of the job. */
  readonly name: string
  /** The key of the lane. */
  readonly lane: string
}

export interface PauseState {
  /** Whether the whole schedule is paused. */
  readonly isAll: boolean
  /** The commands and jobs that are paused by their names. It is empty while `isAll` is set. */
  readonly names: ReadonlyArray<string>
  /**
   * The lanes that have a pause of their own, which outlasts a pause of their job or of the whole schedule.
   */
  readonly lanes: ReadonlyArray<PausedLane>
  /**
   * Whether the leader's tasks (see `Leadership.ts`) are paused on their own. Only a restore sets this, and a
   * pause or resume of the whole schedule clears it.
   */
  readonly areTasksPaused: boolean
}

export const nothingPaused: PauseState = { isAll: false, names: [], lanes: [], areTasksPaused: false }

export const holdsBackTasks = (state: PauseState): boolean => state.isAll || state.areTasksPaused

/**
 * Whether there is a pause that a resume of the whole schedule would end, which is any but that of a lane.
 */
export const isPausedBeyondLanes = (state: PauseState): boolean =>
  holdsBackTasks(state) || state.names.length > 0

export const isAnythingPaused = (state: PauseState): boolean =>
  isPausedBeyondLanes(state) || state.lanes.length > 0

// --- stored names -------------------------------------------------------------------------------------

export const toStoredName = ({ lane, name }: PausedLane): string => JSON.stringify([name, lane])

const decodeNameAndKey = Schema.decodeUnknownOption(
  Schema.fromJsonString(Schema.Tuple([Schema.String, Schema.String]))
)

/** The lane with this stored name, or `undefined` if it is the name of a command or job. */
export const parseLane = (storedName: string): PausedLane | undefined => {
  const decoded = decodeNameAndKey(storedName)
  if (Option.isNone(decoded)) return undefined
  const [name, lane] = decoded.value
  return { name, lane }
}

// --- snapshots ----------------------------------------------------------------------------------------

/** The fields of a snapshot's metadata that record the pauses of one state machine. */
export type StoredPauses = Pick<Section, "paused" | "pausedLanes" | "tasksPaused">

export const toStored = ({ areTasksPaused, isAll, lanes, names }: PauseState): StoredPauses => {
  if (isAll) return { paused: "All", ...(lanes.length > 0 && { pausedLanes: lanes }) }
  const storedNames = [...names, ...lanes.map(toStoredName)]
  return {
    ...(storedNames.length > 0 && { paused: storedNames }),
    ...(areTasksPaused && { tasksPaused: true })
  }
}

export const fromStored = ({
  paused = [],
  pausedLanes = [],
  tasksPaused = false
}: StoredPauses): PauseState => {
  if (paused === "All") return { ...nothingPaused, isAll: true, lanes: pausedLanes }
  return {
    isAll: false,
    names: paused.filter((storedName) => parseLane(storedName) === undefined),
    lanes: paused.map(parseLane).filter((lane) => lane !== undefined),
    areTasksPaused: tasksPaused
  }
}

// --- reports ------------------------------------------------------------------------------------------

/** A status leaves out each field that has nothing to report. */
export const toStatus = ({ areTasksPaused, isAll, lanes, names }: PauseState): PauseStatus => ({
  ...(isAll && { paused: "All" }),
  ...(names.length > 0 && { paused: names }),
  ...(lanes.length > 0 && { pausedLanes: lanes }),
  ...(areTasksPaused && { tasksPaused: true })
})

/** Lists the pauses for the node's log. It leaves out the keys of lanes, which may be personal data. */
export const describe = ({ areTasksPaused, isAll, lanes, names }: PauseState): string => {
  const parts = isAll ? ["all items"] : [...names]
  if (areTasksPaused) parts.push("the leader's tasks")
  const jobsWithPausedLanes = new Set(lanes.map(({ name }) => name))
  for (const name of jobsWithPausedLanes) parts.push(`lanes of ${name}`)
  return parts.join(", ")
}
