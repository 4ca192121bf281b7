import { Effect } from "effect"
import { SeatShop } from "./SeatShop.ts"

export const holdOrExplain = Effect.fn(
  function* (seat: string) {
    const shop = yield* SeatShop
    yield* shop.Hold({ seat })
    return "The seat is yours."
  },
  Effect.catchReason("RaftError", "RolloutPending", () => Effect.succeed("We are updating the shop.")),
  Effect.catchReason("RaftError", "Overloaded", ({ kind }) =>
    Effect.succeed(kind === "CallerQuota" ? "Please slow down." : "The shop is busy.")
  ),
  Effect.catchReason("RaftError", "InvalidInput", ({ cause }, error) =>
    cause._tag === "CommandTooLarge" ? Effect.succeed("That is too much at once.") : Effect.fail(error)
  )
)
