/** Which requests a node refuses, because a page of another site may have made a browser send them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Guard from "../../src/internal/http/Guard.ts"
import * as Rules from "../../src/internal/http/Rules.ts"
import { serving } from "../support/FakeNode.ts"

const json = { "content-type": "application/json" }
const own = ["db-1.internal", "kv.example"]

/** The answer to a request; 200 means that it is not refused. */
const cases: ReadonlyArray<
  readonly [situation: string, method: string, headers: Record<string, string>, status: number]
> = [
  ["curl writes a value", "PUT", { host: "127.0.0.1:7101" }, 200],
  ["a program changes the members", "POST", { host: "127.0.0.1:7101", ...json }, 200],
  [
    "a type with a charset",
    "POST",
    { host: "localhost", "content-type": "application/json; charset=utf-8" },
    200
  ],
  ["a body without a type", "POST", { host: "127.0.0.1:7101" }, 415],
  ["a form of a page", "POST", { host: "127.0.0.1:7101", "content-type": "text/plain" }, 415],
  [
    "a type that only begins like JSON",
    "POST",
    { host: "localhost", "content-type": "application/jsonp" },
    415
  ],
  ["a page of another site", "POST", { host: "127.0.0.1:7101", origin: "http://evil.example", ...json }, 403],
  ["a page without an origin, such as a file", "POST", { host: "127.0.0.1", origin: "null", ...json }, 403],
  [
    "a page at another port of this machine",
    "PUT",
    { host: "127.0.0.1:7101", origin: "http://127.0.0.1:80" },
    403
  ],
  [
    "a browser that says cross-site",
    "DELETE",
    { host: "127.0.0.1:7101", "sec-fetch-site": "cross-site" },
    403
  ],
  ["a browser that says same-site", "DELETE", { host: "127.0.0.1:7101", "sec-fetch-site": "same-site" }, 403],
  ["the node's own page", "PUT", { host: "db-1.internal:7101", origin: "http://db-1.internal:7101" }, 200],
  [
    "the node's own page behind a proxy that names another host",
    "PUT",
    { host: "10.0.0.1:7101", origin: "https://kv.example", "sec-fetch-site": "same-origin" },
    200
  ],
  ["a link on another site", "GET", { host: "127.0.0.1:7101", "sec-fetch-site": "cross-site" }, 200],
  ["a name that was made to resolve to the node", "GET", { host: "evil.example:7101" }, 403],
  ["the same from its own page", "PUT", { host: "evil.example", origin: "http://evil.example" }, 403],
  ["a name that ends like the node's", "GET", { host: "evil.db-1.internal" }, 403],
  ["a name that begins like an address", "GET", { host: "127.0.0.1.evil.example" }, 403],
  ["an empty host", "GET", { host: "" }, 403],
  ["the advertised name in other letters", "GET", { host: "DB-1.internal.:7101" }, 200],
  ["a name below localhost", "GET", { host: "n1.localhost:7101" }, 200],
  ["an IPv6 address", "GET", { host: "[fd00::1]:7101" }, 200],
  ["HTTP/1.0 without a host", "GET", {}, 200]
]

describe("a request is accepted or refused", () => {
  it.each(cases)("%s: %s %o answers %i", (_, method, headers, status) => {
    const rules = { ...Rules.defaultsOf(method), contentTypes: method === "POST" ? ["application/json"] : [] }
    const refusal = Guard.checkRequest(headers, rules, own)
    assert.strictEqual(refusal?.status ?? 200, status)
  })
})

describe("a node", () => {
  const removeN2 = JSON.stringify({ _tag: "Remove", nodeId: "n2" })

  it.live("refuses the removal of a voter by a page of another site, with the reason", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const fromPage = yield* ask("POST", "/membership", {
          headers: { origin: "http://evil.example", ...json },
          body: removeN2
        })
        assert.strictEqual(fromPage.status, 403)
        assert.propertyVal(fromPage.json, "error", "CrossSiteRequest")
        assert.include(fromPage.text, "http://evil.example")
        assert.deepStrictEqual(raft.changes, [])
      })
    )
  )

  it.live("checks a path also when it is spelled in another way", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const statuses = yield* Effect.forEach(["/%6Dembership", "/membership/", "/membership;a"], (path) =>
          Effect.map(
            ask("POST", path, { body: removeN2, headers: { "content-type": "text/plain" } }),
            ({ status }) => status
          )
        )
        assert.deepStrictEqual(statuses, [415, 404, 404])
        assert.deepStrictEqual(raft.changes, [])
      })
    )
  )

  it.live("lets no other site show its pages in a frame", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        for (const path of ["/docs", "/status", "/missing"]) {
          const { headers } = yield* ask("GET", path)
          assert.strictEqual(headers["content-security-policy"], "frame-ancestors 'none'", path)
        }
      })
    )
  )

  it.live("accepts its advertised host name, and the error for another one says how to allow it", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        assert.strictEqual((yield* ask("GET", "/status", { headers: { host: "self" } })).status, 200)
        const rebound = yield* ask("GET", "/status", { headers: { host: "evil.example" } })
        assert.strictEqual(rebound.status, 403)
        assert.include(rebound.text, "--allowed-host")
      })
    )
  )
})
