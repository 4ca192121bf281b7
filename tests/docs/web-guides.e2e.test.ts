/** The examples of the guides "Serve a machine over HTTP" and "REST routes of your own". */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"

/** Runs the first block of a guide, which starts the server. */
const serve = Effect.fnUntraced(function* (files: ReadonlyArray<string>, block: string) {
  const shell = yield* Shell.open(files.map((file) => `docs/snippets/${file}`))
  // The guides also show responses that are errors.
  NodeFs.writeFileSync(NodePath.join(shell.directory, ".curlrc"), "silent\nshow-error\n")
  yield* shell.paste(block)
  const url = `http://${shell.address(300)}`
  const isReady = Effect.match(Http.request("GET", `${url}/readyz`), {
    onFailure: () => false,
    onSuccess: ({ status }) => status === 200
  })
  yield* Command.until(isReady)
  return { ...shell, url, outputOf: (code: string) => Effect.map(shell.paste(code), ({ output }) => output) }
})

const web = ["web/contract.ts", "web/SeatShop.ts", "web/server.ts"]

Command.scenario("curl calls a command and a query of the contract, and follows the query", () =>
  Effect.gen(function* () {
    const guide = yield* Shell.page("docs/guides/web/http-api.md")
    const { outputOf, paste } = yield* serve(web, guide.next())
    expect(yield* outputOf(guide.next())).toBe('["A1"]')
    expect(yield* outputOf(guide.next())).toBe('{"_tag":"SeatTaken","seat":"A1"}')
    const [live] = (yield* paste(guide.next())).started
    yield* live!.waitForOutput(/^data: \["A1"\]$/m)
    const keyed = guide.next()
    for (const _ of [1, 2]) expect(yield* outputOf(keyed)).toMatch(/^HTTP\/1.1 204/)
    yield* live!.waitForOutput(/^data: \["A1","A2"\]$/m)
  })
)

Command.scenario(
  "a user signs up, logs in and books through REST routes, and each mistake has its status",
  () =>
    Effect.gen(function* () {
      const guide = yield* Shell.page("docs/guides/web/rest-routes.md")
      const files = ["RestShop", "route", "Bookings", "Login", "server"].map((name) => `rest/${name}.ts`)
      const { outputOf, url } = yield* serve(files, guide.next())
      const booking = '{"id":1,"seat":"A1"}'
      expect(yield* outputOf(guide.next())).toBe(`{"name":"ann"}${booking}${booking}`)

      const send = (path: string, headers: Record<string, string>, json?: object) =>
        Effect.promise(async () => {
          const init = json === undefined ? {} : { method: "POST", body: JSON.stringify(json) }
          const response = await fetch(url + path, { ...init, headers })
          return `${response.status} ${await response.text()}`
        })
      const logIn = (name: string) =>
        Effect.map(send("/sessions", {}, { name, password: "correct horse" }), (text) => ({
          authorization: `Bearer ${(JSON.parse(text.slice(4)) as { token: string }).token}`
        }))
      yield* send("/users", {}, { name: "bob", password: "correct horse" })
      const [ann, bob] = [yield* logIn("ann"), yield* logIn("bob")]
      const first = { ...ann, "idempotency-key": "order-1" }

      expect(yield* send("/bookings", first, { seat: "A1" })).toBe(`201 ${booking}`)
      expect(yield* send("/bookings", first, { seat: "A2" })).toMatch(/^422 .*ApiError/)
      expect(yield* send("/bookings", ann, { seat: "A1" })).toBe('409 {"message":"That seat is taken"}')
      expect(yield* send("/bookings", ann, { seat: "" })).toMatch(/^400 .*seat/)
      expect(yield* send("/bookings/first", ann)).toMatch(/^400 .*id/)
      expect(yield* send("/bookings/1", bob)).toMatch(/^404/)
      expect(yield* send("/bookings/1", {})).toMatch(/^401 .*ApiError/)
      expect(yield* send("/bookings/1", { authorization: "Bearer invented" })).toMatch(/^401/)
      expect(yield* send("/bookings/1", { ...ann, origin: "https://evil.example" })).toMatch(/^403/)
      expect(yield* send("/users", {}, { name: "ann", password: "another one" })).toMatch(/^409/)
      for (const name of ["ann", "nobody"])
        expect(yield* send("/sessions", {}, { name, password: "a wrong one" })).toMatch(/^401/)
      const large = yield* Effect.exit(send("/bookings", ann, { seat: "A3", padding: "x".repeat(20_000) }))
      expect(Exit.isSuccess(large) ? large.value : "closed").toMatch(/^(4|closed)/)
    })
)
