import { Effect, Schedule } from "effect"
import { SeatShop } from "./SeatShop.ts"

export const holdWithRetries = Effect.fn(function* (seat: string) {
  const shop = yield* SeatShop
  // One key for all attempts, so that the command is applied at most once.
  const idempotencyKey = crypto.randomUUID()
  let mayBeApplied = false

  return yield* shop.Hold({ seat }, { idempotencyKey }).pipe(
    Effect.tapErrorTag("RaftError", ({ outcome }) =>
      Effect.sync(() => {
        if (outcome === "unknown") mayBeApplied = true
      })
    ),
    Effect.retry({
      while: (error) => error._tag === "RaftError" && error.isRetryable,
      schedule: Schedule.exponential("200 millis"),
      times: 4
    }),
    Effect.as("The seat is yours."),
    Effect.catchTag("RaftError", () =>
      Effect.succeed(mayBeApplied ? "The seat may have been held." : "The seat was not held.")
    )
  )
})
