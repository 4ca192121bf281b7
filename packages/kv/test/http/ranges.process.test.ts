/** Ranges and the history of a key over HTTP, as `curl` uses them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { type Serving, serving } from "../support/Serving.ts"

const put = ({ ask }: Serving, key: string, body = "x") => ask("PUT", `/kv/${key}`, { body })

it.live("keys that are not UTF-8 are escapes in JSON, and JSON strings in a URL with keys=json", () =>
  serving((node) =>
    Effect.gen(function* () {
      const { ask } = node
      const url = (key: string) => encodeURIComponent(JSON.stringify(key))
      for (const key of ["a\udcff", "a\udcfe", ".."]) yield* put(node, `${url(key)}?keys=json`)
      assert.strictEqual((yield* ask("GET", `/kv/${url("a\udcfe")}?keys=json`)).status, 200)
      assert.deepNestedInclude((yield* ask("GET", `/kv?keys=json&from=${url("a\udc80")}&limit=1`)).json, {
        "entries[0].key": "a\udcfe",
        count: 2,
        next: { keys: "json", from: JSON.stringify("a\udcfe\0") }
      })
      for (const path of ["/kv/a?keys=json", "/kv?keys=json&prefix=1", "/history?keys=json&key=a"])
        assert.strictEqual((yield* ask("GET", path)).status, 400, path)
      assert.deepStrictEqual((yield* ask("DELETE", `/kv/${url("..")}?keys=json`)).json, { deleted: true })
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
          assert.include(text, "a whole number, 0 or more")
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

it.live("a range whose end is not UTF-8, and would be after all keys, is refused", () =>
  serving(({ ask }) =>
    Effect.gen(function* () {
      assert.deepInclude((yield* ask("GET", "/kv?to=%E9")).json, { error: "BadRequest", in: "query" })
    })
  )
)

describe("GET /history", () => {
  interface History {
    readonly changes: ReadonlyArray<{ readonly revision: number; readonly entry: { value: string } | null }>
  }
  const readChanges = ({ ask }: Serving, query: string) =>
    Effect.map(ask("GET", `/history?values=text&${query}`), ({ json }) =>
      (json as History).changes.map(({ entry, revision }) => `${revision} ${entry?.value ?? "deleted"}`)
    )

  it.live("has the last eight writes and deletions of one key, also among thousands of others", () =>
    serving((node) =>
      Effect.gen(function* () {
        for (let count = 1; count <= 9; count++) yield* put(node, "a", `v${count}`)
        for (let count = 0; count < 3_000; count++) yield* node.kv.put("ab", new Uint8Array())
        yield* node.ask("DELETE", "/kv/a")
        const changes = yield* readChanges(node, "key=a")
        assert.deepStrictEqual([changes.length, changes[0], changes.at(-1)], [8, "3 v3", "3010 deleted"])
        assert.deepStrictEqual(yield* readChanges(node, "key=a&after=8"), ["9 v9", "3010 deleted"])
        assert.deepStrictEqual(yield* readChanges(node, "key=b"), [])
        assert.deepInclude((yield* node.ask("GET", "/history?key=")).json, {
          error: "BadRequest",
          in: "query"
        })
        assert.match((yield* node.ask("GET", "/metrics")).text, /^kv_watches\{.*\} 0$/m)
      })
    )
  )

  it.live("begins where the node's history begins", () =>
    serving(
      (node) =>
        Effect.gen(function* () {
          yield* put(node, "a", "old")
          yield* put(node, "b", "x".repeat(2000))
          yield* put(node, "a", "new")
          assert.deepStrictEqual(yield* readChanges(node, "key=a"), ["3 new"])
        }),
      "n1",
      1000
    )
  )
})
