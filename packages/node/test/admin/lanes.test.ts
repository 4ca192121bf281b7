/** Tests how `Admin` deals with the answers to its requests for one lane. The answers are made up. */
import type { MachineStatus, ScheduledItem } from "@effect-raft/core/RaftNode"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { AdminError } from "../../src/internal/admin/AdminError.ts"
import * as Lanes from "../../src/internal/admin/Lanes.ts"

const machinesWith = (count: number) => Effect.succeed([{ schedule: { count } } as MachineStatus])

/** A request that answers with these counts, one after another, and then finds no leader. */
const answering = (...counts: Array<number>) =>
  Effect.suspend(() => {
    const count = counts.shift()
    return count === undefined
      ? Effect.fail(new AdminError({ kind: "Unavailable", message: "no leader" }))
      : Effect.succeed({ count })
  })

it.effect("a list from a node that has ignored the lane is refused", () =>
  Effect.gen(function* () {
    const withoutLane = [{ id: "1.0" } as ScheduledItem]
    for (const lane of ["acme", ""])
      expect((yield* Effect.flip(Lanes.checkListed(withoutLane, lane))).kind).toBe("Refused")
    expect(yield* Lanes.checkListed(withoutLane, undefined)).toBe(withoutLane)
  })
)

it.effect("the cancellation of a lane continues after a full batch", () =>
  Effect.gen(function* () {
    expect(yield* Lanes.cancelAll(machinesWith(50_000), answering(10_000, 10_000, 7))).toBe(20_007)
  })
)

it.effect("the cancellation of a lane ends although new jobs keep arriving", () =>
  Effect.gen(function* () {
    expect(yield* Lanes.cancelAll(machinesWith(15_000), answering(10_000, 10_000, 10_000))).toBe(20_000)
  })
)

it.effect("a failed cancellation of a lane has an unknown outcome once a batch has succeeded", () =>
  Effect.gen(function* () {
    const kindAfter = (...counts: Array<number>) =>
      Effect.map(Effect.flip(Lanes.cancelAll(machinesWith(50_000), answering(...counts))), ({ kind }) => kind)
    expect([yield* kindAfter(), yield* kindAfter(10_000)]).toEqual(["Unavailable", "OutcomeUnknown"])
  })
)
