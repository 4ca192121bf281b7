/**
 * The _notices_ beside the button "Buy": a click has failed, a hold has ended, or a payment was declined. A
 * seat has at most one. It stays until the guest's next click, or until the shop's answers make it untrue.
 */
import type { ApiError } from "@effect-raft/web/ApiError"
import type { NotHeld, SeatTaken } from "../src/contract.ts"
import { toLook, type View } from "./display.ts"

/** What the guest wants for a seat. */
export type Goal = "held" | "bought" | "given back"
export type ClickError = SeatTaken | NotHeld | ApiError

interface Notice {
  readonly seat: string
  readonly goal: Goal
  readonly reason: "taken" | "notHeld" | "refused" | "inDoubt" | "notConfirmed" | "holdEnded" | "declined"
  /** Why the shop has refused. */
  readonly message?: string
}

/** The notices, and the view with which they were last compared. */
export interface State {
  readonly view: View
  readonly notices: ReadonlyArray<Notice>
}

/** A new page has no notices. Its list of orders shows the payments that were declined earlier. */
export const start = (view: View): State => ({ view, notices: [] })

/** Takes in a new view, and adds a notice for each seat that the guest has lost since the previous one. */
export const observe = ({ notices, view: before }: State, view: View): State => {
  const endedHolds = before.seats
    .filter(({ seat }) => toLook(before.seats, seat) === "mine")
    .filter(({ seat }) => ["free", "held", "sold"].includes(toLook(view.seats, seat)))
    .map(({ seat }): Notice => ({ seat, goal: "held", reason: "holdEnded" }))
  const hadFailed = (id: number) => before.orders.some((old) => old.orderId === id && old.status === "failed")
  const declined = view.orders
    .filter(({ orderId, status }) => status === "failed" && !hadFailed(orderId))
    .map(({ seat }): Notice => ({ seat, goal: "held", reason: "declined" }))
  return settle(view, [...notices, ...endedHolds, ...declined])
}

/** Adds a failed click. `error` is undefined after a defect. */
export const addFailure = (state: State, seat: string, goal: Goal, error: ClickError | undefined): State => {
  // A second attempt that has failed must not hide that the first may have bought the seat.
  if (state.notices.some((notice) => notice.seat === seat && mayHaveBought(notice))) return state
  return settle(state.view, [...state.notices, { seat, goal, ...explain(error) }])
}

/** A new click clears the notices, except about a purchase that is still in doubt. */
export const dismiss = ({ notices, view }: State): State => ({ view, notices: notices.filter(mayHaveBought) })

const mayHaveBought = ({ goal, reason }: Notice) => goal === "bought" && reason === "inDoubt"

/** Only a declared error, or the outcome "none", proves that a command has had no effect. */
const explain = (error: ClickError | undefined): Pick<Notice, "reason" | "message"> => {
  if (error?._tag === "SeatTaken") return { reason: "taken" }
  if (error?._tag === "NotHeld") return { reason: "notHeld" }
  return error?.outcome === "none" ? { reason: "refused", message: error.message } : { reason: "inDoubt" }
}

/**
 * Keeps the latest notice of each seat unless it is outdated, and ends all doubt once the shop answers. Both
 * are for good: a notice that was only hidden or reworded would return with the next change or outage.
 */
const settle = (view: View, notices: ReadonlyArray<Notice>): State => {
  const latest = new Map(notices.map((notice) => [notice.seat, notice]))
  const endDoubt = (notice: Notice): Notice =>
    view.isConnected && notice.reason === "inDoubt" ? { ...notice, reason: "notConfirmed" } : notice
  return { view, notices: [...latest.values()].filter((notice) => !isOutdated(notice, view)).map(endDoubt) }
}

const isOutdated = ({ goal, reason, seat }: Notice, view: View): boolean => {
  const look = toLook(view.seats, seat)
  if (look === "pending") return false
  if (goal === "given back") return look !== "mine"
  if (look === "paying" || look === "bought") return true
  if (look === "mine") return goal === "held"
  return look === "free" && reason === "taken"
}

export const describe = ({ goal, message, reason, seat }: Notice, view: View): string => {
  switch (reason) {
    case "taken":
    case "notHeld":
      return ["held", "sold"].includes(toLook(view.seats, seat))
        ? `Sorry, somebody else has taken ${seat}.`
        : `Sorry, ${seat} could not be ${goal}, because you were not holding it.`
    case "refused":
      return `Sorry, ${seat} could not be ${goal}. ${message}`
    case "inDoubt":
      return `You may have ${goal} ${seat}. When the shop is back, this page shows whether you have.`
    case "notConfirmed":
      return `Your click was not confirmed, and the shop does not list ${seat} as ${goal} by you.`
    case "holdEnded":
      return `Your hold on ${seat} has ended. Its ten minutes are over, or you gave it back in another tab.`
    case "declined":
      return `Your payment for ${seat} was declined, so the seat was released.`
  }
}
