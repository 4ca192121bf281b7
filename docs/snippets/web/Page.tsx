import { useAtomValue } from "@effect/atom-react"
import { Exit } from "effect"
import { AsyncResult } from "effect/reactivity"
import { useState } from "react"
import { heldSeats, holdSeat, shop } from "./atoms.ts"

export const Page = () => {
  const held = useAtomValue(heldSeats)
  const hold = useAtomValue(holdSeat)
  const isConnected = useAtomValue(shop.isConnected)
  const [message, setMessage] = useState("Pick a seat.")

  if (AsyncResult.isInitial(held)) return <p>Loading...</p>
  if (AsyncResult.isFailure(held)) return <p>The seats cannot be loaded.</p>

  const onClick = async (seat: string) => {
    const exit = await hold({ seat })
    setMessage(Exit.isSuccess(exit) ? `${seat} is yours.` : `We could not confirm ${seat}.`)
  }

  return (
    <>
      {["A1", "A2", "A3"].map((seat) => (
        <button key={seat} disabled={held.value.includes(seat)} onClick={() => void onClick(seat)}>
          {seat}
        </button>
      ))}
      <p>{isConnected ? message : "Reconnecting..."}</p>
    </>
  )
}
