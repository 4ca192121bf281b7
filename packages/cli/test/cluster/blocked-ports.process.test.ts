/**
 * Browsers and `fetch` refuse to connect to ports that belong to other protocols, and `Ports.isBlocked` has a
 * list of them. This checks the list against Node's real `fetch`. It does not check that the list is
 * complete.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Ports from "../../src/cluster/Ports.ts"

const allPorts = Array.from({ length: 65_536 }, (_, port) => port)

/** Why `fetch` fails for this port. It refuses a blocked port before it connects, so no server is needed. */
const fetchErrorAt = (port: number) =>
  Effect.promise(() =>
    fetch(`http://127.0.0.1:${port}`).then(
      () => "answered",
      (error: Error) => String(error.cause)
    )
  )

it.live("fetch refuses every port that the CLI considers blocked", () =>
  Effect.gen(function* () {
    const blocked = allPorts.filter(Ports.isBlocked)
    // The port of X11 serves as a sample, to show that the list is not empty.
    expect(blocked).toContain(6_000)
    const refusals = yield* Effect.forEach(blocked, fetchErrorAt, { concurrency: 8 })
    expect(new Set(refusals)).toEqual(new Set(["Error: bad port"]))
  })
)
