import { RaftTest } from "@effect-raft/testing"
import { it } from "@effect/vitest"
import { SeatsV0 } from "./SeatsV0.ts"

it.effect("no seat is sold twice under random faults", () =>
  RaftTest.simulate(
    SeatsV0,
    RaftTest.workload(SeatsV0, {
      next: ({ client, rng }) => ({
        _tag: rng.oneOf(["Hold", "Buy"] as const),
        id: rng.oneOf(["a1", "a2"]), // only two seats, so that the clients compete
        user: `user ${client}`
      }),
      check: (history) => {
        const sold = new Set<string>()
        for (const { input, outcome } of history) {
          const isBuy = "_tag" in input && input._tag === "Buy" // a read has no `_tag`
          const hasSucceeded = outcome._tag === "Ok" && !outcome.output.isError
          if (!isBuy || !hasSucceeded) continue
          if (sold.has(input.id)) return `seat ${input.id} was sold twice`
          sold.add(input.id)
        }
        return undefined
      }
    }),
    { runs: 10 }
  )
)
