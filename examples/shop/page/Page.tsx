import { useAtomValue } from "@effect/atom-react"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import { type MouseEvent, useEffect, useMemo, useState } from "react"
import { buySeat, giveSeatBack, holdSeat, logIn, logOut, shop } from "./atoms.ts"
import * as Display from "./display.ts"
import * as Notices from "./notices.ts"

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
  const both = AsyncResult.all({ seats: answer, orders: useAtomValue(shop.live("Orders", {})) })
  const isConnected = useAtomValue(shop.isConnected)
  const reconnect = useAtomValue(shop.reconnect)
  useUnloadWarning()

  // There is no answer at the start, or after a logout. A plan would then show sold seats as free.
  if (AsyncResult.isInitial(both))
    return (
      <p role="status">
        Connecting… <span className="late">The shop has not answered yet. This page keeps trying.</span>
      </p>
    )

  if (AsyncResult.isFailure(both)) {
    const isDenied = Option.exists(AsyncResult.error(both), ({ status }) => status === 401 || status === 403)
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
      <Booking {...both.value} isConnected={isConnected} />
      <Orders orders={both.value.orders} />
      <footer>
        <button disabled={!isConnected} onClick={onLogOut}>
          Log out
        </button>
      </footer>
    </>
  )
}

/** The seat plan, and below it the messages and the button to buy. */
const Booking = ({ isConnected, orders, seats }: Display.View) => {
  const commands = {
    held: useAtomValue(holdSeat),
    bought: useAtomValue(buySeat),
    "given back": useAtomValue(giveSeatBack)
  }
  const view = useMemo(() => ({ seats, orders, isConnected }), [seats, orders, isConnected])
  const [state, setState] = useState(() => Notices.start(view))
  if (state.view !== view) setState(Notices.observe(state, view))

  const lookOf = (seat: string) => Display.toLook(seats, seat)
  // This includes pending holds. Commands run in order, so the next click need not wait for a hold's reply.
  const myHolds = seats.filter(({ isMine, status }) => isMine && status === "held").map(({ seat }) => seat)

  const send = async (seat: string, goal: Notices.Goal) => {
    setState(Notices.dismiss)
    const exit: Exit.Exit<unknown, Notices.ClickError> = await commands[goal]({ seat })
    if (Exit.isSuccess(exit)) return
    const error = Option.getOrUndefined(Exit.findErrorOption(exit))
    setState((current) => Notices.addFailure(current, seat, goal, error))
  }
  const isClickable = (seat: string) => lookOf(seat) === "free" || myHolds.includes(seat)
  const onSeat = (seat: string, event: MouseEvent) => {
    // The second click of a double click would undo the first.
    if (isClickable(seat) && event.detail <= 1)
      void send(seat, myHolds.includes(seat) ? "given back" : "held")
  }
  const onBuy = () => {
    for (const seat of myHolds) void send(seat, "bought")
  }

  return (
    <>
      <div id="hall" role="group" aria-label="Seats">
        {hall.map((seat) => (
          <button
            key={seat}
            className={lookOf(seat)}
            aria-label={`${seat}, ${Display.labels[lookOf(seat)].toLowerCase()}`}
            // With `disabled`, a seat would lose the keyboard's focus while it is being given back.
            aria-disabled={!isClickable(seat)}
            onClick={(event) => onSeat(seat, event)}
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
        {state.notices.map((notice) => (
          <p key={notice.seat} role="alert">
            {Notices.describe(notice, view)}
          </p>
        ))}
        <span role="status">{Display.summarize(seats)}</span>
        <button id="buy" className="mine" disabled={myHolds.length === 0} onClick={onBuy}>
          {myHolds.length > 1 ? `Buy ${myHolds.length} seats` : "Buy"}
        </button>
      </div>
    </>
  )
}

const Orders = ({ orders }: Pick<Display.View, "orders">) => (
  <div id="orders">
    {orders.toReversed().map(({ orderId, seat, status }) =>
      status === "failed" ? (
        <p key={orderId}>
          Order {orderId}: seat {seat}, payment declined
        </p>
      ) : (
        <p key={orderId} className="ticket">
          Order {orderId}: seat {seat}, {status === "paid" ? "paid" : "not paid yet"}
        </p>
      )
    )}
  </div>
)
