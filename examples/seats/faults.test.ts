import { HashMap } from "effect"
import { RaftTest } from "@effect-raft/testing"
import { it } from "@effect/vitest"
import { SeatsV0 } from "./SeatsV0.ts"

it.effect("no seat is sold twice under random faults", () =>
  RaftTest.simulate(
    SeatsV0,
    RaftTest.workload(SeatsV0, {
      next: ({ client, rng }) => ({
        _tag: rng.oneOf(["Hold", "Buy"] as const),
        id: rng.oneOf(["a1", "a2"]),
        user: `user ${client}`
      }),
      invariant: ({ seats }) => HashMap.size(seats) <= 2,
      check: (history) => {
        const sales = history.filter(
          ({ input, outcome }) =>
            "_tag" in input && input._tag === "Buy" && outcome._tag === "Ok" && !outcome.output.isError
        )
        return sales.length <= 2 ? undefined : `${sales.length} sales of 2 seats`
      }
    }),
    { runs: 10 }
  )
)
