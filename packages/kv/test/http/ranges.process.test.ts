/**
 * Tests `GET /kv`, which lists a range of keys, and `GET /history`, which lists the recent changes of one
 * key.
 *
 * `serving` gives each test a real HTTP server on a loopback port, in front of the real state machine on a
 * fake node (`FakeRaft`). `ask` sends a request to it.
 *
 * A _revision_ is the log index of a write. The fake node's log starts empty, so the writes of each test have
 * the revisions 1, 2, 3 and so on. The node's _change history_ has its recent changes, up to a size limit,
 * and serves both `/history` and reads at an older revision.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { type Serving, serving } from "../support/Serving.ts"

const put = ({ ask }: Serving, key: string, body = "x") => ask("PUT", `/kv/${key}`, { body })

/** Like `serving`, but the node's change history can hold only 1000 bytes. */
const servingWithSmallHistory = <A, E>(test: (node: Serving) => Effect.Effect<A, E>) =>
  serving(test, "n1", 1000)

/** This value does not fit into the small history, so writing it makes the node drop the earlier changes. */
const largerThanHistory = "x".repeat(2000)

// With `keys=json`, each key in a URL is a JSON string. That can express keys which a URL otherwise cannot:
// "..", and bytes that are not UTF-8. The lone surrogates U+DC80 to U+DCFF stand for the bytes 0x80 to 0xff.
describe("keys=json", () => {
  const asJson = (key: string) => encodeURIComponent(JSON.stringify(key))

  it.live("gives access to keys that are not UTF-8, and to the key ..", () =>
    serving((node) =>
      Effect.gen(function* () {
        const { ask } = node
        for (const key of ["a\udcff", "a\udcfe", ".."]) yield* put(node, `${asJson(key)}?keys=json`)
        assert.strictEqual((yield* ask("GET", `/kv/${asJson("a\udcfe")}?keys=json`)).status, 200)

        const firstPage = yield* ask("GET", `/kv?keys=json&from=${asJson("a\udc80")}&limit=1`)
        assert.deepNestedInclude(firstPage.json, {
          "entries[0].key": "a\udcfe",
          count: 2,
          // Appending "\0" gives the smallest key after the last one of the page.
          next: { keys: "json", from: JSON.stringify("a\udcfe\0") }
        })

        assert.deepStrictEqual((yield* ask("DELETE", `/kv/${asJson("..")}?keys=json`)).json, {
          deleted: true
        })
      })
    )
  )

  it.live("answers 400 if a key or a prefix is not a JSON string", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        for (const path of ["/kv/a?keys=json", "/kv?keys=json&prefix=1", "/history?keys=json&key=a"])
          assert.strictEqual((yield* ask("GET", path)).status, 400, path)
      })
    )
  )
})

describe("GET /kv", () => {
  it.live("answers a request for a future revision with 400, and names the current revision", () =>
    serving((node) =>
      Effect.gen(function* () {
        yield* put(node, "a")
        const answer = yield* node.ask("GET", "/kv?revision=999")
        assert.strictEqual(answer.status, 400)
        assert.match((answer.json as { readonly message: string }).message, /after the current revision \d+/)
      })
    )
  )

  it.live("lists the keys with a prefix in order and in pages, or only their names or their count", () =>
    serving((node) =>
      Effect.gen(function* () {
        const { ask } = node
        for (const key of ["b", "a/2", "a/1", "a/3"]) yield* put(node, key, `value of ${key}`)

        // The first page. `count` covers the whole range, and `next` has the parameters for the rest.
        const first = (yield* ask("GET", "/kv?prefix=a/&limit=2&values=text")).json as {
          readonly next: { readonly from: string; readonly to: string }
        }
        assert.deepInclude(first as object, { revision: 4, count: 3 })
        assert.deepPropertyVal(first, "entries", [
          { key: "a/1", value: "value of a/1", revision: 3, createRevision: 3, version: 1, lease: null },
          { key: "a/2", value: "value of a/2", revision: 2, createRevision: 2, version: 1, lease: null }
        ])

        // The last page, without values.
        const rest = yield* ask("GET", `/kv?${new URLSearchParams(first.next)}&keysOnly=true`)
        assert.deepNestedInclude(rest.json, {
          "entries[0].key": "a/3",
          "entries[0].value": "",
          next: null
        })

        // Only the number of all keys.
        assert.deepInclude((yield* ask("GET", "/kv?countOnly=true")).json as object, {
          entries: [],
          count: 4
        })
      })
    )
  )

  it.live("returns the parameters for the next page, even if the range has no upper bound", () =>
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

  it.live("cuts values to maxValueBytes, but not in the middle of a character", () =>
    serving((node) =>
      Effect.gen(function* () {
        // The "ü" takes the third and the fourth byte.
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

  it.live(
    "refuses a negative limit or maxValueBytes, with a message about numbers and not about revisions",
    () =>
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
    servingWithSmallHistory((node) =>
      Effect.gen(function* () {
        const { ask } = node
        yield* put(node, "a", "old")
        yield* put(node, "a", "new")
        const old = (yield* ask("GET", "/kv?revision=1&values=text")).json
        assert.deepNestedInclude(old, { "entries[0].value": "old", revision: 1 })
        yield* put(node, "a", largerThanHistory)
        const gone = yield* ask("GET", "/kv?revision=1")
        assert.strictEqual(gone.status, 410)
        assert.propertyVal(gone.json as object, "error", "Compacted")
      })
    )
  )

  it.live("answers 400 if a bound's percent-encoding is not UTF-8", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        // A lenient decoder would turn this byte into U+FFFD, and the range would include almost all keys.
        assert.deepInclude((yield* ask("GET", "/kv?to=%E9")).json, { error: "BadRequest", in: "query" })
      })
    )
  )
})

describe("GET /history", () => {
  interface History {
    readonly changes: ReadonlyArray<{ readonly revision: number; readonly entry: { value: string } | null }>
  }
  /** Returns each change as its revision and its value, such as "3 v3", or "4 deleted". */
  const readChanges = ({ ask }: Serving, query: string) =>
    Effect.map(ask("GET", `/history?values=text&${query}`), ({ json }) =>
      (json as History).changes.map(({ entry, revision }) => `${revision} ${entry?.value ?? "deleted"}`)
    )

  it.live("returns the last eight changes of a key, even among thousands of changes to another key", () =>
    serving((node) =>
      Effect.gen(function* () {
        // The revisions 1 to 9 write "a", the next 3000 write "ab", and 3010 deletes "a".
        for (let count = 1; count <= 9; count++) yield* put(node, "a", `v${count}`)
        for (let count = 0; count < 3_000; count++) yield* node.kv.put("ab", new Uint8Array())
        yield* node.ask("DELETE", "/kv/a")

        const changes = yield* readChanges(node, "key=a")
        assert.lengthOf(changes, 8)
        assert.strictEqual(changes[0], "3 v3")
        assert.strictEqual(changes.at(-1), "3010 deleted")
        assert.deepStrictEqual(yield* readChanges(node, "key=a&after=8"), ["9 v9", "3010 deleted"])
        assert.deepStrictEqual(yield* readChanges(node, "key=b"), [])
        // The empty key is invalid.
        assert.deepInclude((yield* node.ask("GET", "/history?key=")).json, {
          error: "BadRequest",
          in: "query"
        })

        // A request reads the history through a watch, and must close it again.
        assert.match((yield* node.ask("GET", "/metrics")).text, /^kv_watches\{.*\} 0$/m)
      })
    )
  )

  it.live("leaves out the changes that the node's history no longer has, without an error", () =>
    servingWithSmallHistory((node) =>
      Effect.gen(function* () {
        yield* put(node, "a", "old")
        yield* put(node, "b", largerThanHistory)
        yield* put(node, "a", "new")
        assert.deepStrictEqual(yield* readChanges(node, "key=a"), ["3 new"])
      })
    )
  )
})
