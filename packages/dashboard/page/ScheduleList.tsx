/** The list of items in `ScheduleDialog.tsx`: how a page of it is read, and how it is shown. */
import type { ScheduledItem } from "@effect-raft/core/RaftNode"
import { useEffect, useState } from "preact/hooks"
import { asSentence, counted } from "./format.ts"
import { usePolling } from "./polling.ts"
import type * as Request from "./request.ts"
import { ItemRow } from "./ScheduleItem.tsx"
import * as Schedule from "./scheduleRequests.ts"

const pageSize = 50

interface Page {
  /** The first page has the index 0. */
  readonly index: number
  /** How many items are on the earlier pages. */
  readonly skipped: number
  readonly items: ReadonlyArray<ScheduledItem>
  readonly hasNext: boolean
  /** The answer from which `items` are taken, or `undefined` until it has arrived. */
  readonly answer: Request.Answer<Schedule.List> | undefined
}

/**
 * Polls the current page. The server lists items only from the beginning, so this reads the earlier pages
 * too, and drops them. It also reads one item beyond the page, to learn whether there is a next one.
 */
export const usePage = (
  query: Schedule.Selector & { readonly state: Schedule.ListedState },
  changeCount: number
): { readonly page: Page; readonly turnTo: (index: number) => void } => {
  const [index, turnTo] = useState(0)
  const skipped = index * pageSize
  const end = skipped + pageSize
  const limit = Math.min(end + 1, Schedule.maxItems)
  const answer = usePolling(Schedule.readList, { ...query, limit }, changeCount)
  const hasResult = answer !== undefined && "result" in answer
  const listed = hasResult ? answer.result.items : []

  // When the items of this page are gone, go to what is now the last page.
  useEffect(() => {
    const lastIndex = Math.max(0, Math.ceil(listed.length / pageSize) - 1)
    if (hasResult && index > lastIndex) turnTo(lastIndex)
  }, [answer])

  const page = { index, skipped, items: listed.slice(skipped, end), hasNext: listed.length > end, answer }
  return { page, turnTo }
}

/** The item that the user has opened, with the page and the number of changes at that moment. */
interface OpenItem {
  readonly id: string
  readonly page: Page
  readonly changeCount: number
}

/**
 * Whether the item has left the list since the user tried a change. That change may have removed it, although
 * its answer was lost.
 */
const isGoneAfterChange = (opened: OpenItem, { answer }: Page, changeCount: number): boolean => {
  if (changeCount === opened.changeCount || answer === undefined || "problem" in answer) return false
  return !answer.result.items.some(({ id }) => id === opened.id)
}

/**
 * While an item is open, this keeps showing the page as it was at the click. Otherwise the item's buttons
 * would move whenever an earlier timer fires.
 */
export const ItemList = (props: {
  readonly page: Page
  readonly changeCount: number
  readonly isFilteredByName: boolean
  readonly onShowLane: (name: string, lane: string) => void
  readonly showChange: Schedule.ShowChange
}) => {
  const { changeCount } = props
  const [opened, setOpened] = useState<OpenItem>()
  const open = opened === undefined || isGoneAfterChange(opened, props.page, changeCount) ? undefined : opened
  const page = open?.page ?? props.page
  const { answer, items } = page
  if (answer === undefined) return null
  if ("problem" in answer) return <p class="bad">{asSentence(answer.problem)}</p>
  const { leaderProblem } = answer.result
  return (
    <>
      {leaderProblem !== undefined && (
        <p class="bad">
          {`This list is not from the leader, so it cannot show which jobs are running or throttled. ${asSentence(leaderProblem)}`}
        </p>
      )}
      {items.map((item) => (
        <ItemRow
          key={item.id}
          item={item}
          isOpen={item.id === open?.id}
          onToggle={() => setOpened(item.id === open?.id ? undefined : { id: item.id, page, changeCount })}
          onShowLane={(lane) => props.onShowLane(item.name, lane)}
          showChange={props.showChange}
        />
      ))}
      {items.length === 0 && <p class="soft none">No items match.</p>}
      {answer.result.items.length === Schedule.maxItems && (
        <p class="soft none">
          The list is limited to the first {counted(Schedule.maxItems, "item")}.
          {!props.isFilteredByName && " Choose a name to see later items."}
        </p>
      )}
    </>
  )
}
