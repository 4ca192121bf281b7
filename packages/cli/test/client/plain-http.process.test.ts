/** Redirects and proxies between the CLI and an `http:` endpoint. All servers here are fakes on loopback. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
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

Command.scenario("all requests follow a redirect to another origin, but without the password", () =>
  Effect.gen(function* () {
    const leader = yield* startLeader()
    const url = yield* FakeServer.start((request) =>
      Response.redirect(leader.url + new URL(request.url).pathname, request.method === "GET" ? 302 : 307)
    )
    yield* InProcess.run(transferAt(url))
    expect(leader.writes).toEqual([{ url: leader.url + writePath, authorization: null }])
  })
)

Command.scenario("a write keeps its password and its body in a redirect within its origin", () =>
  Effect.gen(function* () {
    const { url, writes } = yield* startLeader(async (request) =>
      request.url.endsWith(writePath)
        ? Response.redirect(new URL("/moved", request.url), 308)
        : Response.json({ leader: ((await request.json()) as { readonly to: string }).to })
    )
    const { outputLines } = yield* InProcess.run([...transferAt(url), "--to", "n1"])
    expect(outputLines).toEqual(["n1 is the leader"])
    expect(writes.at(-1)).toEqual({ url: `${url}/moved`, authorization })
  })
)

for (const [status, scheme] of [
  [302, "http:"],
  [303, "http:"],
  [307, "ftp:"]
] as const)
  Command.scenario(`a write that is redirected with ${status} to ${scheme} has an unknown outcome`, () =>
    Effect.gen(function* () {
      // If the CLI followed with a GET, the 404 would suggest that nothing has changed.
      const { url } = yield* startLeader((request) =>
        Response.redirect(request.url.replace("http:", scheme), status)
      )
      const { code, errorLines } = yield* InProcess.run(transferAt(url))
      expect(errorLines.join()).toContain(`status ${status}`)
      expect(code).toBe(ExitCode.outcomeUnknown)
    })
  )

Command.scenario("a redirect to a URL with a user name is reported, and not followed", () =>
  Effect.gen(function* () {
    // `node:http` would throw when it decodes this name.
    const { url } = yield* startLeader((request) =>
      Response.redirect(request.url.replace("//", "//%zz@"), 307)
    )
    const { code, errorLines } = yield* InProcess.run(transferAt(url))
    expect(errorLines.join()).toContain("status 307")
    expect(code).toBe(ExitCode.outcomeUnknown)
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
