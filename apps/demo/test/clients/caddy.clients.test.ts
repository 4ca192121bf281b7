/** Rolling restarts behind real Caddy. Neither Caddy nor the client repeats a request. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Command from "../Command.ts"
import * as Examples from "../Examples.ts"
import * as Http from "../Http.ts"
import { Shop } from "../rollout/Shop.ts"
import * as Programs from "./Programs.ts"

const numbers = [1, 2, 3]
const drainMillis = 1000

const toCaddyfile = (address: string, upstreams: ReadonlyArray<string>) => `{
  admin off
}
http://${address} {
  bind 127.0.0.1
  reverse_proxy ${upstreams.join(" ")} {
    lb_policy round_robin
    health_uri /readyz
    health_interval 200ms
    header_down Upstream {upstream_hostport}
  }
}
`

Command.scenario("nine restarts under writes behind Caddy fail no request", () =>
  Effect.gen(function* () {
    const { address, directory, start } = yield* Examples.install([
      "../test/rollout/Shop.ts",
      "../test/rollout/node.ts"
    ])
    const members = Object.fromEntries(numbers.map((n) => [`n${n}`, address(n)]))
    const web = (n: number) => address(300 + n)
    const startNode = (n: number) => {
      const nodeId = `n${n}`
      const options = {
        nodeId,
        members,
        directory: nodeId,
        clients: address(200 + n),
        config: { electionTimeout: 2000 }
      }
      return start("node.ts", web(n).split(":")[1]!, JSON.stringify(options), `${drainMillis}`)
    }
    const awaitReady = (n: number) =>
      Effect.andThen(Http.awaitListening(`http://${web(n)}`), Http.awaitReady(`http://${web(n)}`))
    const nodes = yield* Effect.forEach(numbers, startNode)
    yield* Effect.forEach(numbers, awaitReady)

    const config = NodePath.join(directory, "Caddyfile")
    NodeFs.writeFileSync(config, toCaddyfile(web(0), numbers.map(web)))
    const env = { XDG_CONFIG_HOME: directory, XDG_DATA_HOME: directory }
    yield* Command.startProgram(
      Programs.find("caddy"),
      ["run", "--adapter", "caddyfile", "--config", config],
      env
    )
    yield* awaitReady(0)

    const seats: Array<string> = []
    const failures: Array<string> = []
    const serving = new Set<string | null>()
    const buy = Effect.promise(async () => {
      const seat = `seat ${seats.length}`
      seats.push(seat)
      const headers = { "content-type": "application/json" }
      const response = await fetch(`http://${web(0)}/shop/Buy`, {
        method: "POST",
        headers,
        body: JSON.stringify({ seat })
      })
      const text = await response.text()
      if (response.ok) serving.add(response.headers.get("upstream"))
      else failures.push(`${response.status} ${text}`)
    })
    let isDone = false
    const customer = Effect.repeat(Effect.delay(buy, "40 millis"), { until: () => isDone })
    const restarts = Effect.gen(function* () {
      for (const n of [...numbers, ...numbers, ...numbers]) {
        nodes[n - 1]!.kill("SIGTERM")
        expect(yield* nodes[n - 1]!.ended).toBe(0)
        serving.delete(web(n))
        nodes[n - 1] = yield* startNode(n)
        yield* Command.until(Effect.sync(() => serving.has(web(n))))
      }
      isDone = true
    })
    yield* Effect.all([restarts, ...Effect.replicate(customer, 4)], { concurrency: "unbounded" })

    yield* Console.log(`${failures.length} of ${seats.length} requests failed`)
    expect(failures).toEqual([])
    const client = NodeRaft.layerClient(Shop, { endpoints: numbers.map((n) => address(200 + n)) })
    const rows = JSON.parse(
      yield* Effect.provide(
        Shop.use(({ Dump }) => Dump()),
        client
      )
    ) as Array<{ seat: string }>
    expect(rows.map(({ seat }) => seat)).toEqual(seats.toSorted())
  })
)
