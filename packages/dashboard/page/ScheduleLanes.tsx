/**
 * The parts of `ScheduleDialog.tsx` that concern _lanes_. A lane holds the jobs of one name that have the
 * same key, such as those of one tenant.
 */
import type { BusiestLanes } from "@effect-raft/dashboard/internal/Contract"
import { useState } from "preact/hooks"
import { ActionButton } from "./ActionButton.tsx"
import { counted, formatCount, unambiguous } from "./format.ts"
import { usePolling } from "./polling.ts"
import type * as Request from "./request.ts"
import * as Schedule from "./scheduleRequests.ts"

/** The lanes in which the most jobs are waiting. A click on one filters the dialog by it. */
export const LaneRanking = (props: {
  /** `null` if the leader has not answered. */
  readonly busiest: BusiestLanes | null
  readonly selected: Schedule.Selector
  readonly onSelect: (name: string, lane: string) => void
}) => {
  const { busiest, onSelect, selected } = props
  return (
    <div class="methods ranking" role="group" aria-labelledby="ranking-title">
      <h3 id="ranking-title" class="soft">
        Most waiting jobs
      </h3>
      {busiest?.lanes.map(({ lane, name, waitingCount }) => (
        <button
          key={JSON.stringify([name, lane])}
          aria-current={name === selected.name && lane === selected.lane ? "true" : undefined}
          onClick={() => onSelect(name, lane)}
        >
          <span class="lane">{`${unambiguous(lane)} of ${name}`}</span> <b>{formatCount(waitingCount)}</b>
        </button>
      ))}
      <p class="soft">{explainRanking(busiest)}</p>
    </div>
  )
}

const explainRanking = (busiest: BusiestLanes | null): string => {
  if (busiest === null) return "Only the leader knows the lanes, and it does not answer."
  if (busiest.isPartial) return "There are too many lanes to compare all, so a longer one may be missing."
  return "Only jobs that are due are counted. Counts may be too low while a name or the whole schedule is paused."
}

/**
 * Cancels the jobs of the lane in the filter, after a confirmation. It is above the list of items, so that
 * the list's changes never move its buttons.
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
        <div class="confirmation">
          <CancellationWarning target={target} />
          <ActionButton class="harm" action={cancel}>
            Cancel its jobs
          </ActionButton>
        </div>
      )}
    </div>
  )
}

/** Says how many jobs a cancellation would remove. Unlike the ranking, it counts the jobs in every state. */
const CancellationWarning = ({ target }: { readonly target: Schedule.Lane }) => {
  const answer = usePolling(Schedule.readList, { ...target, limit: Schedule.maxItems })
  return <p>{`${describeCancellation(answer)} This cannot be undone.`}</p>
}

const describeCancellation = (answer: Request.Answer<Schedule.List> | undefined): string => {
  if (answer === undefined) return "Counting the jobs that will be removed…"
  if ("problem" in answer)
    return "Its jobs cannot be counted now. They will be removed, whatever their state."
  const { items } = answer.result
  if (items.length === Schedule.maxItems)
    return `It has at least ${counted(items.length, "job")}, and up to that many will be removed.`
  const count = items.filter(({ cancellable }) => cancellable).length
  return `${counted(count, "job")} will be removed, including any that are running or have failed.`
}
