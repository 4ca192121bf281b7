/**
 * The application of docs/guides/web/login.md on a real port. The test plays the provider and the browser.
 */
import * as Caller from "@effect-raft/core/Caller"
import { MachineAtoms, MachineWeb, WebServer } from "@effect-raft/web"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Stream } from "effect"
import { FetchHttpClient, HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import { AsyncResult, AtomRegistry } from "effect/reactivity"
import { createHmac, createSign, generateKeyPairSync } from "node:crypto"
import { afterEach, vi } from "vitest"
import { contract } from "../../docs/snippets/login/contract.ts"
import { Keys } from "../../docs/snippets/login/Login.ts"
import { options, Routes } from "../../docs/snippets/login/Routes.ts"
import { LoginShop } from "../../docs/snippets/login/LoginShop.ts"

/** Effect would keep the first `fetch` that it sees, but each test replaces it. */
const Provider = Layer.succeed(FetchHttpClient.Fetch, (...args) => fetch(...args))

const serve = (address: WebServer.Options) =>
  HttpRouter.serve(Routes, { disableLogger: true }).pipe(
    Layer.provide(Provider),
    Layer.provideMerge(WebServer.layer(address))
  )

const Tickets = HttpRouter.add(
  "GET",
  "/tickets.txt",
  Effect.gen(function* () {
    const caller = yield* Caller.Current
    const seats = yield* LoginShop.use((shop) => shop.MySeats())
    return HttpServerResponse.text(`Tickets of ${caller?.id}: ${seats.join(", ")}`)
  })
).pipe(Layer.provide(MachineWeb.layerCaller(options)))

const Streamed = HttpRouter.add(
  "GET",
  "/streamed",
  LoginShop.useSync((shop) =>
    HttpServerResponse.stream(Stream.encodeText(Stream.fromIterableEffect(shop.MySeats())))
  )
).pipe(Layer.provide(MachineWeb.layerCaller(options)))

vi.stubGlobal("location", new URL("https://tickets.example"))
const shop = MachineAtoms.make(contract, { urls: ["/shop"] })
const mySeats = shop.live("MySeats", {})
const hold = shop.command("Hold", ({ seat }, update) => update("MySeats", {}, (all) => [...all, seat]))
vi.unstubAllGlobals()
afterEach(() => vi.unstubAllGlobals())

const provider = generateKeyPairSync("rsa", { modulusLength: 2048 })
const stranger = generateKeyPairSync("rsa", { modulusLength: 2048 })
const published = {
  keys: ["1", "next"].map((kid) => ({ ...provider.publicKey.export({ format: "jwk" }), kid }))
}
const claims = { iss: "https://id.example", aud: "your-client-id", sub: "ann", exp: 2 ** 32 }

const encode = (header: object, changes = {}) =>
  [
    { alg: "RS256", kid: "1", ...header },
    { ...claims, ...changes }
  ]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".")
const sign = (changes: object, key = provider.privateKey, header = {}) => {
  const text = encode(header, changes)
  return `${text}.${createSign("sha256").update(text).sign(key, "base64url")}`
}
const symmetric = encode({ alg: "HS256" })
const publicPem = provider.publicKey.export({ format: "pem", type: "spki" })

const tokens = { ann: sign({}), bob: sign({ sub: "bob" }) }
const badTokens = {
  missing: "",
  malformed: "ann",
  expired: sign({ exp: 1 }),
  endless: sign({ exp: undefined }),
  withoutUser: sign({ sub: undefined }),
  otherAudience: sign({ aud: "another-client" }),
  otherIssuer: sign({ iss: "https://evil.example" }),
  forged: sign({}, stranger.privateKey),
  unknownKey: sign({}, stranger.privateKey, { kid: "2" }),
  withoutKeyId: sign({}, stranger.privateKey, { kid: undefined }),
  unsigned: `${encode({ alg: "none" })}.`,
  publicKeyAsSecret: `${symmetric}.${createHmac("sha256", publicPem).update(symmetric).digest("base64url")}`
}

const realFetch = fetch
const readCookie = (response: Response) => response.headers.get("set-cookie")!.split(";")[0]!

const start = Effect.gen(function* () {
  vi.stubGlobal("fetch", () => Promise.resolve(Response.json(published)))
  const context = yield* Layer.build(
    Layer.provideMerge(serve({ port: 0, drainDelay: 0 }), LoginShop.layerMemory)
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
  const request = (path: string, init: RequestInit) => Effect.promise(() => realFetch(url + path, init))
  return {
    url,
    request,
    machine: Context.get(context, LoginShop),
    logIn: (token: string) =>
      request("/session", { method: "PUT", headers: { authorization: `Bearer ${token}` } }),
    post: (name: string, headers: Record<string, string>) =>
      request(`/shop/${name}`, {
        method: "POST",
        headers: { "content-type": "application/json", ...headers },
        body: JSON.stringify({ seat: "a1" })
      }).pipe(Effect.map(({ status }) => status))
  }
})

it.live("an outage of the provider is an error of the server, not a logout", () =>
  Effect.gen(function* () {
    const { post } = yield* start
    vi.stubGlobal("fetch", () => Promise.resolve(new Response(null, { status: 502 })))
    assert.equal(yield* post("Hold", { cookie: `__Host-token=${tokens.ann}` }), 500)
  })
)

it.live("an invalid token neither logs in nor works as a cookie", () =>
  Effect.gen(function* () {
    const { logIn, post } = yield* start
    for (const [name, token] of Object.entries(badTokens)) {
      assert.equal((yield* logIn(token)).status, 401, name)
      assert.equal(yield* post("Hold", { cookie: `__Host-token=${token}` }), 401, name)
    }
  })
)

it.live("customers see and release only their own seats, until they log out", () =>
  Effect.gen(function* () {
    const { logIn, post, request } = yield* start
    const login = yield* logIn(tokens.ann)
    assert.includeMembers(login.headers.get("set-cookie")!.split("; "), ["HttpOnly", "Secure", "Path=/"])
    const ann = { cookie: readCookie(login) }
    const bob = { cookie: readCookie(yield* logIn(tokens.bob)) }
    const key = { "idempotency-key": "first" }
    assert.equal(yield* post("Hold", { ...ann, ...key }), 204)
    assert.equal(yield* post("Hold", { ...ann, ...key }), 204)
    assert.equal(yield* post("Hold", { ...bob, ...key }), 409)
    const seats = yield* request("/shop/MySeats", { headers: bob })
    assert.equal(yield* Effect.promise(() => seats.text()), "[]")
    assert.equal(yield* post("Ban", bob), 404)
    assert.equal(yield* post("Release", bob), 403)
    assert.equal(yield* post("Release", { ...ann, origin: "https://evil.example" }), 403)
    assert.equal(yield* post("Release", ann), 204)
    const logout = yield* request("/session", { method: "DELETE" })
    assert.equal(yield* post("Hold", { cookie: readCookie(logout) }), 401)
  })
)

it.live(
  "routes of one's own call as the web user, also in a streamed body, and leave other routes alone",
  () =>
    Effect.gen(function* () {
      const { logIn, machine } = yield* start
      const Operator = HttpRouter.add(
        "GET",
        "/operator",
        Effect.map(Caller.Current, (caller) => HttpServerResponse.text(`${caller?.kind}`))
      )
      const context = yield* HttpRouter.serve(Layer.mergeAll(Tickets, Streamed, Operator), {
        disableLogger: true
      }).pipe(
        Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
        Layer.provide([Layer.succeed(LoginShop, machine), Layer.provide(Keys, Provider)]),
        Layer.build
      )
      const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
      const get = (path: string, headers: Record<string, string>) =>
        Effect.promise(async () => {
          const response = await realFetch(url + path, { headers })
          return response.ok ? response.text() : response.status
        })
      const ann = { cookie: readCookie(yield* logIn(tokens.ann)) }
      yield* Effect.provideService(machine.Hold({ seat: "a1" }), Caller.Current, Caller.web("ann"))
      assert.equal(yield* get("/tickets.txt", ann), "Tickets of ann: a1")
      assert.equal(yield* get("/streamed", ann), "a1")
      assert.equal(yield* get("/operator", ann), "undefined")
      assert.equal(yield* get("/tickets.txt", {}), 401)
      assert.equal(yield* get("/tickets.txt", { ...ann, origin: "https://evil.example" }), 403)
      yield* machine.Ban({ id: "ann" })
      assert.equal(yield* get("/tickets.txt", ann), 403)
    })
)

it.live("a page shows its seat before the reply, and a ban ends its live query", () =>
  Effect.gen(function* () {
    const { logIn, machine, url } = yield* start
    const headers = { cookie: readCookie(yield* logIn(tokens.ann)), origin: "https://tickets.example" }
    class BrowserSocket extends WebSocket {
      constructor(address: string) {
        // Only Node's WebSocket takes headers.
        super(address.replace("wss://tickets.example", url), { headers } as never)
      }
    }
    vi.stubGlobal("WebSocket", BrowserSocket)
    const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
    registry.mount(mySeats)
    assert.deepEqual(yield* AtomRegistry.getResult(registry, mySeats), [])
    const reply = registry.get(hold)({ seat: "a1" })
    assert.deepEqual(AsyncResult.getOrThrow(registry.get(mySeats)), ["a1"])
    assert.deepEqual(yield* Effect.promise(() => reply), Exit.void)
    assert.deepEqual(yield* AtomRegistry.getResult(registry, mySeats, { suspendOnWaiting: true }), ["a1"])
    yield* machine.Ban({ id: "ann" })
    const error = yield* Effect.flip(Stream.runDrain(AtomRegistry.toStreamResult(registry, mySeats)))
    assert.equal(error.status, 403)
  })
)
