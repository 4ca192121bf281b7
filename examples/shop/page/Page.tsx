import type { ApiError } from "@effect-raft/web/ApiError"
import { useAtomValue } from "@effect/atom-react"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import { useEffect, useState } from "react"
import type { NotHeld, Seat, SeatTaken } from "../src/contract.ts"
import { buySeat, holdSeat, logIn, logOut, shop } from "./atoms.ts"

/** The names of all seats, from A1 to E8. */
const hall = ["A", "B", "C", "D", "E"].flatMap((row) =>
  Array.from({ length: 8 }, (_, index) => `${row}${index + 1}`)
)

/** The ways in which a seat can look. Each key is also a class in `style.css`. */
const labels = { free: "Free", mine: "Your hold", held: "Held", bought: "Your ticket", sold: "Sold" }

/** The `Seats` query lists only seats that are taken, so `taken` is undefined for a free one. */
const toLook = (taken: typeof Seat.Type | undefined) => {
  if (taken === undefined) return "free"
  if (taken.status === "held") return taken.isMine ? "mine" : "held"
  return taken.isMine ? "bought" : "sold"
}

const toMessage = (
  exit: Exit.Exit<unknown, SeatTaken | NotHeld | ApiError>,
  seat: string,
  successMessage: string
) => {
  if (Exit.isSuccess(exit)) return successMessage
  const error = Option.getOrUndefined(Exit.findErrorOption(exit))
  if (error?._tag === "SeatTaken" || error?._tag === "NotHeld")
    return `Sorry, ${seat} is no longer available.`
  // "none" means that the command has had no effect. After any other failure, it may have had one.
  if (error?.outcome === "none") return error.message
  return `The shop does not answer. When it is back, the plan shows whether you have ${seat}.`
}

/** Pending commands live only in this tab, so the browser asks before it closes or reloads the tab. */
const useUnloadWarning = () => {
  const hasPendingCommands = useAtomValue(shop.pendingCommands) > 0
  useEffect(() => {
    if (!hasPendingCommands) return undefined
    const warn = (event: BeforeUnloadEvent) => event.preventDefault()
    window.addEventListener("beforeunload", warn)
    return () => window.removeEventListener("beforeunload", warn)
  }, [hasPendingCommands])
}

export const Page = () => {
  const answer = useAtomValue(shop.live("Seats", {}))
  // The seats and the orders come from the same state of the shop, so they always agree.
  const orders = AsyncResult.getOrElse(useAtomValue(shop.live("Orders", {})), () => [])
  const isConnected = useAtomValue(shop.isConnected)
  const hold = useAtomValue(holdSeat)
  const buy = useAtomValue(buySeat)
  const reconnect = useAtomValue(shop.reconnect)
  const [message, setMessage] = useState("Pick a seat. It is yours for ten minutes.")
  useUnloadWarning()

  if (AsyncResult.isFailure(answer)) {
    const isDenied = Option.exists(
      AsyncResult.error(answer),
      ({ status }) => status === 401 || status === 403
    )
    if (!isDenied) return <p role="alert">The seats cannot be loaded. Try reloading the page.</p>
    return (
      <p role="alert">
        Your session has ended. <button onClick={() => void reconnect(logIn)}>Start again</button>
      </p>
    )
  }

  const takenSeats = AsyncResult.getOrElse(answer, () => [])
  const myHolds = takenSeats.filter((taken) => toLook(taken) === "mine")

  const onHold = async (seat: string) => {
    const exit = await hold({ seat })
    setMessage(toMessage(exit, seat, `${seat} is yours for ten minutes.`))
  }
  const onLogOut = () => reconnect(logOut).then(() => setMessage("You are now a new guest."))
  const onBuy = async () => {
    const purchases = myHolds.map(async ({ seat }) => {
      const exit = await buy({ seat })
      return toMessage(exit, seat, `You have ordered ${seat}.`)
    })
    const messages = await Promise.all(purchases)
    setMessage(messages.join(" "))
  }

  return (
    <>
      <header>
        <h1>The Quorum Trio</h1>
        <p>Tonight at eight. The show goes on if one of them drops out.</p>
      </header>
      <p id="stage">STAGE</p>
      <div id="hall" role="group" aria-label="Seats">
        {hall.map((seat) => {
          const look = toLook(takenSeats.find((taken) => taken.seat === seat))
          return (
            <button
              key={seat}
              className={look}
              aria-label={`${seat}, ${labels[look].toLowerCase()}`}
              disabled={look !== "free" || AsyncResult.isInitial(answer)}
              onClick={() => void onHold(seat)}
            >
              {seat}
            </button>
          )
        })}
      </div>
      <ul>
        {Object.entries(labels).map(([look, label]) => (
          <li key={look}>
            <span className={look} />
            {label}
          </li>
        ))}
      </ul>
      <div id="order">
        <span role="status">{message}</span>
        <button id="buy" className="mine" disabled={myHolds.length === 0} onClick={() => void onBuy()}>
          {myHolds.length > 1 ? `Buy ${myHolds.length} seats` : "Buy"}
        </button>
      </div>
      <div id="orders">
        {orders.map(({ orderId, seat, status }) =>
          status === "failed" ? (
            <p key={orderId} role="alert">
              The payment of order {orderId} has failed, so {seat} was released.
            </p>
          ) : (
            <p key={orderId} className="ticket">
              Order {orderId}: seat {seat}, {status}
            </p>
          )
        )}
      </div>
      <footer>
        <p role="status">{isConnected ? "Live" : "Connecting…"}</p>
        <button onClick={() => void onLogOut()}>Log out</button>
      </footer>
    </>
  )
}
