/**
 * Fuzzes the web port of the shop of `effect-raft init`, and that of a machine with nested payloads. No
 * handler of either throws, so nothing may be a 500. `SEED=7 TEST_SCALE=20 pnpm hunt requests-web` runs
 * longer.
 */
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Shop from "../../examples/shop/src/contract.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import { hasStackTrace } from "./fuzz/Library.ts"
import * as Profiles from "./fuzz/Profiles.ts"
import { Values } from "./fuzz/Values.ts"
import * as Web from "./fuzz/Web.ts"
import * as Http from "../support/Http.ts"

const seed = Number(process.env["SEED"] ?? 1)
const count = scaled(300)

const isFault = (answer: string) =>
  /HTTP\/1.1 500|"status":500|"Die"|"Defect"|^no answer/.test(answer) || hasStackTrace(answer)

Command.scenario(
  `frames, partial uploads and odd Unicode at the web port cause no 500, and only a few lines of log (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const base = yield* Ports.reserve((from) => [from, from + 1, from + 2, from + 3])
    const directory = yield* Command.temporaryDirectory
    const options = {
      nodeId: "n1",
      members: { n1: `127.0.0.1:${base + 2}` },
      http: `127.0.0.1:${base + 3}`,
      directory
    }
    const node = yield* Command.start([JSON.stringify(options), `${base + 1}`], "", {
      program: `${import.meta.dirname}/fuzz/shop-node.ts`,
      env: { PORT: `${base}` }
    })
    const url = `http://127.0.0.1:${base}`
    for (const port of [base, base + 1]) yield* Http.awaitListening(`http://127.0.0.1:${port}`)
    yield* Http.awaitReady(url)
    const session = yield* Effect.promise(() => fetch(`${url}/session`, { method: "PUT" }))
    const cookie = session.headers.get("set-cookie")!.split(";")[0]!

    const values = new Values(seed, ["A1", ...Web.oddTexts])
    const faults: Array<string> = []
    const statuses: Record<string, number> = {}
    for (const { port, ...target } of [
      { port: base, id: "shop", contract: Shop.contract, routes: ["GET /", "GET /servers", "PUT /session"] },
      { port: base + 1, id: "profiles", contract: Profiles.contract, routes: [] }
    ])
      yield* Effect.forEach(
        Web.derive(values, count, { ...target, cookie }),
        Effect.fnUntraced(function* (exchange) {
          if (faults.length >= 5) return
          const answer = yield* Web.send(port, exchange)
          const status = /^HTTP\/1.1 (\d+)/.exec(answer)?.[1] ?? "none"
          statuses[status] = (statuses[status] ?? 0) + 1
          if (isFault(answer))
            faults.push(JSON.stringify([Buffer.from(exchange.bytes).toString("latin1", 0, 500), answer]))
        }),
        { concurrency: 16, discard: true }
      )

    // The shop's handlers log each order, and so do its stand-ins for payment and mail.
    const log = (node.stdout() + node.stderr())
      .replaceAll(/^.* (charges|mails) order .*\n/gm, "")
      .replaceAll(/^.* INFO .*: order \w+ {\n( {2}[^\n]*\n)+}\n/gm, "")
    yield* Console.log(`statuses: ${JSON.stringify(statuses)}; ${log.length} characters of log`)
    expect(faults, log.slice(0, 5000)).toEqual([])
    expect(log).not.toMatch(/ERROR|FATAL|Warning: |\n +at /)
    expect(log.length).toBeLessThan(10_000)
    expect(Object.keys(statuses)).toEqual(expect.arrayContaining(["101", "200", "204", "400", "409"]))
    expect(yield* (yield* Http.logInToShop(url))("honest")).toBe("204 ")
  }),
  60_000 + count * 300
)
