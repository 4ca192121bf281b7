import { Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

const seatCount = 100_000

/** One byte for each seat: 1 if it is sold. */
const seatMap: StateMachine.Structure<Uint8Array> = {
  signature: `one byte for each of ${seatCount} seats`,
  // A copy, because the node writes the snapshot while later commands change the array.
  snapshot: (seats) => [seats.slice()],
  restore: () => {
    const seats = new Uint8Array(seatCount)
    let restoredCount = 0
    return {
      add: (chunk) => {
        seats.set(chunk, restoredCount)
        restoredCount += chunk.length
      },
      finish: () => {
        if (restoredCount !== seatCount) {
          throw new Error(`the snapshot has ${restoredCount} seats; expected ${seatCount}`)
        }
        return seats
      }
    }
  }
}

const Seat = Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: seatCount - 1 }))

export class Sold extends Schema.TaggedError<Sold>()("Sold", {}) {}

export class Seats extends StateMachine.Service<Seats>()("app/Seats", {
  state: seatMap,
  initial: () => new Uint8Array(seatCount),
  commands: {
    Buy: {
      payload: { seat: Seat },
      error: Sold,
      apply: (seats, { seat }) => {
        if (seats[seat] === 1) return { error: new Sold() }
        seats[seat] = 1
        return { state: seats }
      }
    }
  },
  queries: {
    IsSold: { payload: { seat: Seat }, success: Schema.Boolean, read: (seats, { seat }) => seats[seat] === 1 }
  }
}) {}
