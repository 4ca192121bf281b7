/**
 * Tests the limits on payloads that are small in bytes but costly to process: deep nesting, very long
 * numbers, repeated strings, and items that take no bytes. `PayloadLimits.ts` and `Varints.ts` explain the
 * dangers.
 *
 * A limit must hold on every way into a state machine, so the tests use its methods, the binary decoder of a
 * node, the HTTP routes and `JsonCall`. All of these are real; HTTP requests go to a handler in this
 * process.
 */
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

/**
 * One field for each kind of Schema that the limits must handle. A test sets only the fields that it needs.
 */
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

// The limits, as in `PayloadLimits.ts`.
const maxDepth = 100
const maxDigits = 1000

/** The length of a number that is far beyond `maxDigits`, whether in digits or in the bytes of a varint. */
const excessiveLength = 5000

/** Deep enough to overflow the stack of code that recurses into the value. */
const overflowingDepth = 20_000

/** The JSON text of `depth` arrays inside each other. */
const brackets = (depth: number) => "[".repeat(depth) + "]".repeat(depth)
const nested = (depth: number) => JSON.parse(brackets(depth)) as Tree
/** The largest number with this many digits. */
const nines = (digits: number) => 10n ** BigInt(digits) - 1n

/**
 * `Put` stores its payload as the state, `PutLater` schedules a `Put` that is too deep, and `Ask` is a query.
 */
class Store extends StateMachine.Service<Store>()("test/Store", {
  state: Payload,
  initial: {},
  commands: {
    Put: { payload, allow: () => true, apply: (_, state) => ({ state }) },
    PutLater: {
      apply: (state, _, meta) => {
        meta.schedule("Put", { tree: nested(overflowingDepth) })
        return { state }
      }
    }
  },
  queries: { Ask: { payload, success: Schema.Boolean, allow: () => true, read: () => true } }
}) {}
const { machine } = Store.internals
const { command: commandCodec, query: queryCodec } = machine

const tooDeep = "a value may be nested at most 100 levels deep"
const tooLong = "a number may have at most 1000 digits"

/** The methods that get HTTP routes. */
const contract = { commands: { Put: { payload } }, queries: { Ask: { payload, success: Schema.Boolean } } }

const Api = HttpApi.make("test").add(MachineHttp.group("store", contract))

/** Returns a function that answers HTTP requests to the routes of `contract`, for an anonymous caller. */
const makeHttpHandler = Effect.fnUntraced(function* (store: Store["Service"]) {
  const handlers = Layer.provide(
    MachineWeb.layerGroup(Api, "store", contract, Store, { caller: () => Effect.succeed(Caller.web(null)) }),
    Layer.succeed(Store, store)
  )
  const routes = Layer.provide(HttpApiBuilder.layer(Api), [handlers, HttpServer.layerServices])
  return HttpEffect.toWebHandler(yield* HttpRouter.toHttpEffect(routes))
})

/**
 * Sends a payload with one field, whose value is the JSON text `json`, on each way that takes JSON. Expects
 * each to refuse it with a message that contains `problem`.
 */
const expectJsonRefused = Effect.fnUntraced(function* (field: string, json: string, problem: string) {
  const store = yield* Store
  const methods: object = store

  // The HTTP routes of the command, the query and the live query.
  const handle = yield* makeHttpHandler(store)
  const body = `{"${field}":${json}}`
  // In a URL, a field that is always a string has no quotes.
  const valueInUrl = json.startsWith('"') ? (JSON.parse(json) as string) : json
  const search = `${field}=${encodeURIComponent(valueInUrl)}`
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

  // `JsonCall` calls a method by its name, with a JSON payload. It needs only these parts of a node.
  for (const name of ["Put", "Ask"]) {
    const request = { name, payload: JSON.parse(body) as Schema.JsonObject }
    const node = { owner: { nodeId: "n1" }, releases: { apisDiffer: () => false } }
    const error = yield* Effect.flip(JsonCall.call([{ machine, methods, node }], request))
    expect(error.message).toContain(problem)
  }
}, Effect.provide(Store.layerMemory))

interface LimitCase {
  readonly field: keyof Payload
  /** What the error must say about a value beyond the limit. */
  readonly problem: string
  /** Makes a value of the field that exceeds the limit by `excess`, which is 0 or 1. */
  readonly make: (excess: number) => unknown
}

const cases: ReadonlyArray<LimitCase> = [
  // The surrounding object is a level too.
  { field: "json", problem: tooDeep, make: (excess) => ({ a: nested(maxDepth - 1 + excess) }) },
  { field: "unknown", problem: tooDeep, make: (excess) => nested(maxDepth + excess) },
  { field: "tree", problem: tooDeep, make: (excess) => nested(maxDepth + excess) },
  { field: "embedded", problem: tooDeep, make: (excess) => nested(maxDepth + excess) },
  { field: "integer", problem: tooLong, make: (excess) => nines(maxDigits) + BigInt(excess) },
  { field: "option", problem: tooLong, make: (excess) => Option.some(-nines(maxDigits + excess)) },
  { field: "map", problem: tooLong, make: (excess) => new Map([["a", nines(maxDigits + excess)]]) },
  {
    field: "hashMap",
    problem: tooLong,
    make: (excess) => HashMap.make(["a", Chunk.of(nines(maxDigits + excess))])
  },
  { field: "secret", problem: tooLong, make: (excess) => [Redacted.make(nines(maxDigits + excess))] },
  { field: "price", problem: tooLong, make: (excess) => new Price({ cents: nines(maxDigits + excess) }) },
  // The scale counts as digits: this is 1e1000, and then 1e1001.
  { field: "decimal", problem: tooLong, make: (excess) => BigDecimal.make(1n, -maxDigits - excess) },
  { field: "duration", problem: tooLong, make: (excess) => Duration.nanos(nines(maxDigits + excess)) }
]

describe.each(cases)("the field $field", ({ field, make, problem }) => {
  const atLimit = { [field]: make(0) }
  const beyond = { [field]: make(1) }
  const toJson = (value: Payload) =>
    Schema.encodeSync(Schema.toCodecJson(Payload))(value) as Schema.JsonObject

  it.effect(
    "is stored and read back at its limit, and beyond it is refused by commands, queries and live queries",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Store, { size: 1, seed: "1" })
        const store = cluster.remote(Store, yield* cluster.awaitLeader())
        yield* store.Put(atLimit)
        for (const call of [
          store.Put(beyond),
          store.Ask(beyond),
          Stream.runDrain(store.Ask.changes(beyond))
        ]) {
          const { message, outcome } = yield* Effect.flip(Effect.asVoid<unknown, RaftError, never>(call))
          expect(message).toContain(`${field}: ${problem}`)
          expect(outcome).toBe("none")
        }
        expect(toJson(yield* store.state())).toEqual(toJson(atLimit))
      })
  )

  it("beyond its limit is refused by the node's decoder, in case a client has not checked it", () => {
    expect(() => commandCodec.decode(commandCodec.encode({ _tag: "Put", ...beyond }))).toThrow(problem)
    expect(() => queryCodec.decode(queryCodec.encode({ _tag: "Ask", ...beyond }))).toThrow(problem)
  })

  it.effect("beyond its limit is refused as JSON", () =>
    expectJsonRefused(field, JSON.stringify(toJson(beyond)[field]), problem)
  )
})

describe("a value that would overflow the stack", () => {
  it.effect.each(["json", "tree", "embedded"])("is refused as JSON in the field %s", (field) =>
    expectJsonRefused(
      field,
      field === "embedded" ? `"${brackets(overflowingDepth)}"` : brackets(overflowingDepth),
      tooDeep
    )
  )

  it.effect("is refused by a method and by `meta.schedule`, and the node goes on", () =>
    Effect.gen(function* () {
      const store = yield* Store
      expect((yield* Effect.flip(store.Put({ tree: nested(overflowingDepth) }))).message).toContain(tooDeep)
      expect((yield* Effect.flip(store.PutLater())).message).toContain(tooDeep)
      yield* store.Put({})
    }).pipe(Caller.asServer, Effect.provide(Store.layerMemory))
  )
})

// Each number here is malformed at its end. A decoder that read all of it would report that, and not
// `tooLong`.
describe("a long number is refused before it is read", () => {
  const longFractionOverZero = `${"9".repeat(excessiveLength)}/0`

  /** In a varint, each byte with the high bit set says that another byte follows. So these never end. */
  const endlessVarint = (length: number) => new Uint8Array(length).fill(0xff)

  /** An encoded command begins with the id of its method. */
  const methodIdBytes = 4

  /** Makes a `Put` whose payload is encoded with another Schema, to get bytes that no client would send. */
  const forgePut = <A>(schema: Schema.Codec<A>, value: A) =>
    Uint8Array.of(
      ...commandCodec.encode({ _tag: "Put" }).subarray(0, methodIdBytes),
      ...BinaryCodec.fromSchema(schema).encode(value)
    )

  it.each(["integer", "decimal", "counts"])("as a varint in the field %s", (field) => {
    const fieldBytes = endlessVarint(excessiveLength)
    // `counts` is an array, which begins with the number of its items.
    if (field === "counts") fieldBytes[0] = 1
    const bytes = forgePut(Schema.Struct({ [field]: Schema.Uint8Array }), { [field]: fieldBytes })
    expect(() => commandCodec.decode(bytes)).toThrow(tooLong)
  })

  it("as a varint in the request for a stream", () => {
    const { decode, encode } = RemoteStreams.request
    // A valid request begins with its length, and ends with the index. Each of those takes one byte here.
    const withoutLengthAndIndex = encode({ _tag: "State", index: 1 }).subarray(1, -1)
    // The forged request has the length 4096, and its index fills all the remaining bytes.
    const varintOf4096 = [0x80, 0x20]
    const bytes = endlessVarint(varintOf4096.length + 4096)
    bytes.set([...varintOf4096, ...withoutLengthAndIndex])
    expect(() => decode(bytes)).toThrow(tooLong)
  })

  it("as text in the binary encoding", () => {
    const bytes = forgePut(Schema.Struct({ fraction: Schema.String }), { fraction: longFractionOverZero })
    expect(() => commandCodec.decode(bytes)).toThrow(tooLong)
  })

  it.effect.each(["fraction", "decimal"])("as JSON in the field %s", (field) =>
    expectJsonRefused(field, `"${longFractionOverZero}"`, tooLong)
  )
})

it("text, bytes and floats that look like a long varint are decoded unchanged", () => {
  // Like a varint, these values are encoded as bytes that have the high bit set.
  const put = {
    _tag: "Put",
    rows: [
      { text: "漢".repeat(excessiveLength) },
      ...Array.from({ length: 500 }, (_, at) => ({ text: `漢漢漢漢漢漢${at}` }))
    ],
    bytes: new Uint8Array(excessiveLength).fill(0xff),
    floats: Array.from({ length: 500 }, () => -5 / 3),
    integer: -nines(maxDigits)
  }
  expect(commandCodec.decode(commandCodec.encode(put))).toEqual(put)
})

describe("a payload that takes few bytes for its size", () => {
  it("a small command that repeats a string is refused if it stands for too much text", () => {
    // The encoding has the string once, and then refers to it. The limit on repeated text is 16 Mi
    // characters, or about 1024 of these rows.
    const row = { text: "a".repeat(16 * 1024) }
    const encodeRows = (count: number) => {
      const put = { _tag: "Put", rows: Array.from({ length: count }, () => row) }
      return commandCodec.encode(put)
    }
    expect(commandCodec.decode(encodeRows(1000))).toHaveProperty("rows.length", 1000)
    expect(encodeRows(1100).byteLength).toBeLessThan(32 * 1024)
    expect(() => commandCodec.decode(encodeRows(1100))).toThrow("rows: repeated strings may have at most")
  })

  // Such a collection is encoded as only its length, so a few bytes could stand for millions of items.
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
      // A suspended Schema is only examined when it is first used, so the definition alone may not throw.
      const codec = Nulls.internals.machine.command
      const put = { _tag: "Put", items: [] }
      codec.decode(codec.encode(put))
    }).toThrow("a collection of only Null")
  })
})

it("a payload that cannot exceed any limit gets no check, and its Schema is left as it is", () => {
  const { ast, fields } = Schema.Struct({
    by: Schema.Int,
    tags: Schema.Array(Schema.String),
    file: Schema.Struct({ bytes: Schema.Uint8Array, at: Schema.Option(Schema.Date) })
  })
  expect(PayloadLimits.makeCheck(fields)).toBeUndefined()
  expect(PayloadLimits.limitText(ast)).toBe(ast)
})
