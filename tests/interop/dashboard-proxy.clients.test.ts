/**
 * Tests the dashboard behind a real Caddy, with the Caddyfile of docs/guides/operate/dashboard.md. Only its
 * addresses are replaced. The proxy serves the page of n1 at /raft/, under a host name of its own.
 *
 * The site uses plain HTTP, so that it needs no certificate. A browser then sends no `Sec-Fetch-Site`, so the
 * node accepts a button's request only if the proxy has passed on the `Host` header.
 */
import * as NodeFs from "node:fs"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Visitor from "../dashboard/Visitor.ts"
import * as Command from "../support/Command.ts"
import * as DashboardClient from "../support/DashboardClient.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

/** The host name in the guide. Nothing looks it up: the visitors only send it as a header. */
const hostName = "ops.example"

const serve = (spec: Serving.NodeSpec) => Serving.serveWith(spec, ["--allowed-host", hostName])

/** Starts Caddy in front of a node. Returns the page's URL, and its host as a browser would name it. */
const startCaddy = Effect.fnUntraced(function* ({ httpPort }: Serving.NodeSpec) {
  const port = yield* Effect.orDie(Ports.reserve((from) => [from]))
  const host = `${hostName}:${port}`
  const guide = NodeFs.readFileSync(`${Command.root}/docs/guides/operate/dashboard.md`, "utf8")
  const site = /^ops\.example \{[^`]*/m
    .exec(guide)![0]
    .replace(hostName, `http://${host}`)
    .replace("127.0.0.1:7101", `127.0.0.1:${httpPort}`)
  const directory = yield* Command.temporaryDirectory
  const config = `${directory}/Caddyfile`
  NodeFs.writeFileSync(config, ["{", "admin off", "default_bind 127.0.0.1", "}", site].join("\n"))
  const env = { XDG_CONFIG_HOME: directory, XDG_DATA_HOME: directory }
  yield* Command.startProgram(Programs.find("caddy"), ["run", "--config", config], env)
  yield* Http.awaitListening(`http://127.0.0.1:${port}`)
  return { host, url: `http://127.0.0.1:${port}/raft` }
})

/** Starts the nodes, and Caddy in front of n1. */
const startCluster = Effect.fnUntraced(function* (size: number) {
  const specs = yield* Serving.nodeSpecs(size)
  const [n1] = yield* Effect.forEach(specs, serve, { concurrency: "unbounded" })
  yield* Effect.forEach(specs, ({ url }) => Http.awaitReady(url))
  const { host, url } = yield* startCaddy(specs[0]!)
  return { host, n1: n1!, specs, url, visitor: yield* Visitor.make(url, { host }) }
})

Command.scenario("the page and the files that it names load from below the proxy's path", () =>
  Effect.gen(function* () {
    const { specs, url, visitor } = yield* startCluster(1)
    const { status, text: html } = yield* visitor.get("/")
    expect(status).toBe(200)
    const names = Array.from(html.matchAll(/(?:href|src)="([^"]+\.(?:css|js))"/g), ([, name]) => name!)
    expect(names).toEqual([expect.stringMatching(/\.css$/), expect.stringMatching(/\.js$/)])
    for (const name of names) {
      // Resolve the name as a browser does. One that begins with a slash would leave /raft/.
      expect(new URL(name, `${url}/`).href).toBe(`${url}/${name}`)
      const direct = yield* Http.request("GET", `${specs[0]!.url}/${name}`)
      expect(yield* visitor.get(`/${name}`)).toEqual({ status: 200, text: direct.text })
    }
  })
)

Command.scenario("the page's buttons work through the proxy, and the open page shows their effects", () =>
  Effect.gen(function* () {
    const { visitor } = yield* startCluster(3)
    const page = yield* visitor.openEvents
    const leader = yield* page.until(DashboardClient.leaderOf)

    expect(yield* visitor.save("greeting", "hello")).toMatchObject({ status: 200 })
    yield* page.until(({ keys }) => (keys === 1 ? true : undefined))

    const to = leader === "n2" ? "n3" : "n2"
    expect(yield* visitor.post("/leader/leadership", { to })).toMatchObject({ status: 200 })
    yield* page.until((frame) => (DashboardClient.leaderOf(frame) === to ? true : undefined))
  })
)

Command.scenario("a request from another site's page is still refused behind the proxy", () =>
  Effect.gen(function* () {
    const { host, url, visitor } = yield* startCluster(1)
    const foreign = yield* Visitor.make(url, { host, origin: "http://other.example" })
    const refusal = { status: 403, text: expect.stringContaining("CrossSiteRequest") as string }
    expect(yield* foreign.save("greeting", "hello")).toEqual(refusal)
    expect(yield* foreign.post("/leader/leadership", {})).toEqual(refusal)
    expect(yield* visitor.get("/kv/greeting")).toMatchObject({ status: 404 })
  })
)

Command.scenario(
  "when the node is killed, the proxy ends the events, and serves them after its restart",
  () =>
    Effect.gen(function* () {
      const { n1, specs, visitor } = yield* startCluster(3)
      const page = yield* visitor.openEvents
      yield* page.until(DashboardClient.leaderOf)

      // A stream that stayed open would let the page show its last frame as the current state.
      n1.kill("SIGKILL")
      yield* n1.ended
      expect(Exit.isFailure(yield* Effect.exit(page.until(() => undefined)))).toBe(true)
      expect(yield* visitor.get("/events")).toMatchObject({ status: 502 })

      yield* serve(specs[0]!)
      const reconnected = yield* visitor.openEvents
      yield* reconnected.until(DashboardClient.leaderOf)
      expect(reconnected.hello()).toMatchObject({ servedBy: "n1" })
    })
)

Command.scenario("a node without --allowed-host refuses the proxy's host name, and names that flag", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    yield* Serving.serve(spec)
    const { host, url } = yield* startCaddy(spec)
    const visitor = yield* Visitor.make(url, { host })
    expect(yield* visitor.get("/")).toEqual({
      status: 403,
      text: expect.stringContaining("--allowed-host") as string
    })
  })
)
