/** Changes as server-sent events, as a browser and `curl` receive them. */
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpProbe from "../../node/test/support/HttpProbe.ts"
import { type Serving, serving } from "./support/Serving.ts"

interface Event {
  readonly id: string
  readonly event: string
  readonly data: unknown
}

/** Parses events as the HTML standard says. An id without data is remembered, and no event. */
const eventsIn = (text: string): ReadonlyArray<Event> =>
  text.split("\n\n").flatMap((block) => {
    const fields = block.split("\n").map((line) => /^([a-z]*): ?(.*)$/.exec(line) ?? [])
    const valuesOf = (name: string) => fields.flatMap(([, field, value]) => (field === name ? [value] : []))
    const data = valuesOf("data")
    if (data.length === 0) return []
    const event = valuesOf("event")[0] ?? "message"
    return [{ id: valuesOf("id")[0]!, event, data: JSON.parse(data.join("\n")) as unknown }]
  })

const put = ({ ask }: Serving, key: string, body: string | Uint8Array = "x") =>
  ask("PUT", `/kv/${key}`, { body })

const entry = (key: string, value: string, revision: number) => ({
  key,
  value,
  revision,
  createRevision: revision,
  version: 1,
  lease: null
})

const read = ({ port }: Serving, path: string, pattern: RegExp, headers = {}) =>
  Effect.map(HttpProbe.readUntil({ port, path, headers }, pattern), eventsIn)

describe("a watch over HTTP", () => {
  it.live("has an event for each revision with a change in the range", () =>
    serving((node) =>
      Effect.gen(function* () {
        yield* put(node, "a/1", "one")
        yield* put(node, "b")
        yield* node.ask("DELETE", "/kv/a/1")
        yield* put(node, "a/2", Uint8Array.of(255))
        const events = yield* read(node, "/watch?prefix=a/&after=0&values=text", /"a\/2".*\n\n/)
        assert.deepStrictEqual(events, [
          {
            id: "1@cccccccc",
            event: "message",
            data: { revision: 1, changes: [{ put: entry("a/1", "one", 1) }] }
          },
          {
            id: "3@cccccccc",
            event: "message",
            data: { revision: 3, changes: [{ delete: { key: "a/1" } }] }
          },
          {
            id: "4@cccccccc",
            event: "message",
            data: {
              revision: 4,
              changes: [
                {
                  put: { key: "a/2", base64: "/w==", revision: 4, createRevision: 4, version: 1, lease: null }
                }
              ]
            }
          }
        ])
      })
    )
  )

  it.live("begins with the id of the current revision, and continues after the last one received", () =>
    serving((node) =>
      Effect.gen(function* () {
        yield* put(node, "a")
        assert.match(
          yield* HttpProbe.readUntil({ port: node.port, path: "/watch?key=a" }, /id.*\n\n/),
          /^id: 1@cccccccc$/m
        )
        yield* put(node, "a")
        yield* put(node, "a/b")
        yield* put(node, "a")
        const headers = { "last-event-id": "2@cccccccc" }
        const [event] = yield* read(node, "/watch?key=a&after=0", /data.*\n\n/, headers)
        assert.strictEqual(event?.id, "4@cccccccc")
      })
    )
  )

  it.live("has all entries where the history does not reach", () =>
    serving(
      (node) =>
        Effect.gen(function* () {
          // They take more than one item of the watch.
          const text = "x".repeat(40_000)
          for (const at of [1, 2, 3]) yield* put(node, `a/${at}`, text)
          yield* put(node, "b", "x".repeat(900))
          const events = yield* read(node, "/watch?prefix=a/&after=1", /]}\n\n/)
          const value = btoa(text)
          assert.deepStrictEqual(events, [
            {
              id: "4@cccccccc",
              event: "reset",
              data: { revision: 4, entries: [1, 2, 3].map((at) => entry(`a/${at}`, value, at)) }
            }
          ])
        }),
      "n1",
      1000
    )
  )

  it.live(
    "ends with the reason if the node has no leader, with status 200, so that a browser connects again",
    () =>
      serving(({ ask, raft }) =>
        Effect.gen(function* () {
          raft.failWith = fromReason(new NoLeader({ waitedMillis: 3000 }))
          for (const path of ["/watch", "/watch?after=0"]) {
            const { status, text } = yield* ask("GET", path)
            assert.strictEqual(status, 200)
            assert.match(text, /^:.*leader/m)
          }
        })
      )
  )

  it.live("refuses a query that it does not understand", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        for (const query of [
          "prefix=a&from=b",
          "key=a&prefix=b",
          "after=-1",
          "after=x",
          "prefx=a",
          `prefix=${"a".repeat(9000)}`,
          "values=hex"
        ]) {
          const { json, status } = yield* ask("GET", `/watch?${query}`)
          assert.strictEqual(status, 400, query)
          assert.propertyVal(json as object, "in", "query")
        }
      })
    )
  )
})
