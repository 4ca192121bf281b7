/** Runs examples/webhooks as three real processes, and makes the calls of its README. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"

const files = ["Internet.ts", "RetryAfterHeader.ts", "Sender.ts", "Webhooks.ts", "main.ts"]

Command.scenario(
  "one command starts the webhook example, whose leader attempts a delivery and records it",
  () =>
    Effect.gen(function* () {
      const { address, paste, untilReady, url } = yield* Shell.open(
        files.map((file) => `examples/webhooks/${file}`)
      )
      const call = (name: string, payload: object) =>
        Effect.map(paste(`effect-raft call ${name} '${JSON.stringify(payload)}'`), ({ output }) => output)

      yield* paste("node main.ts")
      for (const node of [1, 2, 3]) yield* untilReady(node)
      expect((yield* Http.request("GET", `${url(1)}/`)).text).toContain("<title>")

      // A test has no public endpoint, so it names the HTTP port of n1, which the sender must refuse.
      const endpoint = `https://${address(101)}/`
      const id: unknown = JSON.parse(yield* call("Send", { tenant: "ann", url: endpoint, body: "{}" }))
      const readHistory = call("History", { tenant: "ann", id })
      yield* Command.until(Effect.map(readHistory, (history) => history.includes("result")))
      const history = yield* readHistory
      expect(history).toContain('"status":"pending"')
      expect(history).toContain('"result":"the host must be a name, not an address"')
    })
)
