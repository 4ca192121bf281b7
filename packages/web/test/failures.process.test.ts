/**
 * Tests how a web server answers, logs and counts calls that fail. An exception in the application's code is
 * a 500, whereas a limit of the node or malformed input has a status of its own. A user who repeats a failure
 * must not be able to fill the log.
 *
 * The server listens on a real port. Its node is a test cluster of one, on virtual time.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as RaftError from "@effect-raft/core/RaftError"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Metric, References, Schema } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as WebServer from "../src/WebServer.ts"
import { serve } from "./support/Served.ts"

const method = { payload: { text: Schema.String }, success: Schema.String }
const contract = { commands: { Throw: method, Echo: method }, queries: { Broken: method } }
const allow = () => true
const throwText = (_: unknown, { text }: { readonly text: string }) => {
  throw new Error(text)
}

const echoRepeats = 6

/** `Throw` and `Broken` throw an error that quotes their input. `Echo` returns its input six times. */
class Texts extends SqlMachine.Service<Texts>()("test/Texts", {
  migrations: ["CREATE TABLE t (a)"],
  ...SqlMachine.implement(contract, {
    Throw: { allow, apply: throwText },
    Echo: { allow, apply: (_, { text }) => ({ success: text.repeat(echoRepeats) }) },
    Broken: { allow, read: throwText }
  })
}) {}

/**
 * Serves `Texts` through a remote client, and captures the warnings, errors and metrics. All requests come
 * from one user, but the option `caller`, which authenticates them, dies for a URL that ends with `?die`.
 *
 * If `refusal` is given, `Echo` fails with it, without reaching the node. So does `/own`, which stands for a
 * route that the application has written itself.
 */
const start = ({ refusal }: { readonly refusal?: RaftError.SpecificReason } = {}) => {
  const logs = LogCapture.make()
  return Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Texts, { size: 1 })
    const texts = cluster.remote(Texts, yield* cluster.awaitLeader())
    const failure = refusal === undefined ? undefined : Effect.fail(RaftError.fromReason(refusal))
    const service = failure === undefined ? texts : { ...texts, Echo: () => failure }
    const routes = Layer.merge(
      MachineWeb.layer("texts", contract, Texts, {
        caller: ({ url }) => (url.endsWith("?die") ? Effect.die("bad") : Effect.succeed(Caller.web("eve")))
      }),
      HttpRouter.add("GET", "/own", failure ?? Effect.never)
    )
    const context = yield* HttpRouter.serve(routes, { disableLogger: true }).pipe(
      Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
      Layer.provide(Layer.succeed(Texts, service)),
      Layer.build
    )
    const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
    /** Sends a POST if there is a `text`, and otherwise a GET. Returns the status, a space and the body. */
    const send = (path: string, text?: string, headers = {}) =>
      Effect.promise(async () => {
        const response = await fetch(url + path, {
          headers: { "content-type": "application/json", ...headers },
          ...(text !== undefined && { method: "POST", body: JSON.stringify({ text }) })
        })
        return `${response.status} ${await response.text()}`
      })
    return { cluster, logs, send, metrics: Effect.provideContext(Metric.snapshot, yield* Effect.context()) }
  }).pipe(
    Effect.provide(logs.layer),
    Effect.provideService(References.MinimumLogLevel, "Warn"),
    Effect.provideService(Metric.MetricRegistry, new Map())
  )
}

describe("an exception in the application's code", () => {
  /** How many similar errors are logged in a minute. */
  const loggedPerMinute = 5
  /** A line that is shorter than this cannot quote a whole input. */
  const inputLength = 5000

  // The log escapes each NUL with several characters, so these inputs would make very long messages.
  const throwingCalls = [
    // Both the node that applies a command and the web server log its exception.
    { thrower: "a command", path: "/texts/Throw", text: "\0".repeat(inputLength), linesPerFailure: 2 },
    { thrower: "a query", path: `/texts/Broken?text=${"%00".repeat(inputLength)}`, linesPerFailure: 1 },
    { thrower: "the option `caller`", path: "/texts/Broken?die", linesPerFailure: 1 }
  ]

  for (const { linesPerFailure, path, text, thrower } of throwingCalls)
    it.effect(
      `if ${thrower} throws 50 times, five errors are logged, shortened, and the rest are counted`,
      () =>
        Effect.gen(function* () {
          const { cluster, logs, send } = yield* start()
          const failures = 50
          const answers = yield* Effect.replicateEffect(send(path, text), failures)
          for (const answer of answers) expect(answer).toMatch(/^500/)
          expect(logs.lines.length).toBe(loggedPerMinute * linesPerFailure)
          for (const line of logs.lines) expect(line.length).toBeLessThan(inputLength)

          // The first message of the next minute says how many were omitted.
          logs.clear()
          yield* cluster.advance("1 minute")
          yield* send(path, text)
          const omitted = failures - loggedPerMinute
          expect(logs.lines.filter((line) => line.includes(`(${omitted} similar`))).toHaveLength(
            linesPerFailure
          )
        })
    )
})

describe("a limit of the node", () => {
  /** `refusal` is the node's reason, and `limit` is the name of the limit in the log and in the metric. */
  const refusedCalls = [
    {
      refusal: new RaftError.Overloaded({ bound: "maxQueuedRequests", limit: 1 }),
      status: 503,
      limit: "maxQueuedRequests"
    },
    {
      refusal: new RaftError.Overloaded({ kind: "CallerQuota", bound: "idempotencyKeys", limit: 1 }),
      status: 429,
      limit: "idempotencyKeys"
    },
    {
      refusal: new RaftError.QueryTooExpensive({ bound: "maxQueryRows", limit: 1 }),
      status: 400,
      limit: "maxQueryRows"
    },
    { refusal: new RaftError.QuotaExceeded({ resource: "disk" }), status: 507, limit: "quota" },
    {
      refusal: new RaftError.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: false }),
      status: 400,
      limit: "maxAnswerBytes"
    },
    {
      refusal: new RaftError.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: true }),
      status: 410,
      limit: "maxAnswerBytes"
    }
  ]

  for (const { limit, refusal, status } of refusedCalls)
    it.effect(
      `the node's limit ${limit} gives a ${status}, a metric and one warning, also in an application's route`,
      () =>
        Effect.gen(function* () {
          const { logs, metrics, send } = yield* start({ refusal })
          const warning: unknown = expect.stringContaining(limit)

          const answers = yield* Effect.replicateEffect(send("/texts/Echo", ""), 3)
          expect(logs.lines).toEqual([warning])

          // The application's routes are throttled separately from those of the contract.
          const ownAnswer = yield* send("/own")
          expect(logs.lines).toEqual([warning, warning])

          const allAnswers = [...answers, ownAnswer]
          for (const answer of allAnswers) expect(answer).toContain(`${status} {"_tag":"ApiError"`)
          const counter = (yield* metrics).find(
            ({ attributes, type }) => type === "Counter" && attributes?.["limit"] === limit
          )
          expect(counter?.state).toMatchObject({ count: allAnswers.length })
        })
    )

  it.effect("a retry gets 410 if the reply to the first attempt was too large to keep", () =>
    Effect.gen(function* () {
      const { send } = yield* start()
      const echo = (key: string) => send("/texts/Echo", "x".repeat(500_000), { "idempotency-key": key })
      // The cluster keeps the reply for each idempotency key, but only five of these fit into a caller's
      // share. The reply for "f" is therefore sent, but not kept.
      for (const key of ["a", "b", "c", "d", "e", "f"]) expect((yield* echo(key)).slice(0, 3)).toBe("200")

      expect((yield* echo("e")).slice(0, 3)).toBe("200")
      expect(yield* echo("f")).toMatch(/^410.*"outcome":"unknown"/)
    })
  )
})

describe("malformed input", () => {
  it.effect(
    "input with half of a surrogate pair gets 400 at any depth, but other unusual text is accepted",
    () =>
      Effect.gen(function* () {
        // This test needs a WebSocket, so it uses another server than `start`: `serve` starts one for private
        // notes. `add` posts a note, and `connect` opens the socket.
        const { add, connect } = yield* serve()
        const ann = { user: "ann" }
        expect((yield* add("😀\0\uffff", ann)).status).toBe(200)
        expect(yield* add("\ud83d", ann)).toMatchObject({ status: 400, body: { field: "text" } })

        // The field `extra` takes any JSON. Here the half is in a nested value, and then in a nested key.
        const { request } = yield* connect(ann)
        for (const extra of [{ a: ["\udc00"] }, [{ "\ud83d": 1 }]]) {
          const answer = yield* request("Add", { key: "a", input: { text: "", extra } })
          expect(JSON.stringify(answer)).toContain("extra: Expected well-formed Unicode")
          expect(answer).toMatchObject({ exit: { cause: [{ error: { status: 400 } }] } })
        }
      })
  )
})
