/**
 * The parts of `ScheduleDialog.tsx` that concern _lanes_. A lane holds the jobs of one name that have the
 * same key, such as those of one tenant.
 */
import { useState } from "preact/hooks"
import { ActionButton } from "./ActionButton.tsx"
import { unambiguous } from "./format.ts"
import * as Schedule from "./scheduleRequests.ts"

/**
 * Cancels the jobs of the lane in the filter, after a confirmation. It is above everything that a server's
 * answer can change, so that its buttons never move.
 */
export const CancelLane = (props: {
  readonly target: Schedule.Lane
  readonly showChange: Schedule.ShowChange
}) => {
  const { showChange, target } = props
  const [isConfirming, setConfirming] = useState(false)
  const cancel = async () => {
    const problem = await showChange(Schedule.cancelLane(target))
    if (problem === undefined) setConfirming(false)
    return problem
  }
  return (
    <div class="lane-actions">
      <div class="answers">
        <p class="soft lane">{`Lane ${unambiguous(target.lane)} of ${target.name}`}</p>
        <button class="harm" aria-expanded={isConfirming} onClick={() => setConfirming(!isConfirming)}>
          Cancel the lane…
        </button>
      </div>
      {isConfirming && (
        <div class="answers">
          <p>Its cancellable jobs will be removed, whatever their state. This cannot be undone.</p>
          <ActionButton class="harm" action={cancel}>
            Cancel its jobs
          </ActionButton>
        </div>
      )}
    </div>
  )
}
