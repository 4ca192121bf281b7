/** Ranges and transactions over HTTP, as `curl` uses them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { type Serving, serving } from "./support/Serving.ts"

const put = ({ ask }: Serving, key: string, body = "x") => ask("PUT", `/kv/${key}`, { body })

const json = { "content-type": "application/json" }
const txn = ({ ask }: Serving, body: unknown, query = "?values=text") =>
  ask("POST", `/txn${query}`, { headers: json, body: JSON.stringify(body) })

it.live("keys that are not UTF-8 are escapes in JSON, and JSON strings in a URL with keys=json", () =>
  serving((node) =>
    Effect.gen(function* () {
      const { ask } = node
      const url = (key: string) => encodeURIComponent(JSON.stringify(key))
      for (const key of ["a\udcff", ".."]) yield* put(node, `${url(key)}?keys=json`)
      yield* txn(node, { then: [{ put: { key: "a\udcfe", value: "x" } }] })
      assert.strictEqual((yield* ask("GET", `/kv/${url("a\udcfe")}?keys=json`)).status, 200)
      assert.deepNestedInclude((yield* ask("GET", `/kv?keys=json&from=${url("a\udc80")}&limit=1`)).json, {
        "entries[0].key": "a\udcfe",
        count: 2,
        next: { keys: "json", from: JSON.stringify("a\udcfe\0") }
      })
      for (const path of ["/kv/a?keys=json", "/kv?keys=json&prefix=1", `/kv?keys=json&prefix=${url("")}`])
        assert.strictEqual((yield* ask("DELETE", path)).status, 400, path)
      assert.strictEqual((yield* ask("GET", "/watch?keys=json&key=a")).status, 400)
      assert.deepStrictEqual((yield* ask("DELETE", `/kv/${url("..")}?keys=json`)).json, { deleted: true })
      const deleted = yield* ask("DELETE", `/kv?keys=json&prefix=${url("a\udcff")}`)
      assert.deepStrictEqual(deleted.json, { deleted: 1 })
    })
  )
)

describe("GET /kv", () => {
  it.live("says what the current revision is, if it is asked for a later one", () =>
    serving((node) =>
      Effect.gen(function* () {
        yield* put(node, "a")
        const answer = yield* node.ask("GET", "/kv?revision=999")
        assert.strictEqual(answer.status, 400)
        assert.match((answer.json as { readonly message: string }).message, /after the current revision \d+/)
      })
    )
  )

  it.live("lists the keys with a prefix in order, page after page", () =>
    serving((node) =>
      Effect.gen(function* () {
        const { ask } = node
        for (const key of ["b", "a/2", "a/1", "a/3"]) yield* put(node, key, `value of ${key}`)
        const first = (yield* ask("GET", "/kv?prefix=a/&limit=2&values=text")).json as {
          readonly next: { readonly from: string; readonly to: string }
        }
        assert.deepInclude(first as object, { revision: 4, count: 3 })
        assert.deepPropertyVal(first, "entries", [
          { key: "a/1", value: "value of a/1", revision: 3, createRevision: 3, version: 1, lease: null },
          { key: "a/2", value: "value of a/2", revision: 2, createRevision: 2, version: 1, lease: null }
        ])
        const rest = yield* ask("GET", `/kv?${new URLSearchParams(first.next)}&keysOnly=true`)
        assert.deepNestedInclude(rest.json, {
          "entries[0].key": "a/3",
          "entries[0].value": "",
          next: null
        })
        assert.deepInclude((yield* ask("GET", "/kv?countOnly=true")).json as object, {
          entries: [],
          count: 4
        })
      })
    )
  )

  it.live("has parameters for the next page, also if the range has no end", () =>
    serving((node) =>
      Effect.gen(function* () {
        for (const key of ["a", "z"]) yield* put(node, key)
        const { next } = (yield* node.ask("GET", "/kv?limit=1")).json as {
          readonly next: Record<string, string>
        }
        const rest = yield* node.ask("GET", `/kv?${new URLSearchParams(next)}`)
        assert.deepNestedInclude(rest.json, { "entries[0].key": "z", next: null })
      })
    )
  )

  it.live("leaves out what follows the first bytes of a value, and no part of a character", () =>
    serving((node) =>
      Effect.gen(function* () {
        for (const [key, value] of Object.entries({ a: "grün", b: "gr", c: "grau" }))
          yield* put(node, key, value)
        const { entries } = (yield* node.ask("GET", "/kv?values=text&maxValueBytes=3")).json as {
          readonly entries: ReadonlyArray<{ readonly value: string }>
        }
        assert.deepStrictEqual(
          entries.map(({ value }) => value),
          ["gr", "gr", "gra"]
        )
      })
    )
  )

  it.live("refuses a number of entries or bytes below 0, and does not call it a revision", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        for (const name of ["limit", "maxValueBytes"]) {
          const { status, text } = yield* ask("GET", `/kv?${name}=-1`)
          assert.strictEqual(status, 400)
          assert.include(text, "a whole number from 0 on")
          assert.notInclude(text, "revision")
        }
      })
    )
  )

  it.live("reads an older revision, or answers 410 if the node does not have it any more", () =>
    serving(
      (node) =>
        Effect.gen(function* () {
          const { ask } = node
          yield* put(node, "a", "old")
          yield* put(node, "a", "new")
          const old = (yield* ask("GET", "/kv?revision=1&values=text")).json
          assert.deepNestedInclude(old, { "entries[0].value": "old", revision: 1 })
          yield* put(node, "a", "x".repeat(2000))
          const gone = yield* ask("GET", "/kv?revision=1")
          assert.strictEqual(gone.status, 410)
          assert.propertyVal(gone.json as object, "error", "Compacted")
        }),
      "n1",
      1000
    )
  )
})

describe("DELETE /kv", () => {
  it.live("removes a range, and nothing without one", () =>
    serving((node) =>
      Effect.gen(function* () {
        const { ask } = node
        for (const key of ["a/1", "a/2", "b"]) yield* put(node, key)
        assert.strictEqual((yield* ask("DELETE", "/kv")).status, 400)
        assert.deepStrictEqual((yield* ask("DELETE", "/kv?prefix=a/")).json, { deleted: 2 })
        assert.deepStrictEqual((yield* ask("DELETE", "/kv?prefix=&all=true")).json, { deleted: 1 })
      })
    )
  )

  it.live("does not take an empty variable for all keys, nor does a transaction", () =>
    serving((node) =>
      Effect.gen(function* () {
        yield* put(node, "a")
        for (const range of [{ prefix: "" }, { from: "" }, { from: "", to: "b" }]) {
          const remove = { then: [{ delete: range }] }
          const query = Object.entries(range)
            .map((pair) => pair.join("="))
            .join("&")
          const requests = [
            node.ask("DELETE", `/kv?${query}`),
            txn(node, remove),
            txn(node, { then: [{ txn: remove }] })
          ]
          for (const { json, status } of yield* Effect.all(requests)) {
            assert.strictEqual(status, 400)
            assert.include(JSON.stringify(json), "set all to true")
          }
        }
        const { json } = yield* txn(node, { then: [{ delete: { prefix: "", all: true } }] })
        assert.deepNestedInclude(json, { "results[0].count": 1 })
      })
    )
  )
})

describe("POST /txn", () => {
  it.live("applies `then` if the comparisons hold, and otherwise `else`", () =>
    serving((node) =>
      Effect.gen(function* () {
        const body = {
          if: [{ key: "owner", version: 0 }],
          then: [{ put: { key: "owner", value: "me" } }, { put: { key: "bytes", base64: "/w==" } }],
          else: [
            { get: { key: "owner" } },
            {
              txn: {
                if: [{ key: "owner", value: "me" }],
                then: [{ delete: { prefix: "", all: true, previous: true } }]
              }
            }
          ]
        }
        assert.deepStrictEqual((yield* txn(node, body)).json, {
          succeeded: true,
          revision: 1,
          results: [{ previous: null }, { previous: null }]
        })
        const entry = { revision: 1, createRevision: 1, version: 1, lease: null }
        const owner = { key: "owner", value: "me", ...entry }
        assert.deepStrictEqual((yield* txn(node, body)).json, {
          succeeded: false,
          revision: 2,
          results: [
            { revision: 1, entries: [owner], count: 1, next: null },
            {
              succeeded: true,
              results: [{ count: 2, previous: [{ key: "bytes", base64: "/w==", ...entry }, owner] }]
            }
          ]
        })
      })
    )
  )

  it.live("names the place where the JSON ends to be valid", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const answer = yield* ask("POST", "/txn", { headers: json, body: '{"then":[{"get":{"key":"a"}}' })
        assert.strictEqual(answer.status, 400)
        assert.match(answer.text, /position 28/)
      })
    )
  )

  it.live("refuses a range whose end is not UTF-8, and would be after all keys", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const answer = yield* ask("DELETE", "/kv?to=%E9")
        assert.deepInclude(answer.json, { error: "BadRequest", in: "query" })
        assert.deepStrictEqual(raft.commands, [])
      })
    )
  )

  it.live("refuses a body that is not UTF-8, and would have other keys", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const body = Buffer.from('{"then":[{"put":{"key":"caf\u00e9","value":""}}]}', "latin1")
        const answer = yield* ask("POST", "/txn", { headers: json, body })
        assert.strictEqual(answer.status, 400, answer.text)
        assert.match(answer.text, /not UTF-8/)
        assert.deepStrictEqual(raft.commands, [])
      })
    )
  )

  it.live("has values in base64 without `values=text`", () =>
    serving((node) =>
      Effect.gen(function* () {
        yield* txn(node, { then: [{ put: { key: "a", value: btoa("hello") } }] }, "")
        assert.strictEqual((yield* node.ask("GET", "/kv/a")).text, "hello")
      })
    )
  )

  it.live.each([
    ["a misspelt part", { them: [] }, 400, /them/],
    [
      "a misspelt operation",
      { then: [{ put: { key: "a", value: "" } }, { pot: {} }] },
      400,
      /\["then"\]\[1\]/
    ],
    ["a comparison with nothing", { if: [{ key: "a" }] }, 400, /\["if"\]\[0\]/],
    ["an invalid key", { then: [{ put: { key: "", value: "" } }] }, 400, /\["key"\]/],
    [
      "a key that is written twice",
      { then: [{ put: { key: "a", value: "" } }, { delete: { key: "a" } }] },
      400,
      /only one revision/
    ],
    ["half of a character", { then: [{ put: { key: "a", value: "\ud83d" } }] }, 400, /surrogate pair/],
    ["a lease that does not exist", { then: [{ put: { key: "a", value: "", lease: "7" } }] }, 404, /Lease 7/],
    [
      "too many operations",
      { then: Array.from({ length: 129 }, () => ({ get: { key: "a" } })) },
      413,
      /Divide it into several/
    ]
  ] as const)("refuses %s, and says where it is or what to do", ([, body, status, message]) =>
    serving((node) =>
      Effect.gen(function* () {
        const answer = yield* txn(node, body)
        assert.strictEqual(answer.status, status, answer.text)
        assert.match((answer.json as { readonly message: string }).message, message)
        assert.deepStrictEqual(node.raft.commands.length, status === 404 ? 1 : 0)
      })
    )
  )

  it.live("refuses a transaction that is nested thousands deep", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const depth = 20_000
        const body = `${'{"then":[{"txn":'.repeat(depth)}{}${"}]}".repeat(depth)}`
        const answer = yield* ask("POST", "/txn", { headers: json, body })
        assert.strictEqual(answer.status, 400, answer.text)
        assert.match((answer.json as { readonly message: string }).message, /too deeply/)
      })
    )
  )
})
