/** The template's export over OTLP. The strings in a protobuf message can be found without decoding it. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { createServer, type RequestListener } from "node:http"
import type { AddressInfo } from "node:net"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"

/** Starts a node that reports to `collect`, buys a ticket, and stops the node. */
const buyTicket = Effect.fnUntraced(function* (collect: RequestListener, env: Record<string, string>) {
  const collector = createServer(collect).listen(0, "127.0.0.1")
  yield* Effect.addFinalizer(() => Effect.sync(() => collector.close().closeAllConnections()))
  yield* Effect.promise(() => once(collector, "listening"))
  const { n1, n2: http, n3: web } = yield* Command.addresses
  const directory = yield* Command.temporaryDirectory
  const node = yield* Command.start([], "", {
    program: `${Command.root}/examples/shop/src/node.ts`,
    env: {
      RAFT_OPTIONS: JSON.stringify({
        nodeId: "n1",
        members: { n1 },
        directory,
        http,
        autopilot: false,
        config: LongTimeouts.soleConfig
      }),
      PORT: web.split(":")[1]!,
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
      ...env
    }
  })
  const url = `http://${web}`
  yield* Http.awaitListening(`${url}/readyz`)
  yield* Http.awaitReady(url)
  const session = yield* Effect.promise(() => fetch(`${url}/session`, { method: "PUT" }))
  const cookie = session.headers.get("set-cookie")!.split(";")[0]!
  const headers = { "content-type": "application/json", cookie }
  for (const command of ["Hold", "Checkout"])
    expect(
      (yield* Http.request("POST", `${url}/shop/${command}`, '{"seat":"A1"}', headers)).status
    ).toBeLessThan(300)
  yield* Effect.repeat(Effect.sleep("20 millis"), { until: () => node.stderr().includes("mails order 1") })
  node.kill("SIGTERM")
  expect(yield* node.ended).toBe(0)
  return { log: node.stderr(), token: cookie.split("=")[1]! }
})

Command.scenario("the template exports the signals of its web server, node and jobs, and keeps its log", () =>
  Effect.gen(function* () {
    const received: Record<string, string> = {}
    const collect: RequestListener = (request, response) =>
      void request
        .on(
          "data",
          (chunk: Buffer) =>
            (received[request.url!] = (received[request.url!] ?? "") + chunk.toString("latin1"))
        )
        .on("end", () => response.end())
    const { log, token } = yield* buyTicket(collect, {
      OTEL_EXPORTER_OTLP_TIMEOUT: "60000",
      OTEL_METRIC_EXPORT_INTERVAL: "50"
    })

    expect(log).toMatch(/order placed.*traceId=/)
    const traceId = Buffer.from(/order placed.*traceId=(\w+)/.exec(log)![1]!, "hex").toString("latin1")
    for (const text of [traceId, "/shop/Checkout", "raft.handler_ms", "Shop.Pay"])
      expect(received["/v1/traces"]).toContain(text)
    for (const text of ["readyz", token]) expect(received["/v1/traces"]).not.toContain(text)
    for (const text of [traceId, "order placed", "order paid"]) expect(received["/v1/logs"]).toContain(text)
    expect(received["/v1/metrics"]).toContain("raft_commands_total")
  })
)

const deadCollectors: Record<string, RequestListener> = {
  "never answers": () => {},
  "drops every connection": ({ socket }) => void socket.destroy()
}
for (const [fault, collect] of Object.entries(deadCollectors))
  Command.scenario(`the template starts, sells and stops while its collector ${fault}`, () =>
    Effect.gen(function* () {
      const { log } = yield* buyTicket(collect, {
        OTEL_BSP_SCHEDULE_DELAY: "10",
        OTEL_BLRP_SCHEDULE_DELAY: "10"
      })
      expect(log).toContain("order paid")
    })
  )
