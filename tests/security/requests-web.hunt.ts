/**
 * Fuzzes two web ports of one real process (`fuzz/shop-node.ts`): that of the shop which `effect-raft init`
 * creates, and that of `Profiles`, a state machine with nested payloads. `fuzz/Web.ts` derives _exchanges_,
 * each the bytes of a whole connection, such as WebSocket frames, partial uploads and odd Unicode. No handler
 * of either state machine throws, so nothing may be a 500.
 *
 * `SEED=7 TEST_SCALE=20 pnpm hunt requests-web` runs longer, with another seed.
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
const exchangesPerKind = scaled(120)

/** Further faults mostly have the same cause, so the fuzzer stops after this many. */
const maxFaults = 5

/** Whether an answer, over HTTP or a WebSocket, shows a defect in the server, or has not come at all. */
const isFault = (answer: string) =>
  /HTTP\/1.1 500|"status":500|"Die"|"Defect"|^no answer/.test(answer) || hasStackTrace(answer)

/** Removes what the shop's handlers, and its stand-ins for payment and mail, log about each order. */
const withoutOrderLines = (log: string) =>
  log
    .replaceAll(/^.* (charges|mails) order .*\n/gm, "")
    .replaceAll(/^.* INFO .*: order \w+ {\n( {2}[^\n]*\n)+}\n/gm, "")

Command.scenario(
  `frames, partial uploads and odd Unicode at the web port cause no 500, and only a few lines of log (seed ${seed})`,
  Effect.fnUntraced(function* () {
    // Start the node, and log in to the shop.
    const shopPort = yield* Ports.reserve((from) => [from, from + 1, from + 2, from + 3])
    const profilesPort = shopPort + 1
    const peerPort = shopPort + 2
    const adminPort = shopPort + 3
    const directory = yield* Command.temporaryDirectory
    const options = {
      nodeId: "n1",
      members: { n1: `127.0.0.1:${peerPort}` },
      http: `127.0.0.1:${adminPort}`,
      directory
    }
    const node = yield* Command.start([JSON.stringify(options), `${profilesPort}`], "", {
      program: `${import.meta.dirname}/fuzz/shop-node.ts`,
      env: { PORT: `${shopPort}` }
    })
    const url = `http://127.0.0.1:${shopPort}`
    for (const port of [shopPort, profilesPort]) yield* Http.awaitListening(`http://127.0.0.1:${port}`)
    yield* Http.awaitReady(url)
    const session = yield* Effect.promise(() => fetch(`${url}/session`, { method: "PUT" }))
    const cookie = session.headers.get("set-cookie")!.split(";")[0]!

    // Send the exchanges. Where a Schema accepts them, they use a valid seat and the odd texts.
    const values = new Values(seed, ["A1", ...Web.oddTexts])
    const faults: Array<string> = []
    const countByStatus: Record<string, number> = {}
    for (const { port, ...target } of [
      {
        port: shopPort,
        id: "shop",
        contract: Shop.contract,
        routes: ["GET /", "GET /servers", "PUT /session"]
      },
      { port: profilesPort, id: "profiles", contract: Profiles.contract, routes: [] }
    ])
      yield* Effect.forEach(
        Web.derive(values, exchangesPerKind, { ...target, cookie }),
        Effect.fnUntraced(function* (exchange) {
          if (faults.length >= maxFaults) return
          const answer = yield* Web.send(port, exchange)
          const status = /^HTTP\/1.1 (\d+)/.exec(answer)?.[1] ?? "none"
          countByStatus[status] = (countByStatus[status] ?? 0) + 1
          if (isFault(answer))
            faults.push(JSON.stringify([Buffer.from(exchange.bytes).toString("latin1", 0, 500), answer]))
        }),
        { concurrency: 16, discard: true }
      )

    // The log has no errors or stack traces, and is short.
    const log = withoutOrderLines(node.stdout() + node.stderr())
    yield* Console.log(`statuses: ${JSON.stringify(countByStatus)}; ${log.length} characters of log`)
    expect(faults, log.slice(0, 5000)).toEqual([])
    expect(log).not.toMatch(/ERROR|FATAL|Warning: |\n +at /)
    expect(log.length).toBeLessThan(10_000)

    // The fuzzer has got far enough to open sockets (101), to succeed, and to meet a declared error (409).
    expect(Object.keys(countByStatus)).toEqual(expect.arrayContaining(["101", "200", "204", "400", "409"]))

    // An honest guest can still hold a seat.
    const holdSeat = yield* Http.logInToShop(url)
    expect(yield* holdSeat("honest")).toBe("204 ")
  }),
  60_000 + exchangesPerKind * 300
)
