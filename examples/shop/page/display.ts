/**
 * What the page says about seats and failed clicks. All of it is computed from the live answers, so that a
 * message goes away when it is no longer true.
 */
import type { ApiError } from "@effect-raft/web/ApiError"
import type { NotHeld, Seat, SeatTaken } from "../src/contract.ts"

/** A row of the `Seats` query. Only the optimistic updates in `atoms.ts` set `isPending`. */
export type TakenSeat = typeof Seat.Type & { readonly isPending?: boolean }

/** The ways in which a seat can look. Each key is also a class in `style.css`. */
export const labels = {
  free: "Free",
  pending: "Not confirmed",
  mine: "Your hold",
  paying: "Not paid yet",
  bought: "Your ticket",
  held: "Held",
  sold: "Sold"
}
type Look = keyof typeof labels

export const toLook = (takenSeats: ReadonlyArray<TakenSeat>, seat: string): Look => {
  const taken = takenSeats.find((each) => each.seat === seat)
  if (taken === undefined) return "free"
  if (taken.isPending) return "pending"
  if (taken.status === "sold") return taken.isMine ? "bought" : "sold"
  // Somebody else's payment may still fail, so their seat is only held.
  if (!taken.isMine) return "held"
  return taken.status === "paying" ? "paying" : "mine"
}

/** Says where the guest's own seats stand. */
export const summarize = (takenSeats: ReadonlyArray<TakenSeat>): string => {
  const describe = (look: Look, opening: string) => {
    const names = takenSeats.map(({ seat }) => seat).filter((seat) => toLook(takenSeats, seat) === look)
    return names.length > 0 ? [`${opening} ${names.join(", ")}.`] : []
  }
  const sentences = [
    ...describe("pending", "Waiting for the shop to confirm"),
    ...describe("mine", "You are holding"),
    ...describe("paying", "Processing your payment for"),
    ...describe("bought", "You have bought")
  ]
  return sentences.length > 0 ? sentences.join(" ") : "Pick a seat, and we hold it for ten minutes."
}

/** A click whose command has failed. `error` is undefined after a defect. */
export interface Failure {
  readonly seat: string
  readonly goal: "held" | "bought"
  readonly error: SeatTaken | NotHeld | ApiError | undefined
}

/** Only a declared error, or the outcome "none", proves that a command has had no effect. */
export const mayHaveBought = ({ error, goal }: Failure): boolean =>
  goal === "bought" && (error === undefined || (error._tag === "ApiError" && error.outcome === "unknown"))

/** Keeps the latest failure of each seat, unless an earlier click may have bought that seat. */
export const addFailure = (all: ReadonlyArray<Failure>, failure: Failure): ReadonlyArray<Failure> => {
  const earlier = all.find(({ seat }) => seat === failure.seat)
  if (earlier !== undefined && mayHaveBought(earlier)) return all
  return [...all.filter((each) => each !== earlier), failure]
}

/** Whether the seat has changed so that there is nothing left to say about the failure. */
export const isOutdated = ({ error, goal }: Failure, look: Look): boolean => {
  if (look === "paying" || look === "bought") return true
  if (look === "mine") return goal === "held"
  return look === "free" && error?._tag === "SeatTaken"
}

export const describeFailure = ({ error, goal, seat }: Failure, look: Look, isConnected: boolean): string => {
  if (error?._tag === "SeatTaken" || error?._tag === "NotHeld") {
    if (look === "held" || look === "sold") return `Sorry, somebody else has taken ${seat}.`
    return `Sorry, ${seat} could not be ${goal}, because you were not holding it.`
  }
  if (error?.outcome === "none") return `Sorry, ${seat} could not be ${goal}. ${error.message}`
  if (isConnected)
    return `Your click was not confirmed, and the shop does not list ${seat} as ${goal} by you.`
  return `You may have ${goal} ${seat}. When the shop is back, this page shows whether you have.`
}
