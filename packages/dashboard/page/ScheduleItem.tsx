/** One timer, job or cron in the list of `ScheduleDialog.tsx`, with the buttons that retry or cancel it. */
import type { ScheduledItem } from "@effect-raft/core/RaftNode"
import { useState } from "preact/hooks"
import { ActionButton } from "./ActionButton.tsx"
import { asSentence, counted, inShortTime, unambiguous } from "./format.ts"
import { usePolling } from "./polling.ts"
import type * as Request from "./request.ts"
import * as Schedule from "./scheduleRequests.ts"
import * as state from "./state.ts"

interface ItemProps {
  readonly item: ScheduledItem
  /** Filters the list by the item's lane. */
  readonly onShowLane: (lane: string) => void
  readonly showChange: Schedule.ShowChange
}

const describeTiming = (item: ScheduledItem): string => {
  // For a failed item, `dueMillis` is when it failed. The age is negative if the item is not due yet.
  const ageMillis = state.ageOf(item.dueMillis)
  if (item.state === "Failed") return `failed ${inShortTime(Math.max(0, ageMillis))} ago`
  if (item.state === "Running") return "running"
  if (item.paused) return "paused"
  if (item.state === "Throttled") return "throttled"
  return ageMillis < 0 ? `in ${inShortTime(-ageMillis)}` : "due"
}

/**
 * One line of the list, which can be expanded. `Details` polls the server, so it is mounted only while it is
 * visible.
 */
export const ItemRow = (props: ItemProps & { readonly isOpen: boolean; readonly onToggle: () => void }) => {
  const { isOpen, item, onShowLane, onToggle, showChange } = props
  return (
    <details open={isOpen}>
      <summary
        onClick={(event) => {
          event.preventDefault()
          onToggle()
        }}
      >
        <span class="label">
          <b>{item.name}</b>{" "}
          <span class="soft">{item.cron ?? (item.key !== null && unambiguous(item.key))}</span>{" "}
          <span class="soft">{item.lastError?.replaceAll(/\s+/g, " ")}</span>
        </span>
        {item.lane !== undefined && <span class="lane">{`lane ${unambiguous(item.lane)}`}</span>}
        <span class={item.state === "Failed" ? "bad" : "soft"}>{describeTiming(item)}</span>
      </summary>
      {isOpen && <Details item={item} onShowLane={onShowLane} showChange={showChange} />}
    </details>
  )
}

const formatPayload = (answer: Request.Answer<Schedule.Details> | undefined): string => {
  if (answer === undefined) return "…"
  if ("problem" in answer) return asSentence(answer.problem)
  const { item } = answer.result
  if (item === null) return "The item is gone."
  return item.payload === null
    ? "This node's release cannot decode it."
    : JSON.stringify(item.payload, undefined, 2)
}

/**
 * An item's buttons, last error and payload. The list lacks payloads, so this reads the item separately. The
 * buttons come first, so that the payload does not move them when it arrives.
 */
const Details = ({ item, onShowLane, showChange }: ItemProps) => {
  const { attempts, id, kind, lane, lastError } = item
  const answer = usePolling(Schedule.readDetails, id)
  const cancel = item.state === "Failed" ? Schedule.cancelFailed : Schedule.cancel
  // A cancellation cannot be undone, so its first button only reveals a second one.
  const [isConfirmingCancel, setConfirmingCancel] = useState(false)
  return (
    <div class="inside">
      <div class="answers">
        <p class="soft">{`${kind} ${id}${attempts > 0 ? `, ${counted(attempts, "attempt")}` : ""}`}</p>
        {lane !== undefined && <button onClick={() => onShowLane(lane)}>Show its lane</button>}
        {(item.cancellable || item.state === "Failed") && (
          <button
            class="harm"
            aria-expanded={isConfirmingCancel}
            onClick={() => setConfirmingCancel(!isConfirmingCancel)}
          >
            Cancel item…
          </button>
        )}
        {item.state === "Failed" && (
          <ActionButton class="main" action={() => showChange(Schedule.retry(item))}>
            Retry
          </ActionButton>
        )}
      </div>
      {isConfirmingCancel && (
        <div class="answers">
          <p>It will never run. This cannot be undone.</p>
          <ActionButton class="harm" action={() => showChange(cancel(item))}>
            Cancel it
          </ActionButton>
        </div>
      )}
      {lastError !== null && (
        <>
          <b>Last error</b>
          <pre>{lastError}</pre>
        </>
      )}
      <b>Payload</b>
      <pre>{formatPayload(answer)}</pre>
    </div>
  )
}
