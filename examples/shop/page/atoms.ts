/** The page's connection to the shop: one WebSocket, with live queries and commands as atoms. */
import { MachineAtoms } from "@effect-raft/web"
import { contract } from "../src/contract.ts"

/** Repeats the request while the server restarts or has no leader. */
const request = async (method: string, path: string): Promise<Response> => {
  const response = await fetch(path, { method, signal: AbortSignal.timeout(10_000) }).catch(console.warn)
  if (response?.ok) return response
  await new Promise((resolve) => setTimeout(resolve, 1000))
  return request(method, path)
}

// The socket is authenticated when it opens, so the cookie must be there first.
const [listed] = await Promise.all([request("GET", "/servers"), request("PUT", "/session")])
// The browser sends the cookie only to this host.
const servers = ((await listed.json()) as Array<string>).filter(
  (url) => new URL(url).hostname === location.hostname
)
const urls = [...new Set([location.origin, ...servers])].map((url) => `${url}/shop`)

export const shop = MachineAtoms.make(contract, { urls })

// Optimistic updates: the page shows the result at once, and takes it back if the command fails.
// They also run on newer answers, in which somebody else may have the seat.
export const holdSeat = shop.command("Hold", ({ seat }, update) =>
  update("Seats", {}, (seats) =>
    seats.some((each) => each.seat === seat) ? seats : [...seats, { seat, status: "held", isMine: true }]
  )
)
export const buySeat = shop.command("Checkout", ({ seat }, update) =>
  update("Seats", {}, (seats) =>
    seats.map((each) => (each.seat === seat && each.isMine ? { ...each, status: "paying" } : each))
  )
)

/** Ends the session, and starts that of a new guest. Run it in `shop.reconnect`. */
export const logOut = () => request("DELETE", "/session").then(() => request("PUT", "/session"))
