import { useAtomValue } from "@effect/atom-react"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import { useEffect, useState } from "react"
import type { Order } from "../src/contract.ts"
import { buySeat, holdSeat, logIn, logOut, shop } from "./atoms.ts"
import * as Display from "./display.ts"

/** The names of all seats, from A1 to E8. */
const hall = ["A", "B", "C", "D", "E"].flatMap((row) =>
  Array.from({ length: 8 }, (_, index) => `${row}${index + 1}`)
)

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
  const reconnect = useAtomValue(shop.reconnect)
  useUnloadWarning()

  // There is no answer at the start, or after a logout. A plan would then show sold seats as free.
  if (AsyncResult.isInitial(answer))
    return (
      <p role="status">
        Connecting… <span className="late">The shop has not answered yet. This page keeps trying.</span>
      </p>
    )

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

  const onLogOut = () => {
    if (confirm("A guest cannot log in again, so you will lose all your tickets. Log out anyway?"))
      void reconnect(logOut)
  }

  return (
    <>
      <header>
        <h1>The Quorum Trio</h1>
        <p>Tonight at eight. The show goes on if one of them drops out.</p>
      </header>
      <p id="stage">STAGE</p>
      <Booking takenSeats={answer.value} />
      <Orders orders={orders} />
      <footer>
        <button disabled={!isConnected} onClick={onLogOut}>
          Log out
        </button>
      </footer>
    </>
  )
}

/** The seat plan, and below it the messages and the button to buy. */
const Booking = ({ takenSeats }: { takenSeats: ReadonlyArray<Display.TakenSeat> }) => {
  const isConnected = useAtomValue(shop.isConnected)
  const commands = { held: useAtomValue(holdSeat), bought: useAtomValue(buySeat) }
  const [failures, setFailures] = useState<ReadonlyArray<Display.Failure>>([])
  const lookOf = (seat: string) => Display.toLook(takenSeats, seat)
  // This includes pending holds. Commands run in order, so a purchase need not wait for its hold's reply.
  const myHolds = takenSeats.filter(({ isMine, status }) => isMine && status === "held")

  // Forget an outdated failure. If it were only hidden, it could return when its seat changes again.
  const currentFailures = failures.filter((failure) => !Display.isOutdated(failure, lookOf(failure.seat)))
  if (currentFailures.length < failures.length) setFailures(currentFailures)

  const send = async (seat: string, goal: Display.Failure["goal"]) => {
    // A new click clears the messages, except about a purchase that is still in doubt.
    setFailures((all) => (isConnected ? [] : all.filter(Display.mayHaveBought)))
    const exit: Exit.Exit<unknown, Display.Failure["error"]> = await commands[goal]({ seat })
    if (Exit.isSuccess(exit)) return
    const error = Option.getOrUndefined(Exit.findErrorOption(exit))
    setFailures((all) => Display.addFailure(all, { seat, goal, error }))
  }
  const onBuy = () => {
    for (const { seat } of myHolds) void send(seat, "bought")
  }

  return (
    <>
      <div id="hall" role="group" aria-label="Seats">
        {hall.map((seat) => (
          <button
            key={seat}
            className={lookOf(seat)}
            aria-label={`${seat}, ${Display.labels[lookOf(seat)].toLowerCase()}`}
            disabled={lookOf(seat) !== "free"}
            onClick={() => void send(seat, "held")}
          >
            {seat}
          </button>
        ))}
      </div>
      <ul>
        {Object.entries(Display.labels).map(([look, label]) => (
          <li key={look}>
            <span className={look} />
            {label}
          </li>
        ))}
      </ul>
      <div id="order">
        {!isConnected && (
          <p id="outage" role="alert">
            <b>The shop is not answering.</b> This page may be out of date. A click waits for up to two
            minutes.
          </p>
        )}
        {currentFailures.map((failure) => (
          <p key={failure.seat} role="alert">
            {Display.describeFailure(failure, lookOf(failure.seat), isConnected)}
          </p>
        ))}
        <span role="status">{Display.summarize(takenSeats)}</span>
        <button id="buy" className="mine" disabled={myHolds.length === 0} onClick={onBuy}>
          {myHolds.length > 1 ? `Buy ${myHolds.length} seats` : "Buy"}
        </button>
      </div>
    </>
  )
}

const Orders = ({ orders }: { orders: ReadonlyArray<typeof Order.Type> }) => (
  <div id="orders">
    {orders.map(({ orderId, seat, status }) =>
      status === "failed" ? (
        <p key={orderId} role="alert">
          The payment of order {orderId} has failed, so {seat} was released.
        </p>
      ) : (
        <p key={orderId} className="ticket">
          Order {orderId}: seat {seat}, {status === "paid" ? "paid" : "not paid yet"}
        </p>
      )
    )}
  </div>
)
