/**
 * How the page shows the seats. All of it is computed from the live answers, so that a message goes away when
 * it is no longer true.
 */
import type { Order, Seat } from "../src/contract.ts"

/** A row of the `Seats` query. Only the optimistic updates in `atoms.ts` set `isPending`. */
type TakenSeat = typeof Seat.Type & { readonly isPending?: boolean }

/** What the page knows about the shop. */
export interface View {
  readonly seats: ReadonlyArray<TakenSeat>
  readonly orders: ReadonlyArray<typeof Order.Type>
  readonly isConnected: boolean
}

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
  const describe = (look: Look, opening: string, advice = "") => {
    const names = takenSeats.map(({ seat }) => seat).filter((seat) => toLook(takenSeats, seat) === look)
    return names.length > 0 ? [`${opening} ${names.join(", ")}.${advice}`] : []
  }
  const sentences = [
    ...describe("pending", "Waiting for the shop to confirm"),
    ...describe("mine", "You are holding", " Click a seat again to give it back."),
    ...describe("paying", "Processing your payment for"),
    ...describe("bought", "You have bought")
  ]
  return sentences.length > 0 ? sentences.join(" ") : "Pick a seat, and we hold it for ten minutes."
}
