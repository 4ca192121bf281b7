import { Effect } from "effect"
import { SeatShop } from "./SeatShop.ts"

export const holdOnce = Effect.fn(
  function* (seat: string) {
    const shop = yield* SeatShop
    yield* shop.Hold({ seat })
    return "The seat is yours."
  },
  Effect.catchTags({
    SeatTaken: ({ seat }) => Effect.succeed(`Sorry, ${seat} is taken.`),
    // The handler has checked that the seat is free, so this would be a bug.
    ConstraintViolated: (error) => Effect.die(error),
    RaftError: ({ outcome }) =>
      Effect.succeed(outcome === "none" ? "The seat was not held." : "The seat may have been held.")
  })
)
