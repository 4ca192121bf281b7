/**
 * Builds the _template_, which is the ticket shop that `effect-raft init` copies from examples/shop, and runs
 * it as three real processes.
 *
 * It uses the workspace's packages, and no browser. `packed.e2e.test.ts` installs the template from a
 * registry, and opens its page.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"
import * as Template from "./Template.ts"

Command.scenario("the template builds, and its three nodes serve the page and hold a seat only once", () =>
  Effect.gen(function* () {
    // Build a copy of the template, with the workspace's Vite and Rolldown on the PATH.
    const { address, directory, paste, withFreePorts } = yield* Shell.open(
      [],
      [`${Command.root}/node_modules/.bin`]
    )
    Template.copyTo(directory)
    yield* paste("NODE_ENV=production npm run build")

    // Start three nodes. Node n serves the shop at the base port + 300 + n.
    const dataAndPorts = ["--directory", `${directory}/data`, "--base-port", withFreePorts("7000")]
    const program = ["--program", `${directory}/bundle/main.mjs`]
    const up = yield* Command.start(["up", ...program, ...dataAndPorts, ...LongTimeouts.flagsFor(3)])
    const shopUrl = (node: number) => `http://${address(300 + node)}`
    const urls = [1, 2, 3].map(shopUrl)
    for (const url of urls) {
      yield* Http.awaitListening(`${url}/readyz`)
      yield* Http.awaitReady(url)
    }

    // Each node serves the page, and the script that the page loads.
    for (const url of urls) {
      const page = yield* Http.request("GET", url)
      const scriptPath = /<script type="module" [^>]*src="([^"]+)"/.exec(page.text)?.[1]
      expect(scriptPath, url).toBeDefined()
      expect((yield* Http.request("GET", `${url}${scriptPath}`)).status, url).toBe(200)
    }

    // Two guests try to hold the same seat at different nodes. Each answer is `<status> <body>`.
    const holdAsFirstGuest = yield* Http.logInToShop(shopUrl(1))
    expect(yield* holdAsFirstGuest("A1")).toBe("204 ")
    const holdAsSecondGuest = yield* Http.logInToShop(shopUrl(2))
    expect(yield* holdAsSecondGuest("A1")).toMatch(/^4\d\d .*SeatTaken/)

    up.kill("SIGINT")
    expect(yield* up.ended).toBe(0)
  })
)
