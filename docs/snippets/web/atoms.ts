import { MachineAtoms } from "@effect-raft/web"
import { contract } from "./contract.ts"

export const shop = MachineAtoms.make(contract, { urls: ["/shop"] })

export const heldSeats = shop.live("HeldSeats", {})

export const holdSeat = shop.command("Hold", ({ seat }, update) =>
  update("HeldSeats", {}, (seats) => (seats.includes(seat) ? seats : [...seats, seat]))
)
