/**
 * Tests `/kv/{key}` of the store's HTTP API: values, conditional writes, read consistency, unusual keys, and
 * the size limit.
 *
 * `serving` gives each test a real HTTP server on a loopback port, in front of the real state machine on a
 * fake node (`FakeRaft`). `ask` sends a request to it. `raft.commands` lists the commands that have reached
 * the node's log, and `raft.reads` the consistency of each read.
 *
 * A key's _revision_ is the log index of its last write, and its ETag is that number in quotes. The fake
 * node's log starts empty, so the first write of each test has the revision 1.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import { gzipSync } from "node:zlib"
import * as Schema from "effect/Schema"
import * as KvKey from "../../src/internal/store/KvKey.ts"
import { everyByte, serving } from "../support/Serving.ts"

describe("values", () => {
  it.live("a put returns its revision and ETag, and a get the same bytes and ETag", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const put = yield* ask("PUT", "/kv/host", { body: everyByte })
        assert.strictEqual(put.status, 200)
        assert.deepStrictEqual(put.json, { revision: 1 })
        assert.strictEqual(put.headers.etag, '"1"')
        const got = yield* ask("GET", "/kv/host")
        assert.strictEqual(got.status, 200)
        assert.deepStrictEqual(Uint8Array.from(got.bytes), everyByte)
        assert.strictEqual(got.headers.etag, '"1"')
        assert.strictEqual(got.headers["content-type"], "application/octet-stream")
      })
    )
  )

  it.live("a value is stored unchanged, whatever the content type of its put is", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const types = [
          "application/x-www-form-urlencoded",
          "application/json",
          "multipart/form-data; boundary=x",
          "text/plain; charset=utf-16",
          "nonsense"
        ]
        // A parser of forms would change this text, and a parser of JSON would refuse it.
        const body = "a=1&b=%20{"
        for (const type of types) {
          const put = yield* ask("PUT", "/kv/a", { body, headers: { "content-type": type } })
          assert.strictEqual(put.status, 200, type)
          assert.strictEqual((yield* ask("GET", "/kv/a")).text, body, type)
        }
      })
    )
  )

  it.live("an empty value is stored and returned", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        assert.strictEqual((yield* ask("PUT", "/kv/empty")).status, 200)
        const got = yield* ask("GET", "/kv/empty")
        assert.strictEqual(got.status, 200)
        assert.strictEqual(got.bytes.byteLength, 0)
      })
    )
  )

  it.live("a value in chunks of unknown total length is accepted", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        assert.strictEqual((yield* ask("PUT", "/kv/a", { body: everyByte, chunked: true })).status, 200)
        assert.deepStrictEqual(Uint8Array.from((yield* ask("GET", "/kv/a")).bytes), everyByte)
      })
    )
  )

  it.live("HEAD returns the ETag and the length of a value, but not its bytes", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a", { body: "four" })
        const head = yield* ask("HEAD", "/kv/a")
        assert.strictEqual(head.status, 200)
        assert.strictEqual(head.headers.etag, '"1"')
        assert.strictEqual(head.headers["content-length"], "4")
        assert.strictEqual(head.bytes.byteLength, 0)
      })
    )
  )

  it.live(
    "a get of an absent or deleted key is answered with 404, and a delete returns whether the key existed",
    () =>
      serving(({ ask }) =>
        Effect.gen(function* () {
          const absent = yield* ask("GET", "/kv/a")
          assert.strictEqual(absent.status, 404)
          assert.propertyVal(absent.json as object, "error", "NotFound")
          yield* ask("PUT", "/kv/a", { body: "x" })
          const first = yield* ask("DELETE", "/kv/a")
          assert.deepStrictEqual([first.status, first.json], [200, { deleted: true }])
          assert.strictEqual((yield* ask("GET", "/kv/a")).status, 404)
          const second = yield* ask("DELETE", "/kv/a")
          assert.deepStrictEqual([second.status, second.json], [200, { deleted: false }])
        })
      )
  )

  it.live("a put stores bytes that are not UTF-8, even if they are declared as JSON", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a", { body: everyByte, headers: { "content-type": "application/json" } })
        assert.deepStrictEqual(Uint8Array.from((yield* ask("GET", "/kv/a")).bytes), everyByte)
      })
    )
  )

  it.live.each([
    { tags: '"1"', status: 304 },
    { tags: 'W/"1"', status: 304 },
    { tags: '"2", W/"1"', status: 304 },
    { tags: "*", status: 304 },
    { tags: '"2"', status: 200 },
    { tags: '"11", W/"2"', status: 200 }
  ])("a get of revision 1 with If-None-Match $tags answers $status", ({ status, tags }) =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a", { body: "x" })
        const answer = yield* ask("GET", "/kv/a", { headers: { "if-none-match": tags } })
        assert.deepStrictEqual([answer.status, answer.headers.etag], [status, '"1"'])
      })
    )
  )
})

describe("conditions", () => {
  /** A put, whose condition is in its query or in its headers. */
  interface Put {
    readonly path: string
    readonly headers?: Record<string, string>
  }

  /** The key `current` has the revision 1, and the key `absent` does not exist. */
  const putAfterFirstWrite = ({ headers = {}, path }: Put) =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/current", { body: "first" })
        return yield* ask("PUT", path, { body: "second", headers })
      })
    )

  it.live.each<Put>([
    { path: "/kv/current?ifMatch=1" },
    { path: "/kv/absent?ifAbsent=true" },
    { path: "/kv/current?ifAbsent=false" },
    { path: "/kv/current?ifAbsent=false&ifMatch=1" },
    { path: "/kv/current", headers: { "if-match": '"1"' } },
    { path: "/kv/absent", headers: { "if-none-match": "*" } }
  ])("a put whose condition holds is answered with 200: %j", (put) =>
    Effect.gen(function* () {
      const answer = yield* putAfterFirstWrite(put)
      assert.strictEqual(answer.status, 200)
    })
  )

  it.live.each<Put & { readonly currentRevision: number | null }>([
    { path: "/kv/current?ifMatch=7", currentRevision: 1 },
    { path: "/kv/absent?ifMatch=1", currentRevision: null },
    { path: "/kv/current?ifAbsent=true", currentRevision: 1 },
    { path: "/kv/current?ifAbsent=false", headers: { "if-match": '"7"' }, currentRevision: 1 },
    { path: "/kv/current", headers: { "if-match": '"7"' }, currentRevision: 1 },
    { path: "/kv/current", headers: { "if-none-match": "*" }, currentRevision: 1 }
  ])("a put whose condition fails is answered with 412 and the key's revision: %j", (put) =>
    Effect.gen(function* () {
      const answer = yield* putAfterFirstWrite(put)
      assert.strictEqual(answer.status, 412)
      assert.propertyVal(answer.json as object, "error", "ConditionFailed")
      assert.propertyVal(answer.json as object, "revision", put.currentRevision)
    })
  )

  it.live.each<Put & { readonly problem: RegExp }>([
    { path: "/kv/a?ifMatch=abc", problem: /ifMatch/ },
    { path: "/kv/a?ifMatch=", problem: /ifMatch/ },
    { path: "/kv/a?ifMatch=-1", problem: /ifMatch/ },
    { path: "/kv/a?ifMatch=1.5", problem: /ifMatch/ },
    { path: "/kv/a?ifMatch=0", problem: /ifMatch/ },
    { path: "/kv/a?ifMatch=1&ifMatch=2", problem: /ifMatch/ },
    { path: "/kv/a?ifAbsent=maybe", problem: /ifAbsent/ },
    { path: "/kv/a?ifMatch=1&ifAbsent=true", problem: /cannot be used together/ },
    // Unknown parameters. If a misspelled condition were ignored, the write would be unconditional.
    { path: "/kv/a?ifmatch=1", problem: /ifmatch/ },
    { path: "/kv/a?ttl=1", problem: /ttl/ },
    // An ETag without quotes, one that is too large for a safe integer, and a weak one.
    { path: "/kv/a", headers: { "if-match": "17" }, problem: /If-Match/ },
    { path: "/kv/a", headers: { "if-match": '"9999999999999999"' }, problem: /If-Match/ },
    { path: "/kv/a", headers: { "if-match": 'W/"17"' }, problem: /If-Match/ },
    // On a write, this header can only be "*".
    { path: "/kv/a", headers: { "if-none-match": '"17"' }, problem: /If-None-Match/ },
    // A resumed upload, whose part would replace the whole value.
    { path: "/kv/a", headers: { "content-range": "bytes 9-9/10" }, problem: /Content-Range/ },
    // A request may have only one condition.
    { path: "/kv/a?ifMatch=1", headers: { "if-match": '"1"' }, problem: /one/ }
  ])(
    "an invalid put is answered with 400, and the message names the problem: %j",
    ({ headers = {}, path, problem }) =>
      serving(({ ask, raft }) =>
        Effect.gen(function* () {
          const answer = yield* ask("PUT", path, { body: "x", headers })
          assert.strictEqual(answer.status, 400)
          const { error, message } = answer.json as { error: string; message: string }
          assert.strictEqual(error, "BadRequest")
          assert.match(message, problem)
          assert.deepStrictEqual(raft.commands, [])
        })
      )
  )

  it.live(
    "a put with a compressed body is answered with 415, and one with the encoding identity succeeds",
    () =>
      serving(({ ask, raft }) =>
        Effect.gen(function* () {
          const refused = yield* ask("PUT", "/kv/a", {
            body: gzipSync("x"),
            headers: { "content-encoding": "gzip" }
          })
          assert.strictEqual(refused.status, 415)
          assert.include(refused.text, "Send the body uncompressed")
          assert.deepStrictEqual(raft.commands, [])

          yield* ask("PUT", "/kv/a", { body: "x", headers: { "content-encoding": "Identity" } })
          assert.strictEqual((yield* ask("GET", "/kv/a")).text, "x")
        })
      )
  )

  it.live("a delete accepts ifMatch as a query parameter and as a header", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a", { body: "x" })
        assert.strictEqual((yield* ask("DELETE", "/kv/a?ifMatch=9")).status, 412)
        assert.strictEqual((yield* ask("DELETE", "/kv/a", { headers: { "if-match": '"9"' } })).status, 412)
        assert.deepStrictEqual((yield* ask("DELETE", "/kv/a?ifMatch=1")).json, { deleted: true })

        const { etag } = (yield* ask("PUT", "/kv/a", { body: "x" })).headers
        const matching = yield* ask("DELETE", "/kv/a", { headers: { "if-match": etag! } })
        assert.deepStrictEqual(matching.json, { deleted: true })
      })
    )
  )

  it.live("a delete with If-None-Match never removes the key", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a", { body: "x" })
        const remove = (path: string, tags: string) =>
          ask("DELETE", path, { headers: { "if-none-match": tags } })
        const existing = yield* remove("/kv/a", "*")
        assert.strictEqual(existing.status, 412)
        assert.deepInclude(existing.json, { error: "ConditionFailed", revision: 1 })
        assert.strictEqual((yield* remove("/kv/a", '"1"')).status, 400)
        assert.strictEqual((yield* ask("GET", "/kv/a")).status, 200)

        const absent = yield* remove("/kv/b", "*")
        assert.deepStrictEqual([absent.status, absent.json], [200, { deleted: false }])
      })
    )
  )

  it.live("a delete with ifAbsent is answered with 400", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        assert.strictEqual((yield* ask("DELETE", "/kv/a?ifAbsent=true")).status, 400)
      })
    )
  )
})

describe("the consistency of a get", () => {
  it.live("is linearizable by default, and an unknown one is refused with the valid names", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        yield* ask("GET", "/kv/a")
        yield* ask("GET", "/kv/a?consistency=stale")
        yield* ask("GET", "/kv/a?consistency=linearizable")
        assert.deepStrictEqual(raft.reads, ["linearizable", "stale", "linearizable"])
        const bad = yield* ask("GET", "/kv/a?consistency=foo")
        assert.strictEqual(bad.status, 400)
        assert.match((bad.json as { message: string }).message, /linearizable.*stale.*consistency/)
        assert.strictEqual(raft.reads.length, 3)
      })
    )
  )
})

describe("keys", () => {
  const anyKey = Arbitrary.filter(Arbitrary.schema(Schema.String), (key) => KvKey.validate(key) === undefined)

  it.live("random, awkward and very long keys reach the log unchanged, and each keeps its own value", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const samples = yield* Arbitrary.sampleEffect(anyKey, { count: 60, seed: "keys over HTTP" })
        // Keys that a router or a URL parser might split, decode twice, or confuse with each other.
        const awkward = [
          "a/b",
          "a//b",
          "/",
          "//",
          "a;b",
          "a?b",
          "a#b",
          "%",
          "%2F",
          "100%25",
          "A",
          "a",
          "\n",
          "a b"
        ]
        // Both have 4096 bytes, which is the limit.
        const longest = ["k".repeat(4096), "\u{1F511}".repeat(1024)]
        const keys = Array.from(new Set([...samples, ...awkward, ...longest]))
        for (const key of keys) {
          const put = yield* ask("PUT", `/kv/${encodeURIComponent(key)}`, { body: `value of ${key}` })
          assert.strictEqual(put.status, 200, JSON.stringify(key))
        }
        assert.deepStrictEqual(
          raft.commands,
          keys.map((key) => `Put ${key}`)
        )
        for (const key of keys) {
          assert.strictEqual((yield* ask("GET", `/kv/${encodeURIComponent(key)}`)).text, `value of ${key}`)
        }
      })
    )
  )

  it.live("a key is the same whether or not its slashes are percent-encoded", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        yield* ask("PUT", "/kv/a/b//c/?ifAbsent=true", { body: "x" })
        assert.deepStrictEqual(raft.commands, ["Put a/b//c/"])
        assert.strictEqual((yield* ask("GET", "/kv/a%2Fb//c%2F")).text, "x")
      })
    )
  )

  it.live.each([
    ["the empty key", "/kv/"],
    ['the path segment "."', "/kv/."],
    ['the path segment ".."', "/kv/%2E%2E"],
    ["a lone %", "/kv/%"],
    ["a byte that is not UTF-8", "/kv/%ff"],
    ["a sequence that is not UTF-8", "/kv/%C3%28"],
    ["a key of 4097 bytes", `/kv/${"k".repeat(4097)}`]
  ] as const)("%s is answered with 400 by GET, PUT and DELETE", ([, path]) =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        for (const method of ["GET", "PUT", "DELETE"]) {
          const answer = yield* ask(method, path)
          assert.strictEqual(answer.status, 400)
          assert.propertyVal(answer.json as object, "in", "path")
        }
      })
    )
  )
})

describe("the size limit of values", () => {
  /** The node's default. */
  const maxCommandBytes = 1024 * 1024
  /** The most that the command of a put needs besides its value. Most of it is for a key of 4096 bytes. */
  const maxOverheadBytes = 4397
  const limit = maxCommandBytes - maxOverheadBytes

  it.live("the largest value is accepted", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const value = Buffer.alloc(limit, 7)
        assert.strictEqual((yield* ask("PUT", "/kv/a", { body: value })).status, 200)
        assert.isTrue((yield* ask("GET", "/kv/a")).bytes.equals(value))
      })
    )
  )

  it.live.each([{ chunked: false }, { chunked: true }])(
    "a value that is one byte too large is answered with 413, and the next put succeeds (%j)",
    ({ chunked }) =>
      serving(({ ask, raft }) =>
        Effect.gen(function* () {
          const answer = yield* ask("PUT", "/kv/a", { body: Buffer.alloc(limit + 1), chunked })
          assert.strictEqual(answer.status, 413)
          assert.deepInclude(answer.json as object, {
            error: "ValueTooLarge",
            limitBytes: limit,
            sizeBytes: limit + 1
          })
          assert.deepStrictEqual(raft.commands, [])
          assert.strictEqual((yield* ask("PUT", "/kv/a", { body: "small" })).status, 200)
        })
      )
  )

  it.live("a body without a length is read only until it exceeds the limit", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const answer = yield* ask("PUT", "/kv/a", { body: Buffer.alloc(3 * limit), chunked: true })
        assert.strictEqual(answer.status, 413)
        // The server reports only what it knows when it stops reading, and not the real size.
        assert.propertyVal(answer.json as object, "sizeBytes", limit + 1)
      })
    )
  )
})
