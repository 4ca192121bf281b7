/**
 * `Ports.reserve` keeps clusters that start at the same time from choosing the same ports. It draws a random
 * _base port_, asks its callback which ports the caller needs for that base, and locks them until the Scope
 * closes. If one of them is locked or in use, it draws again. The tests use real sockets.
 */
import * as Net from "node:net"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Ports from "../../src/cluster/Ports.ts"

it.live("two callers that draw the same base port get different ports, although nobody listens yet", () =>
  Effect.gen(function* () {
    // Each run of this Effect starts with the same seed, and so draws the same base port first.
    const reserve = Random.withSeed(
      Ports.reserve((base) => [base, base + 1]),
      "same"
    )
    const first = yield* reserve
    const second = yield* reserve
    // The two pairs of ports do not overlap, and a server could still listen on each port.
    expect(Math.abs(first - second)).toBeGreaterThan(1)
    expect(yield* Ports.taken([first, first + 1, second, second + 1])).toEqual([])
  })
)

/** A free port that no other test can draw, because the base ports of `reserve` begin at 10100. */
const unusedPort = Effect.map(
  Effect.filter(
    Array.from({ length: 50 }, (_, offset) => 9_900 + offset),
    Ports.isFree
  ),
  (free) => free[0]!
)

it.live("a port can be reserved again only after the Scope of its reservation has closed", () =>
  Effect.gen(function* () {
    const port = yield* unusedPort
    // The callback ignores the base port, so each attempt asks for this one port.
    const tryReserve = Effect.isSuccess(Ports.reserve(() => [port]))
    const twiceInOneScope = yield* Effect.scoped(Effect.all([tryReserve, tryReserve]))
    expect(twiceInOneScope).toEqual([true, false])
    expect(yield* tryReserve).toBe(true)
  })
)

it.live("a port at which another program listens is not reserved", () =>
  Effect.gen(function* () {
    const server = Net.createServer()
    yield* Effect.acquireRelease(
      Effect.callback<void>((resume) => {
        server.listen(0, "127.0.0.1", () => resume(Effect.void))
      }),
      () => Effect.sync(() => server.close())
    )
    const { port } = server.address() as Net.AddressInfo
    const error = yield* Effect.flip(Ports.reserve(() => [port]))
    expect(error.message).toContain("No free ports")
  })
)
