/** Values whose cost is not bounded by their size, at each way into a state machine. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it } from "@effect/vitest"
import { BigDecimal, Chunk, Duration, Effect, HashMap, Layer, Option, Redacted, Schema, Stream } from "effect"
import { HttpEffect, HttpRouter, HttpServer } from "effect/http"
import { HttpApi, HttpApiBuilder } from "effect/http-api"
import * as BinaryCodec from "../../../src/BinaryCodec.ts"
import * as Caller from "../../../src/Caller.ts"
import type { ApiError } from "@effect-raft/web/ApiError"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import type { RaftError } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as JsonCall from "../../../src/internal/service/http/JsonCall.ts"
import * as PayloadLimits from "../../../src/internal/machines/definition/PayloadLimits.ts"
import * as RemoteStreams from "../../../src/internal/machines/live/RemoteStreams.ts"

type Tree = ReadonlyArray<Tree>
const Tree: Schema.Codec<Tree> = Schema.Array(Schema.suspend(() => Tree))
class Price extends Schema.Class<Price>("Price")({ cents: Schema.BigIntFromString }) {}

const payload = {
  json: Schema.optionalKey(Schema.Json),
  unknown: Schema.optionalKey(Schema.Unknown),
  tree: Schema.optionalKey(Tree),
  embedded: Schema.optionalKey(Schema.fromJsonString(Tree)),
  integer: Schema.optionalKey(Schema.BigInt),
  option: Schema.optionalKey(Schema.Option(Schema.BigInt)),
  map: Schema.optionalKey(Schema.ReadonlyMap(Schema.String, Schema.BigInt)),
  hashMap: Schema.optionalKey(Schema.HashMap(Schema.String, Schema.Chunk(Schema.BigInt))),
  secret: Schema.optionalKey(Schema.Array(Schema.Redacted(Schema.BigInt))),
  price: Schema.optionalKey(Price),
  decimal: Schema.optionalKey(Schema.BigDecimal),
  duration: Schema.optionalKey(Schema.Duration),
  fraction: Schema.optionalKey(Schema.Rational),
  counts: Schema.optionalKey(Schema.Array(Schema.Int)),
  floats: Schema.optionalKey(Schema.Array(Schema.Finite)),
  bytes: Schema.optionalKey(Schema.Uint8Array),
  rows: Schema.optionalKey(Schema.Array(Schema.Struct({ text: Schema.String })))
}
const Payload = Schema.Struct(payload)
type Payload = typeof Payload.Type

const brackets = (depth: number) => "[".repeat(depth) + "]".repeat(depth)
const nested = (depth: number) => JSON.parse(brackets(depth)) as Tree
const nines = (digits: number) => 10n ** BigInt(digits) - 1n

class Store extends StateMachine.Service<Store>()("test/Store", {
  state: Payload,
  initial: {},
  commands: {
    Put: { payload, allow: () => true, apply: (_, state) => ({ state }) },
    PutLater: {
      apply: (state, _, meta) => {
        meta.schedule("Put", { tree: nested(20_000) })
        return { state }
      }
    }
  },
  queries: { Ask: { payload, success: Schema.Boolean, allow: () => true, read: () => true } }
}) {}
const { machine } = Store.internals
const { command, query } = machine

const tooDeep = "a value may be nested at most 100 levels deep"
const tooLong = "a number may have at most 1000 digits"

const contract = { commands: { Put: { payload } }, queries: { Ask: { payload, success: Schema.Boolean } } }

const Api = HttpApi.make("test").add(MachineHttp.group("store", contract))

/**
 * Sends one field as JSON text to the routes and to `JsonCall`, and expects each to refuse it with this
 * problem.
 */
const expectJsonRefused = Effect.fnUntraced(function* (field: string, json: string, problem: string) {
  const store = yield* Store
  const methods: object = store
  const handlers = Layer.provide(
    MachineWeb.layerGroup(Api, "store", contract, Store, { caller: () => Effect.succeed(Caller.web(null)) }),
    Layer.succeed(Store, store)
  )
  const routes = Layer.provide(HttpApiBuilder.layer(Api), [handlers, HttpServer.layerServices])
  const handle = HttpEffect.toWebHandler(yield* HttpRouter.toHttpEffect(routes))
  const body = `{"${field}":${json}}`
  // In a URL, a field that is always a string has no quotes.
  const search = `${field}=${encodeURIComponent(json.startsWith('"') ? (JSON.parse(json) as string) : json)}`
  for (const request of [
    new Request("http://test/store/Put", {
      method: "POST",
      body,
      headers: { "content-type": "application/json" }
    }),
    new Request(`http://test/store/Ask?${search}`),
    new Request(`http://test/store/Ask/changes?${search}`)
  ]) {
    const response = yield* Effect.promise(() => handle(request))
    expect(response.status).toBe(400)
    const error = (yield* Effect.promise(() => response.json())) as ApiError
    expect(error.field).toContain(field)
    expect(error.message).toContain(problem)
  }
  for (const name of ["Put", "Ask"]) {
    const request = { name, payload: JSON.parse(body) as Schema.JsonObject }
    const node = { owner: { nodeId: "n1" }, releases: { apisDiffer: () => false } }
    const error = yield* Effect.flip(JsonCall.call([{ machine, methods, node }], request))
    expect(error.message).toContain(problem)
  }
}, Effect.provide(Store.layerMemory))

/** Each makes a value that exceeds its limit by `excess`. */
const cases: ReadonlyArray<readonly [keyof Payload, string, (excess: number) => unknown]> = [
  ["json", tooDeep, (excess) => ({ a: nested(99 + excess) })],
  ["unknown", tooDeep, (excess) => nested(100 + excess)],
  ["tree", tooDeep, (excess) => nested(100 + excess)],
  ["embedded", tooDeep, (excess) => nested(100 + excess)],
  ["integer", tooLong, (excess) => nines(1000) + BigInt(excess)],
  ["option", tooLong, (excess) => Option.some(-nines(1000 + excess))],
  ["map", tooLong, (excess) => new Map([["a", nines(1000 + excess)]])],
  ["hashMap", tooLong, (excess) => HashMap.make(["a", Chunk.of(nines(1000 + excess))])],
  ["secret", tooLong, (excess) => [Redacted.make(nines(1000 + excess))]],
  ["price", tooLong, (excess) => new Price({ cents: nines(1000 + excess) })],
  ["decimal", tooLong, (excess) => BigDecimal.make(1n, -1000 - excess)],
  ["duration", tooLong, (excess) => Duration.nanos(nines(1000 + excess))]
]

describe.each(cases)("the field %s", (field, problem, make) => {
  const [atLimit, beyond] = [{ [field]: make(0) }, { [field]: make(1) }]
  const toJson = (value: Payload) =>
    Schema.encodeSync(Schema.toCodecJson(Payload))(value) as Schema.JsonObject

  it.effect("at its limit is applied and can be sent as state, and beyond it the methods refuse it", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Store, { size: 1, seed: "1" })
      const store = cluster.remote(Store, yield* cluster.awaitLeader())
      yield* store.Put(atLimit)
      for (const call of [store.Put(beyond), store.Ask(beyond), Stream.runDrain(store.Ask.changes(beyond))]) {
        const { message, outcome } = yield* Effect.flip(Effect.asVoid<unknown, RaftError, never>(call))
        expect([message, outcome]).toEqual([expect.stringContaining(`${field}: ${problem}`), "none"])
      }
      expect(toJson(yield* store.state())).toEqual(toJson(atLimit))
    })
  )

  it("beyond its limit is refused by the node if the client has not checked it", () => {
    expect(() => command.decode(command.encode({ _tag: "Put", ...beyond }))).toThrow(problem)
    expect(() => query.decode(query.encode({ _tag: "Ask", ...beyond }))).toThrow(problem)
  })

  it.effect("beyond its limit is refused as JSON", () =>
    expectJsonRefused(field, JSON.stringify(toJson(beyond)[field]), problem)
  )
})

describe("a value that would overflow the stack", () => {
  it.effect.each(["json", "tree", "embedded"])("is refused as JSON in the field %s", (field) =>
    expectJsonRefused(field, field === "embedded" ? `"${brackets(20_000)}"` : brackets(20_000), tooDeep)
  )

  it.effect("is refused by a method and by `meta.schedule`, and the node goes on", () =>
    Effect.gen(function* () {
      const store = yield* Store
      expect((yield* Effect.flip(store.Put({ tree: nested(20_000) }))).message).toContain(tooDeep)
      expect((yield* Effect.flip(store.PutLater())).message).toContain(tooDeep)
      yield* store.Put({})
    }).pipe(Effect.provide(Store.layerMemory))
  )
})

/** These numbers are malformed at their end, so a decoder that read them would report that instead. */
describe("a long number is refused before it is read", () => {
  const text = `${"9".repeat(5000)}/0`
  const forge = <A>(schema: Schema.Codec<A>, value: A) =>
    Uint8Array.of(
      ...command.encode({ _tag: "Put" }).subarray(0, 4),
      ...BinaryCodec.fromSchema(schema).encode(value)
    )

  it.each(["integer", "decimal", "counts"])("as a varint in the field %s", (field) => {
    const endless = new Uint8Array(5000).fill(0xff)
    if (field === "counts") endless[0] = 1
    const bytes = forge(Schema.Struct({ [field]: Schema.Uint8Array }), { [field]: endless })
    expect(() => command.decode(bytes)).toThrow(tooLong)
  })

  it("as a varint in the request for a stream", () => {
    const { decode, encode } = RemoteStreams.request
    // The frame ends with the index. Its new length is 4096, in two bytes.
    const bytes = new Uint8Array(2 + 4096).fill(0xff)
    bytes.set([0x80, 0x20, ...encode({ _tag: "State", index: 1 }).subarray(1, -1)])
    expect(() => decode(bytes)).toThrow(tooLong)
  })

  it("as text in the binary encoding", () => {
    const bytes = forge(Schema.Struct({ fraction: Schema.String }), { fraction: text })
    expect(() => command.decode(bytes)).toThrow(tooLong)
  })

  it.effect.each(["fraction", "decimal"])("as JSON in the field %s", (field) =>
    expectJsonRefused(field, `"${text}"`, tooLong)
  )
})

it("text, bytes and floats that look like a long varint are decoded unchanged", () => {
  const put = {
    _tag: "Put",
    rows: [
      { text: "漢".repeat(5000) },
      ...Array.from({ length: 500 }, (_, at) => ({ text: `漢漢漢漢漢漢${at}` }))
    ],
    bytes: new Uint8Array(5000).fill(0xff),
    floats: Array.from({ length: 500 }, () => -5 / 3),
    integer: -nines(1000)
  }
  expect(command.decode(command.encode(put))).toEqual(put)
})

it("a small command that repeats a string is refused if it stands for too much text", () => {
  const row = { text: "a".repeat(16 * 1024) }
  const encode = (length: number) => {
    const put = { _tag: "Put", rows: Array.from({ length }, () => row) }
    return command.encode(put)
  }
  expect(command.decode(encode(1000))).toHaveProperty("rows.length", 1000)
  expect(encode(1100).byteLength).toBeLessThan(32 * 1024)
  expect(() => command.decode(encode(1100))).toThrow("rows: repeated strings may have at most")
})

it.each<readonly [string, Schema.Codec<unknown, unknown>]>([
  ["an array", Schema.Array(Schema.Null)],
  ["a nested array", Schema.Array(Schema.NonEmptyArray(Schema.Undefined))],
  ["a Chunk", Schema.Chunk(Schema.Void)],
  ["a Set", Schema.ReadonlySet(Schema.Null)],
  ["a suspended array", Schema.suspend(() => Schema.Array(Schema.Null))]
])("%s of items that take no bytes is refused as a payload's Schema", (_, items) => {
  expect(() => {
    class Nulls extends StateMachine.Service<Nulls>()("test/Nulls", {
      state: Schema.Int,
      initial: 0,
      commands: { Put: { payload: { items }, apply: (state) => ({ state }) } }
    }) {}
    const codec = Nulls.internals.machine.command
    const put = { _tag: "Put", items: [] }
    codec.decode(codec.encode(put))
  }).toThrow("a collection of only Null")
})

it("a payload whose Schema cannot nest or hold a bigint has no check, and keeps its Schema", () => {
  const { ast, fields } = Schema.Struct({
    by: Schema.Int,
    tags: Schema.Array(Schema.String),
    file: Schema.Struct({ bytes: Schema.Uint8Array, at: Schema.Option(Schema.Date) })
  })
  expect(PayloadLimits.makeCheck(fields)).toBeUndefined()
  expect(PayloadLimits.limitText(ast)).toBe(ast)
})
