/**
 * The template of `init`, with the workspace's packages. `packed.e2e.test.ts` installs it from a registry,
 * and opens its page.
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
    const { address, directory, paste, withFreePorts } = yield* Shell.open(
      [],
      [`${Command.root}/node_modules/.bin`]
    )
    Template.copyTo(directory)
    yield* paste("NODE_ENV=production npm run build")

    const place = ["--directory", `${directory}/data`, "--base-port", withFreePorts("7000")]
    const program = ["--program", `${directory}/bundle/main.mjs`]
    const up = yield* Command.start(["up", ...program, ...place, ...LongTimeouts.flagsFor(3)])
    const [first, second] = [`http://${address(301)}`, `http://${address(302)}`]
    for (const url of [first, second]) {
      yield* Http.awaitListening(`${url}/readyz`)
      yield* Http.awaitReady(url)
    }

    const script = /<script type="module" [^>]*src="([^"]+)"/.exec((yield* Http.request("GET", first)).text)
    expect((yield* Http.request("GET", `${first}${script?.[1]}`)).status).toBe(200)
    expect(yield* (yield* Http.logInToShop(first))("A1")).toBe("204 ")
    expect(yield* (yield* Http.logInToShop(second))("A1")).toMatch(/^4\d\d .*SeatTaken/)

    up.kill("SIGINT")
    expect(yield* up.ended).toBe(0)
  })
)
