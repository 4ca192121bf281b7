/**
 * Tests which cookie the template's login sets and accepts. A sibling subdomain can plant any cookie whose
 * name does not begin with `__Host-`, so the plain name may count only where the shop has no HTTPS.
 *
 * The login's routes run as a plain function from a request to a response, so that a test can choose `Host`.
 */
import { Caller } from "@effect-raft/core"
import { expect, it, vi } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { onTestFinished } from "vitest"
import { caller, Login } from "../../examples/shop/src/Login.ts"
import { Shop } from "../../examples/shop/src/Shop.ts"

/** Runs the template's `caller` as the server, as `MachineWeb` does. */
const Whoami = HttpRouter.add("GET", "/whoami", (request) =>
  Effect.map(Caller.asServer(caller(request)), ({ id }) =>
    HttpServerResponse.text(id === null ? "anonymous" : "a guest")
  )
)

const strong = "__Host-session"
const plain = "session"

it.each([
  { servers: "https://shop.example", host: "shop.example", name: strong },
  // A proxy may replace the host with that of the node.
  { servers: "https://shop.example", host: "127.0.0.1:3000", name: strong },
  { servers: "http://127.0.0.1:3000,https://shop.example", host: "shop.example", name: strong },
  // The Helm chart sets no SERVERS.
  { servers: undefined, host: "shop.example", name: strong },
  { servers: undefined, host: "localhost.shop.example", name: strong },
  // Forwarded ports, and development.
  { servers: undefined, host: "127.0.0.1:3000", name: plain },
  { servers: undefined, host: "localhost", name: plain },
  { servers: undefined, host: "[::1]:3000", name: plain },
  { servers: "http://127.0.0.1:3000", host: "127.0.0.1:3001", name: plain }
])("with SERVERS $servers, $host sets and accepts only the cookie $name", async ({ host, name, servers }) => {
  vi.stubEnv("SERVERS", servers)
  const app = Layer.provideMerge(Layer.merge(Login, Whoami), Shop.layerMemory)
  const { dispose, handler } = HttpRouter.toWebHandler(app, { disableLogger: true })
  onTestFinished(async () => {
    vi.unstubAllEnvs()
    await dispose()
  })
  // No header that a page can influence may select the plain name.
  const headers = { host, origin: "http://localhost:3000", "x-forwarded-proto": "http" }
  const send = (method: string, path: string, cookie = "") =>
    handler(new Request(`http://${host}${path}`, { method, headers: { ...headers, cookie } }))

  const [cookie = "", ...attributes] = (await send("PUT", "/session")).headers.get("set-cookie")!.split("; ")
  const [givenName, token] = cookie.split("=")
  expect(givenName).toBe(name)
  expect(attributes.includes("Secure")).toBe(name === strong)

  const otherName = name === strong ? plain : strong
  expect(await (await send("GET", "/whoami", cookie)).text()).toBe("a guest")
  expect(await (await send("GET", "/whoami", `${otherName}=${token}`)).text()).toBe("anonymous")
})
