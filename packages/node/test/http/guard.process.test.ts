/**
 * Tests which HTTP requests a node refuses because a page of another site may have made a browser send them.
 * The _guard_ (`Guard.ts`) checks a request's content type, its origin and its `Host` header.
 *
 * The tables call `Guard.checkRequest` directly. The tests after them use `serving`, which starts a real HTTP
 * server on a fake node. There, `ask` sends a request, and `raft.changes` lists the membership changes that
 * have reached the node.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Guard from "../../src/internal/http/Guard.ts"
import * as Rules from "../../src/internal/http/Rules.ts"
import { serving } from "../support/FakeNode.ts"

const json = { "content-type": "application/json" }

/** The host names of the node in the tables. */
const ownNames = ["db-1.internal", "kv.example"]

/** A request, and the status with which the guard refuses it, or "accepted". */
type Case = readonly [
  situation: string,
  method: string,
  headers: Record<string, string>,
  expected: 403 | 415 | "accepted"
]

/** Declares a test for each case. A POST goes to a route that takes JSON, and other routes take any type. */
const testCases = (cases: ReadonlyArray<Case>) => {
  for (const [situation, method, headers, expected] of cases) {
    const outcome = expected === "accepted" ? "is accepted" : `is refused with ${expected}`
    it(`a ${method} ${situation} ${outcome}`, () => {
      const rules = {
        ...Rules.defaultsOf(method),
        contentTypes: method === "POST" ? ["application/json"] : []
      }
      const refusal = Guard.checkRequest(headers, rules, ownNames)
      assert.strictEqual(refusal?.status ?? "accepted", expected)
    })
  }
}

// A page of another site can send a POST with a type such as text/plain, but not with that of JSON.
describe("the check of the content type", () => {
  testCases([
    ["from curl, without a type,", "PUT", { host: "127.0.0.1:7101" }, "accepted"],
    ["with JSON", "POST", { host: "127.0.0.1:7101", ...json }, "accepted"],
    [
      "with JSON and a charset",
      "POST",
      { host: "localhost", "content-type": "application/json; charset=utf-8" },
      "accepted"
    ],
    ["without a type", "POST", { host: "127.0.0.1:7101" }, 415],
    ["with the type of an HTML form", "POST", { host: "127.0.0.1:7101", "content-type": "text/plain" }, 415],
    [
      "with a type that only begins like JSON",
      "POST",
      { host: "localhost", "content-type": "application/jsonp" },
      415
    ]
  ])
})

// A request that changes something must not come from a page of another origin (cross-site request forgery).
describe("the check of the origin", () => {
  testCases([
    ["from another site", "POST", { host: "127.0.0.1:7101", origin: "http://evil.example", ...json }, 403],
    [
      "from a page without an origin, such as a file,",
      "POST",
      { host: "127.0.0.1", origin: "null", ...json },
      403
    ],
    ["from another port of this host", "PUT", { host: "127.0.0.1:7101", origin: "http://127.0.0.1:80" }, 403],
    ["marked as cross-site", "DELETE", { host: "127.0.0.1:7101", "sec-fetch-site": "cross-site" }, 403],
    ["marked as only same-site", "DELETE", { host: "127.0.0.1:7101", "sec-fetch-site": "same-site" }, 403],
    [
      "from the node's own page",
      "PUT",
      { host: "db-1.internal:7101", origin: "http://db-1.internal:7101" },
      "accepted"
    ],
    [
      "from the node's own page, through a proxy that replaces the host,",
      "PUT",
      { host: "10.0.0.1:7101", origin: "https://kv.example", "sec-fetch-site": "same-origin" },
      "accepted"
    ],
    [
      "from a link on another site",
      "GET",
      { host: "127.0.0.1:7101", "sec-fetch-site": "cross-site" },
      "accepted"
    ]
  ])
})

// Another site can let its own name resolve to the node's address (DNS rebinding). Its pages then have the
// same origin as the node, and only the `Host` header gives them away.
describe("the check of the host", () => {
  testCases([
    ["for another site's name", "GET", { host: "evil.example:7101" }, 403],
    [
      "for another site's name, from that site,",
      "PUT",
      { host: "evil.example", origin: "http://evil.example" },
      403
    ],
    ["for a name that only ends like the node's", "GET", { host: "evil.db-1.internal" }, 403],
    ["for a name that only begins like an IP address", "GET", { host: "127.0.0.1.evil.example" }, 403],
    ["with an empty host", "GET", { host: "" }, 403],
    ["for the node's name with capitals and a final dot", "GET", { host: "DB-1.internal.:7101" }, "accepted"],
    ["for a subdomain of localhost", "GET", { host: "n1.localhost:7101" }, "accepted"],
    ["for an IPv6 address", "GET", { host: "[fd00::1]:7101" }, "accepted"],
    ["without a host, as in HTTP/1.0,", "GET", {}, "accepted"]
  ])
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

  it.live("lets no other spelling of a path get around the check of its content type", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        const postAsText = (path: string) =>
          ask("POST", path, { body: removeN2, headers: { "content-type": "text/plain" } })
        // %6D is "m". This spelling reaches the route, whose check then refuses it. The others have no route.
        assert.strictEqual((yield* postAsText("/%6Dembership")).status, 415)
        assert.strictEqual((yield* postAsText("/membership/")).status, 404)
        assert.strictEqual((yield* postAsText("/membership;a")).status, 404)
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
        // The fake node advertises the URL http://self.
        assert.strictEqual((yield* ask("GET", "/status", { headers: { host: "self" } })).status, 200)
        const refused = yield* ask("GET", "/status", { headers: { host: "evil.example" } })
        assert.strictEqual(refused.status, 403)
        assert.include(refused.text, "--allowed-host")
      })
    )
  )
})
