/** Clusters that start at the same time must not choose the same ports. */
import * as Net from "node:net"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Ports from "../../src/cluster/Ports.ts"

it.live("two callers that draw the same base port get different ports, although nobody listens yet", () =>
  Effect.gen(function* () {
    const reserve = Random.withSeed(
      Ports.reserve((base) => [base, base + 1]),
      "same"
    )
    const [first, second] = [yield* reserve, yield* reserve]
    expect(Math.abs(first - second)).toBeGreaterThan(1)
    expect(yield* Ports.taken([first, first + 1, second, second + 1])).toEqual([])
  })
)

/** A port that is free and that no other test can draw, because it is below the range of `reserve`. */
const unusedPort = Effect.map(
  Effect.filter(
    Array.from({ length: 50 }, (_, at) => 9_900 + at),
    Ports.isFree
  ),
  (free) => free[0]!
)

it.live("a port can be reserved again only after the Scope of its reservation has closed", () =>
  Effect.gen(function* () {
    const port = yield* unusedPort
    const tryReserve = Effect.isSuccess(Ports.reserve(() => [port]))
    expect(yield* Effect.scoped(Effect.all([tryReserve, tryReserve]))).toEqual([true, false])
    expect(yield* tryReserve).toBe(true)
  })
)

it.live("a port at which another program listens is not reserved", () =>
  Effect.gen(function* () {
    const server = Net.createServer()
    yield* Effect.acquireRelease(
      Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
      () => Effect.sync(() => server.close())
    )
    const { port } = server.address() as Net.AddressInfo
    const error = yield* Effect.flip(Ports.reserve(() => [port]))
    expect(error.message).toContain("No free ports")
  })
)
