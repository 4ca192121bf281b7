/** The button of `ScheduleDialog.tsx` that pauses or resumes a lane, a name or the whole schedule. */
import type { MachineStatus } from "@effect-raft/core/RaftNode"
import { ActionButton } from "./ActionButton.tsx"
import * as Schedule from "./scheduleRequests.ts"

export const PauseButton = (props: {
  readonly status: MachineStatus
  /** What the dialog's filter selects. */
  readonly selector: Schedule.Selector
  readonly showChange: Schedule.ShowChange
}) => {
  const { selector, showChange, status } = props
  const target = chooseTarget(status, selector)
  const label = Schedule.isLane(target) ? "the lane" : (target.name ?? "all")
  return isPaused(status, target) ? (
    <ActionButton action={() => showChange(Schedule.resume(target))}>{`Resume ${label}`}</ActionButton>
  ) : (
    <ActionButton action={() => showChange(Schedule.pause(target))}>{`Pause ${label}`}</ActionButton>
  )
}

/**
 * While the whole schedule is paused, a single name cannot be resumed, so the button resumes the whole
 * schedule instead. The pause of a lane is independent of other pauses.
 */
const chooseTarget = (status: MachineStatus, selector: Schedule.Selector): Schedule.Selector => {
  if (Schedule.isLane(selector)) return selector
  return status.schedule.paused === "All" ? { machine: selector.machine } : selector
}

const isPaused = (status: MachineStatus, target: Schedule.Selector): boolean => {
  if (Schedule.isLane(target)) return listPausedLanes(status, target.name).includes(target.lane)
  const { paused = [], tasksPaused = false } = status.schedule
  if (paused === "All") return true
  if (target.name !== undefined) return paused.includes(target.name)
  // A restore from a backup can pause the leader's background tasks while the schedule keeps running. Only a
  // resume of the whole schedule restarts them, so the button must offer that.
  return tasksPaused
}

/** The keys of the paused lanes of one name. A key is `null` if the status hides the application's data. */
export const listPausedLanes = (status: MachineStatus, name: string): ReadonlyArray<string> => {
  const { pausedLanes = [] } = status.schedule
  return pausedLanes
    .filter((paused) => paused.name === name)
    .map(({ lane }) => lane)
    .filter((key) => key !== null)
}
