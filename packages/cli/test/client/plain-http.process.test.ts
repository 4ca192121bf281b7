/** Redirects, proxies and the limits of `fetch` at an `http:` endpoint. All servers are fakes on loopback. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { setTimeout } from "node:timers/promises"
import * as Command from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as ExitCode from "../../src/ExitCode.ts"
import * as FakeServer from "../support/FakeServer.ts"
import * as FakeStatus from "../support/FakeStatus.ts"

/** `transfer` reads the status, and then sends one write to this path. */
const writePath = "/leadership"

const transferAt = (url: string) => [
  "transfer",
  "-e",
  url,
  "--user",
  "me:secret",
  ...LongTimeouts.clientFlags
]

const authorization = `Basic ${btoa("me:secret")}`

/** A leader that records its writes, and answers them with `answerWrite`. */
const startLeader = Effect.fnUntraced(function* (
  answerWrite: FakeServer.Handler = () => Response.json({ leader: "n1" })
) {
  const writes: Array<{ readonly url: string; readonly authorization: string | null }> = []
  const url = yield* FakeServer.start((request) => {
    if (request.method === "GET")
      return request.url.endsWith("/status")
        ? Response.json(FakeStatus.of("n2"))
        : new Response(null, { status: 404 })
    writes.push({ url: request.url, authorization: request.headers.get("authorization") })
    return answerWrite(request)
  })
  return { url, writes }
})

Command.scenario("a redirect is not followed, and the error names its target", () =>
  Effect.gen(function* () {
    const leader = yield* startLeader()
    const url = yield* FakeServer.start((request) =>
      Response.redirect(leader.url + new URL(request.url).pathname, 307)
    )
    const { code, errorLines } = yield* InProcess.run(["transfer", "-e", url, "--timeout", "1000"])
    expect(errorLines.join()).toContain(`a redirect with status 307 to ${leader.url}/status was not followed`)
    expect([code, leader.writes]).toEqual([ExitCode.unavailable, []])
  })
)

for (const status of [302, 307])
  Command.scenario(
    `a write that is redirected with ${status} has an unknown outcome, and is not repeated`,
    () =>
      Effect.gen(function* () {
        // If the CLI followed with a GET, the 404 would suggest that nothing has changed.
        const { url, writes } = yield* startLeader((request) => Response.redirect(request.url, status))
        const { code, errorLines } = yield* InProcess.run(transferAt(url))
        expect(errorLines.join()).toContain(`status ${status}`)
        expect([code, writes.length]).toEqual([ExitCode.outcomeUnknown, 1])
      })
  )

Command.scenario("a port that fetch blocks is reported with the way out, and the write has no effect", () =>
  Effect.gen(function* () {
    const blockedPort = 6566
    const url = yield* FakeServer.start(() => Response.json(FakeStatus.of("n2")), blockedPort)
    const { code, errorLines } = yield* InProcess.run(["transfer", "-e", url, "--timeout", "200"])
    expect(errorLines.join()).toContain("(bad port). Give the node or your tunnel another port")
    expect(code).toBe(ExitCode.unavailable)
  })
)

/** Until the Scope closes, `fetch` gives up after 1 ms of silence by default, instead of five minutes. */
const shortenFetchTimeouts = Effect.gen(function* () {
  // Node creates the default dispatcher when it loads `fetch`.
  yield* Effect.promise(() => fetch("data:,"))
  const key = Symbol.for("undici.globalDispatcher.2")
  const original = Reflect.get(globalThis, key) as object
  const Agent = original.constructor as new (options: object) => object
  Reflect.set(globalThis, key, new Agent({ headersTimeout: 1, bodyTimeout: 1 }))
  yield* Effect.addFinalizer(() => Effect.sync(() => Reflect.set(globalThis, key, original)))
})

Command.scenario("a request may take longer than fetch waits by default", () =>
  Effect.gen(function* () {
    yield* shortenFetchTimeouts
    // `fetch` notices a timeout up to a second late.
    const { url } = yield* startLeader(() => setTimeout(1_500, Response.json({ leader: "n1" })))
    const { outputLines } = yield* InProcess.run(transferAt(url))
    expect(outputLines).toEqual(["n1 is the leader"])
  })
)

Command.scenario("a write whose connection is closed has an unknown outcome, and is not repeated", () =>
  Effect.gen(function* () {
    const { url, writes } = yield* startLeader(() => Promise.reject(new Error("the connection is lost")))
    const { code } = yield* InProcess.run(transferAt(url))
    expect([code, writes.length]).toEqual([ExitCode.outcomeUnknown, 1])
  })
)

for (const { variables, isProxied } of [
  { variables: { NODE_USE_ENV_PROXY: "1", no_proxy: "" }, isProxied: true },
  { variables: { NODE_USE_ENV_PROXY: "1", no_proxy: "127.0.0.1" }, isProxied: false },
  { variables: { NODE_USE_ENV_PROXY: "0", no_proxy: "" }, isProxied: false }
])
  Command.scenario(`with ${JSON.stringify(variables)}, the proxy is ${isProxied ? "used" : "not used"}`, () =>
    Effect.gen(function* () {
      const [proxy, node] = yield* Effect.all([startLeader(), startLeader()])
      // The lower-case names take precedence over any that the test has inherited.
      const env = { NO_PROXY: "", ...variables, http_proxy: proxy.url }
      yield* Command.run(transferAt(node.url), "", { program: Command.bundle, env })
      const write = { url: node.url + writePath, authorization }
      expect([proxy.writes, node.writes]).toEqual(isProxied ? [[write], []] : [[], [write]])
    })
  )
