import * as Caller from "@effect-raft/core/Caller"
import type { ApiError } from "@effect-raft/web/ApiError"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Logger, Schema, Stream } from "effect"
import { HttpEffect, HttpRouter, HttpServer } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiTest, OpenApi } from "effect/http-api"
import { includesSlow } from "../../../tools/vitest/Scale.ts"

class Taken extends Schema.TaggedError<Taken>()("Taken", {}) {}
class Closed extends Schema.TaggedError<Closed>()("Closed", {}, { httpApiStatus: 423 }) {}
class Missing extends Schema.TaggedError<Missing>()("Missing", {}) {}

const Range = Schema.Struct({ from: Schema.Int, to: Schema.Int }).check(
  Schema.makeFilter(({ from, to }) => from <= to || { path: ["to"], issue: "Expected at least from" })
)
const Filter = {
  name: Schema.String,
  limit: Schema.Int,
  prefix: Schema.optional(Schema.String),
  since: Schema.optionalKey(Schema.BigInt),
  until: Schema.optional(Schema.Date),
  cursor: Schema.optionalKey(Schema.Uint8Array),
  order: Schema.optionalKey(Schema.Enum({ Up: "up", Down: "down" })),
  ranges: Schema.Array(Range)
}

const Add = {
  payload: {
    name: Schema.String,
    suffix: Schema.String.pipe(Schema.withConstructorDefault(Effect.succeed(""))),
    tags: Schema.optionalKey(Schema.Array(Schema.Struct({ count: Schema.Int })))
  },
  success: Schema.Int,
  error: Schema.Union([Taken, Closed])
}

class Names extends StateMachine.Service<Names>()("test/Names", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Add: {
      ...Add,
      allow: () => true,
      apply: (names, { name, suffix }) => {
        if (name === "closed") return { error: new Closed() }
        if (name === "bug") throw new Error("a secret")
        if (names.includes(name)) return { error: new Taken() }
        return { state: [...names, name + suffix], success: names.length }
      }
    },
    Keep: {
      payload: Range,
      allow: () => true,
      apply: (names, { from, to }) => ({ state: names.slice(from, to) })
    },
    Touch: { allow: () => true, apply: (names) => ({ state: names }) },
    Clear: { apply: () => ({ state: [] }) },
    Wipe: { role: "operator", allow: () => true, apply: () => ({ state: [] }) }
  },
  queries: {
    All: { success: Schema.Array(Schema.String), allow: () => true, read: (names) => names },
    At: {
      payload: { index: Schema.Int },
      success: Schema.String,
      error: Missing,
      allow: () => true,
      read: (names, { index }) => names[index] ?? { error: new Missing() }
    },
    Echo: { payload: Filter, success: Schema.Struct(Filter), allow: () => true, read: (_, filter) => filter }
  }
}) {}

const contract = {
  commands: { Add, Keep: { payload: Range }, Touch: {} },
  queries: {
    All: { success: Schema.Array(Schema.String) },
    At: { payload: { index: Schema.Int }, success: Schema.String, error: Missing },
    Echo: { payload: Filter, success: Schema.Struct(Filter) }
  }
}

const Api = HttpApi.make("test").add(MachineHttp.group("names", contract))

const layerHandlers = (service: Names["Service"]) =>
  Layer.merge(
    Layer.provide(
      MachineWeb.layerGroup(Api, "names", contract, Names, {
        caller: () => Effect.succeed(Caller.web(null))
      }),
      Layer.succeed(Names, service)
    ),
    HttpServer.layerServices
  )

const makeClient = Effect.fnUntraced(function* (service: Names["Service"]) {
  const handlers = yield* Layer.build(layerHandlers(service))
  return (yield* Effect.provide(HttpApiTest.groups(Api, ["names"]), handlers)).names
})

/** Sends requests as they are, without the typed client. One with a body is a POST. */
const makeFetch = Effect.fnUntraced(function* (service: Names["Service"]) {
  const routes = Layer.provide(HttpApiBuilder.layer(Api), layerHandlers(service))
  const logging = Context.make(Logger.CurrentLoggers, yield* Logger.CurrentLoggers)
  const app = yield* HttpRouter.toHttpEffect(routes)
  const handle = HttpEffect.toWebHandler(Effect.provideContext(app, logging))
  return (path: string, body?: unknown, type = "application/json") =>
    Effect.promise(async () => {
      const text = typeof body === "string" ? body : JSON.stringify(body)
      const init = body === undefined ? {} : { method: "POST", body: text, headers: { "content-type": type } }
      const response = await handle(new Request(`http://test/names/${path}`, init))
      const answer = await response.text()
      return { status: response.status, body: answer === "" ? undefined : (JSON.parse(answer) as unknown) }
    })
})

it.effect("successes and declared errors are JSON with their status, and other methods have no route", () =>
  Effect.gen(function* () {
    const fetch = yield* makeFetch(yield* Names)
    expect(yield* fetch("Add", { name: "ann" })).toEqual({ status: 200, body: 0 })
    expect(yield* fetch("Add", { name: "ann" })).toEqual({ status: 409, body: { _tag: "Taken" } })
    expect(yield* fetch("Add", { name: "closed" })).toEqual({ status: 423, body: { _tag: "Closed" } })
    expect(yield* fetch("Keep", { from: 0, to: 1 })).toEqual({ status: 204 })
    expect(yield* fetch("At?index=0")).toEqual({ status: 200, body: "ann" })
    for (const path of ["At?index=1", "At/changes?index=1"])
      expect(yield* fetch(path)).toEqual({ status: 404, body: { _tag: "Missing" } })
    expect(yield* fetch("Clear", {})).toEqual({ status: 404 })
    expect(yield* fetch("Add/changes")).toEqual({ status: 404 })
  }).pipe(Effect.provide(Names.layerMemory))
)

it.effect("a `_tag` in the input of a method without fields does not select another method", () =>
  Effect.gen(function* () {
    const names = yield* Names
    const fetch = yield* makeFetch(names)
    yield* names.Add({ name: "ann" })
    expect(yield* fetch("All?_tag=At")).toEqual({ status: 200, body: ["ann"] })
    expect(yield* fetch("Touch", { _tag: "Clear" })).toEqual({ status: 204 })
    expect(yield* fetch("Keep", { from: 0, to: 1, _tag: "Clear" })).toEqual({ status: 204 })
    const untrusted: object = { _tag: "Clear" }
    yield* names.Touch(untrusted)
    expect(yield* names.All()).toEqual(["ann"])
  }).pipe(Effect.provide(Names.layerMemory))
)

it.effect("a parameter that is a string in JSON needs no quotes", () =>
  Effect.gen(function* () {
    const fetch = yield* makeFetch(yield* Names)
    const texts = { name: "12", since: "5", until: "2026-01-31T12:00:00.000Z", cursor: "+/8=", order: "up" }
    const parameters = new URLSearchParams({ ...texts, limit: "3", ranges: "[]" })
    expect(yield* fetch(`Echo?${parameters.toString()}`)).toEqual({
      status: 200,
      body: { ...texts, limit: 3, ranges: [] }
    })
  }).pipe(Effect.provide(Names.layerMemory))
)

it.effect("the typed client sends any field of a query, and may leave out a default", () =>
  Effect.gen(function* () {
    const client = yield* makeClient(yield* Names)
    const least = { name: "12", limit: 3, ranges: [] }
    for (const payload of [
      least,
      { ...least, prefix: "a&b", since: 2n ** 70n, ranges: [{ from: 1, to: 2 }] },
      { ...least, until: new Date(5), cursor: Uint8Array.of(251, 255), order: "down" as const }
    ])
      expect(yield* client.Echo({ payload })).toEqual(payload)
    const index: number = yield* client.Add({ headers: {}, payload: { name: "ann" } })
    expect(yield* client.At({ payload: { index } })).toBe("ann")
    expect(yield* Effect.flip(client.Add({ headers: {}, payload: { name: "ann" } }))).toBeInstanceOf(Taken)
    // @ts-expect-error -- it is not exposed
    expect(client.Clear).toBeUndefined()
  }).pipe(Effect.provide(Names.layerMemory))
)

it.effect(
  "invalid input is rejected with the name of its field, and neither it nor oversized input reaches the log",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Names, { size: 1, config: { maxCommandBytes: "4 KiB" } })
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(Names, leader).Clear()
      const fetch = yield* makeFetch(cluster.at(Names, leader))
      const before = (yield* cluster.node(leader).status).commitIndex
      for (const [path, body, status, field] of [
        ["Add", {}, 400, "name"],
        ["Add", { name: "ann", tags: [{ count: 1 }, { count: 1.5 }] }, 400, "tags.1.count"],
        ["Add", "{", 400, undefined],
        ["Keep", { from: 2, to: 1 }, 400, "to"],
        ["At?index=one", undefined, 400, "index"],
        ["At/changes", undefined, 400, "index"],
        ["Add", { name: "ann", suffix: "x".repeat(5000) }, 413, undefined],
        ["Add", { name: "x".repeat(700_000), suffix: "x".repeat(2_000_000) }, 413, undefined]
      ] as const) {
        const response = yield* fetch(path, body)
        expect(response).toMatchObject({ status, body: { _tag: "ApiError", status, outcome: "none" } })
        expect((response.body as ApiError).field).toBe(field)
      }
      expect((yield* fetch("Add", { name: "ann" }, "text/plain")).status).toBe(415)
      expect((yield* cluster.node(leader).status).commitIndex).toBe(before)
    })
)

it.effect("what a handler throws is logged, and not sent", () => {
  const logged: Array<unknown> = []
  return Effect.gen(function* () {
    const response = yield* (yield* makeFetch(yield* Names))("Add", { name: "bug" })
    expect(response).toMatchObject({ status: 500, body: { outcome: "none" } })
    expect(JSON.stringify(response)).not.toContain("a secret")
    expect(logged.join()).toContain("a secret")
  }).pipe(
    Effect.provide([Names.layerMemory, Logger.layer([Logger.make(({ message }) => logged.push(message))])])
  )
})

it.effect("without a quorum, a command that is in the log gets 504, and a later one 503", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Names)
    const leader = yield* cluster.awaitLeader()
    const client = yield* makeClient(cluster.at(Names, leader))
    yield* client.Add({ headers: {}, payload: { name: "ann" } })
    yield* cluster.isolate(leader)
    const add = cluster.drive(Effect.flip(client.Add({ headers: {}, payload: { name: "bob" } })), {
      within: "1 minute"
    })
    assert.include(yield* add, { status: 504, outcome: "unknown" })
    assert.include(yield* add, { status: 503, outcome: "none" })
  })
)

it.effect.each(["at", "remote"] as const)(
  "the calls of a removed machine get 500, not the 503 that pages retry: %s",
  (via) =>
    Effect.gen(function* () {
      class Other extends StateMachine.Service<Other>()("test/Other", {
        state: Schema.Null,
        initial: null,
        commands: {}
      }) {}
      const cluster = yield* RaftTest.make([Names, Other])
      const leader = yield* cluster.awaitLeader()
      const client = yield* makeClient(
        via === "at" ? cluster.at(Names, leader) : cluster.remote(Names, leader)
      )
      const add = client.Add({ headers: {}, payload: { name: "ann" } })
      yield* cluster.drive(add)
      yield* cluster.drive(cluster.node(leader).removeMachine(Names.key))
      const calls: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
        add,
        client.All(),
        Effect.flatMap(client["All.changes"](), Stream.runDrain)
      ]
      for (const call of calls)
        expect(yield* cluster.drive(Effect.flip(call))).toMatchObject({ status: 500, outcome: "none" })
    })
)

if (includesSlow)
  it.effect.each(["at", "remote"] as const)(
    "a live query continues after seconds without a leader, and fails if that lasts: %s",
    (via) =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Names)
        const leader = yield* cluster.awaitLeader()
        const [follower = "", other = ""] = cluster.nodeIds.filter((id) => id !== leader)
        const client = yield* makeClient(
          via === "at" ? cluster.at(Names, follower) : cluster.remote(Names, follower)
        )
        const seen: Array<ReadonlyArray<string>> = []
        const following = yield* (yield* cluster.drive(client["All.changes"]())).pipe(
          Stream.runForEach((names) => Effect.sync(() => seen.push(names))),
          Effect.flip,
          Effect.forkChild
        )
        yield* cluster.kill(leader)
        yield* cluster.isolate(other)
        yield* cluster.advance("6 seconds")
        yield* cluster.heal
        yield* cluster.awaitLeader()
        yield* cluster.drive(client.Add({ headers: {}, payload: { name: "ann" } }))
        yield* cluster.until("the name arrives", () => seen.at(-1)?.length === 1)

        yield* cluster.isolate(follower)
        assert.include(yield* cluster.drive(Fiber.join(following), { within: "1 minute" }), { status: 503 })
      })
  )

it("OpenAPI has the exposed methods with their parameters and statuses", () => {
  const { paths } = OpenApi.fromApi(Api)
  expect(Object.keys(paths)).toHaveLength(9)
  expect(Object.keys(paths["/names/Add"]!.post!.responses).join(" ")).toBe(
    "200 400 401 403 409 410 413 415 422 423 429 500 503 504 507"
  )
  expect(paths["/names/At"]!.get!.parameters).toMatchObject([{ name: "index", in: "query", required: true }])
  expect(paths["/names/All/changes"]!.get!.responses[200]!.content).toHaveProperty(["text/event-stream"])
})

it.effect.each([
  [{ commands: { Clear: {} } }, {}, "Clear of test/Names has no `allow`"],
  [{ commands: { Wipe: {} } }, {}, "Wipe of test/Names needs the role operator"],
  [{ commands: { All: {} } }, {}, "expected one of: Add, Keep, Touch, Clear"],
  [{ queries: { state: {} } }, {}, "expected one of: All, At, Echo"],
  [{}, { origins: ["https://example.com/"] }, "without a path"],
  [{}, { limits: { calls: NaN } }, "limits.calls: invalid value NaN: expected an integer of at least 1"],
  [{}, { maxConnectionAge: "1 hour" }, 'maxConnectionAge: invalid value "1 hour": expected']
] as const)("a mistake in the contract or the options fails at startup: %j", ([wrong, options, message]) =>
  Effect.gen(function* () {
    const routes = MachineWeb.layer("names", wrong, Names, {
      ...options,
      caller: () => Effect.die("unused")
    })
    expect((yield* Effect.flip(Effect.asVoid(HttpRouter.toHttpEffect(routes)))).message).toContain(message)
  }).pipe(Effect.provide([Names.layerMemory, HttpServer.layerServices]))
)
