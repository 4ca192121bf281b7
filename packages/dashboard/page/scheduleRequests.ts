/**
 * The HTTP requests with which `ScheduleDialog.tsx` reads and changes a schedule. They keep no state.
 *
 * Changes go to the leader. The result of a change is a sentence for the user that says what was done, and to
 * what. A change that has found nothing to do counts as failed, and its `problem` says why.
 */
import type { ResumeResult, ScheduledItem, ScheduledItemDetails } from "@effect-raft/core/RaftNode"
import { counted, unambiguous } from "./format.ts"
import * as Request from "./request.ts"

/** The whole schedule of a state machine, the items with one name, or one lane of that name. */
export interface Selector {
  readonly machine: string
  readonly name?: string
  readonly lane?: string
}
export type Lane = Required<Selector>

export const isLane = (selector: Selector): selector is Lane =>
  selector.name !== undefined && selector.lane !== undefined

/** The most items that one request lists, and the most jobs that one request cancels. */
export const maxItems = 10_000

/** The states by which a list can be filtered. "Pending" includes the running jobs. */
export type ListedState = Exclude<ScheduledItem["state"], "Running">

export interface List {
  readonly items: ReadonlyArray<ScheduledItem>
  /** Why the leader has not supplied the list. If this is set, no job is listed as running or throttled. */
  readonly leaderProblem?: string
}

/**
 * Lists the first items, by due time. Only the leader knows which jobs are running or throttled. But the node
 * that serves the page may be unable to reach the leader's HTTP port, and is then asked itself.
 */
export const readList = async (
  query: Selector & { readonly state?: ListedState; readonly limit: number }
): Promise<Request.Answer<List>> => {
  const parameters = { ...query, limit: `${query.limit}` }
  const fromLeader = await Request.get<List>("/leader/schedule", parameters)
  if ("result" in fromLeader) return fromLeader
  const fromThisNode = await Request.get<List>("/schedule", parameters)
  if ("problem" in fromThisNode) return fromThisNode
  return { result: { items: fromThisNode.result.items, leaderProblem: fromLeader.problem } }
}

/** `item` is `null` if it is no longer in the schedule. */
export type Details = { readonly item: ScheduledItemDetails | null }

export const readDetails = (id: string): Promise<Request.Answer<Details>> =>
  Request.get("/schedule/item", { id })

/** A change that has been sent. */
export type Change = Promise<Request.Answer<string>>

/**
 * Sends a change. A problem begins with the change's `title`, because the user may have chosen another lane
 * or item by the time that it arrives.
 */
const send = async <Reply>(
  title: string,
  operation: string,
  body: object
): Promise<Request.Answer<Reply>> => {
  const answer = await Request.post<Reply>(`/leader/schedule/${operation}`, body)
  return "problem" in answer ? { ...answer, problem: `${title}: ${answer.problem}` } : answer
}

const describeItem = ({ id, name }: ScheduledItem): string => `${name} (${id})`

const changedMeanwhile = (item: ScheduledItem): Request.Failure => ({
  problem: `${describeItem(item)} has changed in the meantime, so nothing was done`
})

export const retry = async (item: ScheduledItem): Change => {
  const answer = await send<{ retried: boolean }>(`Retry ${describeItem(item)}`, "retry", { id: item.id })
  if ("problem" in answer) return answer
  return answer.result.retried
    ? { result: `${describeItem(item)} is pending again.` }
    : changedMeanwhile(item)
}

export const cancel = async (item: ScheduledItem): Change => {
  const answer = await send<{ cancelled: boolean }>(`Cancel ${describeItem(item)}`, "cancel", { id: item.id })
  if ("problem" in answer) return answer
  return answer.result.cancelled ? { result: `${describeItem(item)} was cancelled.` } : changedMeanwhile(item)
}

/** Unlike `cancel`, this spares an item that somebody has retried since the list was read. */
export const cancelFailed = async (item: ScheduledItem): Change => {
  const body = { action: "Cancel", ids: [item.id] }
  const answer = await send<{ count: number }>(`Cancel ${describeItem(item)}`, "failed", body)
  if ("problem" in answer) return answer
  return answer.result.count > 0 ? { result: `${describeItem(item)} was cancelled.` } : changedMeanwhile(item)
}

export const cancelLane = async (lane: Lane): Change => {
  const answer = await send<{ count: number }>(`Cancel ${describeSelector(lane)}`, "cancel-lane", lane)
  if ("problem" in answer) return answer
  const { count } = answer.result
  if (count === 0) return { problem: `No job can be cancelled in ${describeSelector(lane)}` }
  const done = `Cancelled ${counted(count, "job")} in ${describeSelector(lane)}.`
  return { result: count === maxItems ? `${done} Repeat it for the rest.` : done }
}

export const pause = async (selector: Selector): Change => {
  const answer = await send(`Pause ${describeSelector(selector)}`, "pause", selector)
  return "problem" in answer ? answer : { result: `Paused ${describeSelector(selector)}.` }
}

export const resume = async (selector: Selector): Change => {
  const answer = await send<Partial<ResumeResult>>(`Resume ${describeSelector(selector)}`, "resume", selector)
  if ("problem" in answer) return answer
  // A leader of an earlier release sends neither field.
  const { resumed = true, stillPaused = [] } = answer.result
  if (!resumed)
    return { problem: `Nothing was resumed, because ${describeSelector(selector)} was not paused` }
  const done = `Resumed ${describeSelector(selector)}.`
  const remaining = stillPaused.filter(({ machine }) => machine === selector.machine).flatMap(listPauses)
  return { result: remaining.length > 0 ? `${done} Still paused: ${remaining.join(", ")}.` : done }
}

const listPauses = ({ paused = [], pausedLanes = [] }: ResumeResult["stillPaused"][number]) => {
  const names = paused === "All" ? ["the whole schedule"] : paused
  return pausedLanes.length > 0 ? [...names, counted(pausedLanes.length, "lane")] : names
}

const describeSelector = ({ lane, name }: Selector): string => {
  if (name === undefined) return "the whole schedule"
  return lane === undefined ? name : `the lane ${unambiguous(lane)} of ${name}`
}

/**
 * Waits for a change, and shows its result in the dialog. Resolves to a sentence if the change has failed.
 */
export type ShowChange = (change: Change) => Promise<string | undefined>
