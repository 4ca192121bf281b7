/** The ports that browsers refuse to open are those that `fetch` refuses on this machine. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Ports from "../../src/cluster/Ports.ts"

const allPorts = Array.from({ length: 65_536 }, (_, port) => port)

/** The error of `fetch` for a port. `fetch` refuses a blocked port before it connects. */
const rejection = (port: number) =>
  Effect.promise(() =>
    fetch(`http://127.0.0.1:${port}`).then(
      () => "answered",
      (error: Error) => String(error.cause)
    )
  )

it.live("the blocked ports are refused by fetch", () =>
  Effect.gen(function* () {
    const blocked = allPorts.filter(Ports.isBlocked)
    expect(blocked).toContain(6_000)
    const refusals = yield* Effect.forEach(blocked, rejection, { concurrency: 8 })
    expect(new Set(refusals)).toEqual(new Set(["Error: bad port"]))
  })
)
