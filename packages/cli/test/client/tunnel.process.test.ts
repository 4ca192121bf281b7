/** The commands at nodes whose advertised addresses are out of reach, as through `ssh -L`. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import { awaitReady } from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import { statusAt } from "../../src/client/Operator.ts"

scenario("commands work through a tunnel to any node, or say that they need the leader", () =>
  Effect.gen(function* () {
    const places = yield* Serving.nodeSpecs(2)
    const serve = (place: Serving.NodeSpec) =>
      InProcess.serve(place, [
        ...Serving.clientsFlag(place),
        ...[
          "--clients-at",
          `127.0.0.2:${place.clientsPort}`,
          "--http-url",
          `http://127.0.0.2:${place.httpPort}`
        ]
      ])
    yield* Effect.forEach(places, serve, { concurrency: 2 })
    for (const { url } of places) yield* awaitReady(url)
    const [leader, follower] =
      (yield* statusAt(places[0]!.url))?.role === "Leader" ? places : places.toReversed()

    for (const { id, url } of places) {
      const run = (...args: ReadonlyArray<string>) => InProcess.run([...args, "-e", url])
      yield* run("put", "k", id)
      expect((yield* run("get", "k")).bytes.toString()).toBe(id)
      yield* run("schedule", "list")
      const { errorLines } = yield* run("member", "list")
      expect(errorLines.join().includes("may be outdated")).toBe(id === follower!.id)
    }

    // With a follower's status, `member add` would report that there is nothing to do.
    for (const args of [["transfer"], ["member", "add", `${leader!.id}=127.0.0.1:${leader!.peerPort}`]]) {
      const { code, errorLines } = yield* InProcess.run([...args, "-e", follower!.url, "--timeout", "3000"])
      expect(code).toBe(3)
      expect(errorLines.join()).toMatch(new RegExp(`needs the leader.* http://127.0.0.2:${leader!.httpPort}`))
    }
  })
)
