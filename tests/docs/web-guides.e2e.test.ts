/**
 * Tests the example servers of the web guides `http-api.md` and `rest-routes.md`. Each server runs as a real
 * process. `guide.next()` is a guide's next shell block, and `paste` runs it as a reader would (see
 * Shell.ts).
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"

/**
 * Opens a shell with copies of these files of docs/snippets, runs the block that starts the server, and waits
 * until that is ready. Returns the shell, with the server's `url`, and with `outputOf`, which runs a further
 * block and returns what it prints.
 */
const serve = Effect.fnUntraced(function* (files: ReadonlyArray<string>, startBlock: string) {
  const shell = yield* Shell.open(files.map((file) => `docs/snippets/${file}`))
  // The guides also show responses that are errors, so drop the option `fail` that Shell.ts gives to curl.
  NodeFs.writeFileSync(NodePath.join(shell.directory, ".curlrc"), "silent\nshow-error\n")
  yield* shell.paste(startBlock)

  // The examples listen at port 7300, which the shell has replaced by `address(300)`.
  const url = `http://${shell.address(300)}`
  const isReady = Effect.match(Http.request("GET", `${url}/readyz`), {
    onFailure: () => false,
    onSuccess: ({ status }) => status === 200
  })
  yield* Command.until(isReady)
  return { ...shell, url, outputOf: (code: string) => Effect.map(shell.paste(code), ({ output }) => output) }
})

Command.scenario(
  "curl holds a seat, follows the held seats live, and can repeat a command with an idempotency key",
  () =>
    Effect.gen(function* () {
      const guide = yield* Shell.page("docs/guides/web/http-api.md")
      const files = ["web/contract.ts", "web/SeatShop.ts", "web/server.ts"]
      const { outputOf, paste } = yield* serve(files, guide.next())

      // Hold A1, and list the held seats. Then try to hold it again.
      expect(yield* outputOf(guide.next())).toBe('["A1"]')
      expect(yield* outputOf(guide.next())).toBe('{"_tag":"SeatTaken","seat":"A1"}')

      // This block leaves a `curl` running that prints each new list of held seats.
      const [liveQuery] = (yield* paste(guide.next())).started
      yield* liveQuery!.waitForOutput(/^data: \["A1"\]$/m)

      // Hold A2 twice with the same idempotency key. Without the key, the second call would get `SeatTaken`.
      const holdWithKey = guide.next()
      expect(yield* outputOf(holdWithKey)).toMatch(/^HTTP\/1.1 204/)
      expect(yield* outputOf(holdWithKey)).toMatch(/^HTTP\/1.1 204/)
      yield* liveQuery!.waitForOutput(/^data: \["A1","A2"\]$/m)
    })
)

Command.scenario(
  "a user signs up, logs in and books through REST routes, and each kind of bad request gets its status",
  () =>
    Effect.gen(function* () {
      const guide = yield* Shell.page("docs/guides/web/rest-routes.md")
      const files = ["RestShop", "route", "Bookings", "Login", "server"].map((name) => `rest/${name}.ts`)
      const { outputOf, url } = yield* serve(files, guide.next())

      // In the guide's block, Ann signs up, logs in, books A1 with the idempotency key "order-1", and reads
      // her booking.
      const booking = '{"id":1,"seat":"A1"}'
      expect(yield* outputOf(guide.next())).toBe(`{"name":"ann"}${booking}${booking}`)

      /** POSTs `json`, or sends a GET if there is none. Returns the answer as `<status> <body>`. */
      const send = (path: string, headers: Record<string, string>, json?: object) =>
        Effect.promise(async () => {
          const init = json === undefined ? {} : { method: "POST", body: JSON.stringify(json) }
          const response = await fetch(url + path, { ...init, headers })
          return `${response.status} ${await response.text()}`
        })
      /** Logs a user in, and returns the headers that authenticate that user. */
      const logIn = Effect.fnUntraced(function* (name: string) {
        const answer = yield* send("/sessions", {}, { name, password: "correct horse" })
        const { token } = JSON.parse(answer.slice("201 ".length)) as { token: string }
        return { authorization: `Bearer ${token}` }
      })
      yield* send("/users", {}, { name: "bob", password: "correct horse" })
      const ann = yield* logIn("ann")
      const bob = yield* logIn("bob")

      // A retry with Ann's idempotency key gets the first answer, but the key is refused for another seat.
      // Without the key, the same request is a new booking.
      const annWithKey = { ...ann, "idempotency-key": "order-1" }
      expect(yield* send("/bookings", annWithKey, { seat: "A1" })).toBe(`201 ${booking}`)
      expect(yield* send("/bookings", annWithKey, { seat: "A2" })).toMatch(/^422 .*ApiError/)
      expect(yield* send("/bookings", ann, { seat: "A1" })).toBe('409 {"message":"That seat is taken"}')

      // An invalid body or path gets an answer that names the field.
      expect(yield* send("/bookings", ann, { seat: "" })).toMatch(/^400 .*seat/)
      expect(yield* send("/bookings", ann, { seat: "A3", dryRun: true })).toMatch(/^400 .*dryRun/)
      expect(yield* send("/bookings/first", ann)).toMatch(/^400 .*id/)

      // Ann's booking is hidden from another user, from callers without a valid token, and from another site.
      expect(yield* send("/bookings/1", bob)).toMatch(/^404/)
      expect(yield* send("/bookings/1", {})).toMatch(/^401 .*ApiError/)
      expect(yield* send("/bookings/1", { authorization: "Bearer invented" })).toMatch(/^401/)
      expect(yield* send("/bookings/1", { ...ann, origin: "https://evil.example" })).toMatch(/^403/)

      // Nobody can sign up under Ann's name. A wrong password and an unknown name get the same status.
      expect(yield* send("/users", {}, { name: "ann", password: "another one" })).toMatch(/^409/)
      for (const name of ["ann", "nobody"])
        expect(yield* send("/sessions", {}, { name, password: "a wrong one" })).toMatch(/^401/)

      // The routes limit a body to 16 KiB. A larger one gets a 4xx status, or its connection is closed.
      const tooLarge = yield* Effect.exit(send("/bookings", ann, { seat: "A3", padding: "x".repeat(20_000) }))
      expect(Exit.isSuccess(tooLarge) ? tooLarge.value : "closed").toMatch(/^(4|closed)/)
    })
)
