/**
 * The _template_ is the ticket shop in examples/shop, which `effect-raft init` copies. These tests check its
 * export of traces, logs and metrics over OTLP, OpenTelemetry's protocol.
 *
 * The shop runs as a real process. The collector that receives its exports is a plain HTTP server in the
 * test.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { createServer, type RequestListener } from "node:http"
import type { AddressInfo } from "node:net"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"

/**
 * Starts a collector that handles its requests with `collect`, and a shop of one node that exports to it and
 * has the additional variables `env`. Then buys a ticket, and stops the shop, which must exit with 0.
 *
 * Returns the shop's console log, and the secret in the buyer's session cookie.
 */
const buyTicket = Effect.fnUntraced(function* (collect: RequestListener, env: Record<string, string>) {
  const collector = createServer(collect).listen(0, "127.0.0.1")
  yield* Effect.addFinalizer(() => Effect.sync(() => collector.close().closeAllConnections()))
  yield* Effect.promise(() => once(collector, "listening"))

  // Start the shop. Its one node needs three free addresses: for peers, for the admin API, and for the web.
  const { n1: peerAddress, n2: adminAddress, n3: webAddress } = yield* Command.addresses
  const directory = yield* Command.temporaryDirectory
  const node = yield* Command.start([], "", {
    program: `${Command.root}/examples/shop/src/node.ts`,
    env: {
      RAFT_OPTIONS: JSON.stringify({
        nodeId: "n1",
        members: { n1: peerAddress },
        directory,
        http: adminAddress,
        autopilot: false,
        config: LongTimeouts.soleConfig
      }),
      PORT: webAddress.split(":")[1]!,
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
      ...env
    }
  })
  const url = `http://${webAddress}`
  yield* Http.awaitListening(`${url}/readyz`)
  yield* Http.awaitReady(url)

  // Log in as a guest, and buy a seat.
  const session = yield* Effect.promise(() => fetch(`${url}/session`, { method: "PUT" }))
  const cookie = session.headers.get("set-cookie")!.split(";")[0]!
  const headers = { "content-type": "application/json", cookie }
  for (const command of ["Hold", "Checkout"]) {
    const { status } = yield* Http.request("POST", `${url}/shop/${command}`, '{"seat":"A1"}', headers)
    expect(status).toBeLessThan(300)
  }

  // The order starts two jobs, first the payment and then a mail. Stop the shop when both have run.
  yield* Effect.repeat(Effect.sleep("20 millis"), { until: () => node.stderr().includes("mails order 1") })
  node.kill("SIGTERM")
  expect(yield* node.ended).toBe(0)
  return { log: node.stderr(), sessionToken: cookie.split("=")[1]! }
})

Command.scenario(
  "the template exports the traces, logs and metrics of a purchase, and still logs to the console",
  () =>
    Effect.gen(function* () {
      // All request bodies for each path, with one character for each byte. They are protobuf messages, which
      // contain their strings verbatim, so we can search them without decoding them.
      const received: Record<string, string> = {}
      const collect: RequestListener = (request, response) => {
        const path = request.url!
        request.on("data", (chunk: Buffer) => {
          received[path] = (received[path] ?? "") + chunk.toString("latin1")
        })
        request.on("end", () => response.end())
      }
      const { log, sessionToken } = yield* buyTicket(collect, {
        // Both are in milliseconds. By default, a stopping shop waits only 500 ms for its last export, which
        // may be too short on a busy host.
        OTEL_EXPORTER_OTLP_TIMEOUT: "60000",
        OTEL_METRIC_EXPORT_INTERVAL: "50"
      })

      // The console has the order's trace id in hex, whereas protobuf has its raw bytes.
      expect(log).toMatch(/order placed.*traceId=/)
      const hexTraceId = /order placed.*traceId=(\w+)/.exec(log)![1]!
      const traceId = Buffer.from(hexTraceId, "hex").toString("latin1")

      // The traces have spans of the web server (a path), of the node (an attribute) and of a job (its name).
      for (const text of [traceId, "/shop/Checkout", "raft.handler_ms", "Shop.Pay"])
        expect(received["/v1/traces"]).toContain(text)
      // They have neither the readiness probes nor the buyer's secret.
      for (const text of ["readyz", sessionToken]) expect(received["/v1/traces"]).not.toContain(text)

      for (const text of [traceId, "order placed", "order paid"]) expect(received["/v1/logs"]).toContain(text)
      expect(received["/v1/metrics"]).toContain("raft_commands_total")
    })
)

const brokenCollectors: Record<string, RequestListener> = {
  "never answers": () => {},
  "drops every connection": ({ socket }) => {
    socket.destroy()
  }
}
for (const [fault, collect] of Object.entries(brokenCollectors))
  Command.scenario(`the template starts, sells a ticket and stops while its collector ${fault}`, () =>
    Effect.gen(function* () {
      const { log } = yield* buyTicket(collect, {
        // Export spans (BSP) and log records (BLRP) every 10 ms, so that exports fail during the purchase.
        OTEL_BSP_SCHEDULE_DELAY: "10",
        OTEL_BLRP_SCHEDULE_DELAY: "10"
      })
      expect(log).toContain("order paid")
    })
  )
