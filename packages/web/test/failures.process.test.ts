/** Only the application's own exceptions are a 500, and a user who repeats a failure cannot fill the log. */
import * as Caller from "@effect-raft/core/Caller"
import * as RaftError from "@effect-raft/core/RaftError"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Logger, Metric, References, Schema } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as WebServer from "../src/WebServer.ts"
import { serve } from "./support/Served.ts"

const method = { payload: { text: Schema.String }, success: Schema.String }
const contract = { commands: { Throw: method, Echo: method }, queries: { Broken: method } }
const allow = () => true
const throwText = (_: unknown, { text }: { readonly text: string }) => {
  throw new Error(text)
}

class Texts extends SqlMachine.Service<Texts>()("test/Texts", {
  migrations: ["CREATE TABLE t (a)"],
  ...SqlMachine.implement(contract, {
    Throw: { allow, apply: throwText },
    Echo: { allow, apply: (_, { text }) => ({ success: text.repeat(6) }) },
    Broken: { allow, read: throwText }
  })
}) {}

/** With a `reason`, `Echo` and the route `/own` fail with it. */
const start = (reason?: RaftError.SpecificReason) => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Texts, { size: 1 })
    const texts = cluster.remote(Texts, yield* cluster.awaitLeader())
    const failure = reason && Effect.fail(RaftError.fromReason(reason))
    const routes = Layer.merge(
      MachineWeb.layer("texts", contract, Texts, {
        caller: ({ url }) => (url.endsWith("?die") ? Effect.die("bad") : Effect.succeed(Caller.web("eve")))
      }),
      HttpRouter.add("GET", "/own", failure ?? Effect.never)
    )
    const context = yield* HttpRouter.serve(routes, { disableLogger: true }).pipe(
      Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
      Layer.provide(Layer.succeed(Texts, { ...texts, ...(failure && { Echo: () => failure }) })),
      Layer.build
    )
    const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
    const send = (path: string, text?: string, headers = {}) =>
      Effect.promise(async () => {
        const response = await fetch(url + path, {
          headers: { "content-type": "application/json", ...headers },
          ...(text !== undefined && { method: "POST", body: JSON.stringify({ text }) })
        })
        return `${response.status} ${await response.text()}`
      })
    return { cluster, lines, send, metrics: Effect.provideContext(Metric.snapshot, yield* Effect.context()) }
  }).pipe(
    Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])),
    Effect.provideService(References.MinimumLogLevel, "Warn"),
    Effect.provideService(Metric.MetricRegistry, new Map())
  )
}

for (const [what, path, text, loggers] of [
  ["a command", "/texts/Throw", "\0".repeat(5000), 2],
  ["a query", `/texts/Broken?text=${"%00".repeat(5000)}`, undefined, 1],
  ["the option caller", "/texts/Broken?die", undefined, 1]
] as const)
  it.effect(`${what} that throws 50 times is logged five times, shortened, and the rest is counted`, () =>
    Effect.gen(function* () {
      const { cluster, lines, send } = yield* start()
      for (const answer of yield* Effect.replicateEffect(send(path, text), 50)) expect(answer).toMatch(/^500/)
      expect(lines.length).toBe(5 * loggers)
      for (const line of lines.splice(0)) expect(line.length).toBeLessThan(5000)
      yield* Effect.andThen(cluster.advance("1 minute"), send(path, text))
      expect(lines.filter((line) => line.includes("(45 similar"))).toHaveLength(loggers)
    })
  )

for (const [reason, status, limit] of [
  [new RaftError.Overloaded({ bound: "maxQueuedRequests", limit: 1 }), 503, "maxQueuedRequests"],
  [
    new RaftError.Overloaded({ kind: "CallerQuota", bound: "idempotencyKeys", limit: 1 }),
    429,
    "idempotencyKeys"
  ],
  [new RaftError.QueryTooExpensive({ bound: "maxQueryRows", limit: 1 }), 400, "maxQueryRows"],
  [new RaftError.QuotaExceeded({ resource: "disk" }), 507, "quota"],
  [new RaftError.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: false }), 400, "maxAnswerBytes"],
  [new RaftError.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: true }), 410, "maxAnswerBytes"]
] as const)
  it.effect(
    `the node's limit ${limit} is a ${status} with a metric and one warning, also in an own route`,
    () =>
      Effect.gen(function* () {
        const { lines, metrics, send } = yield* start(reason)
        const answers = yield* Effect.replicateEffect(send("/texts/Echo", ""), 3)
        expect(lines).toEqual([expect.stringContaining(limit)])
        for (const answer of [...answers, yield* send("/own")])
          expect(answer).toContain(`${status} {"_tag":"ApiError"`)
        const refusals = (yield* metrics).find(
          ({ attributes, type }) => type === "Counter" && attributes?.["limit"] === limit
        )
        expect(refusals?.state).toMatchObject({ count: 4 })
      })
  )

it.effect("half of a surrogate pair is a 400 at any depth, and other odd text is accepted", () =>
  Effect.gen(function* () {
    const { add, connect } = yield* serve()
    const ann = { user: "ann" }
    expect((yield* add("😀\0\uffff", ann)).status).toBe(200)
    expect(yield* add("\ud83d", ann)).toMatchObject({ status: 400, body: { field: "text" } })
    const { request } = yield* connect(ann)
    for (const extra of [{ a: ["\udc00"] }, [{ "\ud83d": 1 }]]) {
      const answer = yield* request("Add", { key: "a", input: { text: "", extra } })
      expect(JSON.stringify(answer)).toContain("extra: Expected well-formed Unicode")
    }
  })
)

it.effect("a retry whose first reply was too large to be kept is a 410", () =>
  Effect.gen(function* () {
    const { send } = yield* start()
    const echo = (key: string) => send("/texts/Echo", "x".repeat(500_000), { "idempotency-key": key })
    // Five of these replies fit into the caller's allowance.
    for (const key of "abcdefe") expect((yield* echo(key)).slice(0, 3)).toBe("200")
    expect(yield* echo("f")).toMatch(/^410.*"outcome":"unknown"/)
  })
)
