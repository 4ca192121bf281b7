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
interface Case {
  readonly method: string
  readonly situation: string
  readonly headers: Record<string, string>
  readonly expected: 403 | 415 | "accepted"
}

/** Declares a test for each case. A POST goes to a route that takes JSON, and other routes take any type. */
const testCases = (cases: ReadonlyArray<Case>) => {
  for (const { expected, headers, method, situation } of cases) {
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
    {
      method: "PUT",
      situation: "from curl, without a type,",
      headers: { host: "127.0.0.1:7101" },
      expected: "accepted"
    },
    {
      method: "POST",
      situation: "with JSON",
      headers: { host: "127.0.0.1:7101", ...json },
      expected: "accepted"
    },
    {
      method: "POST",
      situation: "with JSON and a charset",
      headers: { host: "localhost", "content-type": "application/json; charset=utf-8" },
      expected: "accepted"
    },
    { method: "POST", situation: "without a type", headers: { host: "127.0.0.1:7101" }, expected: 415 },
    {
      method: "POST",
      situation: "with the type of an HTML form",
      headers: { host: "127.0.0.1:7101", "content-type": "text/plain" },
      expected: 415
    },
    {
      method: "POST",
      situation: "with a type that only begins like JSON",
      headers: { host: "localhost", "content-type": "application/jsonp" },
      expected: 415
    }
  ])
})

// A request that changes something must not come from a page of another origin (cross-site request forgery).
describe("the check of the origin", () => {
  testCases([
    {
      method: "POST",
      situation: "from another site",
      headers: { host: "127.0.0.1:7101", origin: "http://evil.example", ...json },
      expected: 403
    },
    {
      method: "POST",
      situation: "from a page without an origin, such as a file,",
      headers: { host: "127.0.0.1", origin: "null", ...json },
      expected: 403
    },
    {
      method: "PUT",
      situation: "from another port of this host",
      headers: { host: "127.0.0.1:7101", origin: "http://127.0.0.1:80" },
      expected: 403
    },
    {
      method: "DELETE",
      situation: "marked as cross-site",
      headers: { host: "127.0.0.1:7101", "sec-fetch-site": "cross-site" },
      expected: 403
    },
    {
      method: "DELETE",
      situation: "marked as only same-site",
      headers: { host: "127.0.0.1:7101", "sec-fetch-site": "same-site" },
      expected: 403
    },
    {
      method: "PUT",
      situation: "from the node's own page",
      headers: { host: "db-1.internal:7101", origin: "http://db-1.internal:7101" },
      expected: "accepted"
    },
    {
      method: "PUT",
      situation: "from the node's own page, through a proxy that replaces the host,",
      headers: { host: "10.0.0.1:7101", origin: "https://kv.example", "sec-fetch-site": "same-origin" },
      expected: "accepted"
    },
    {
      method: "GET",
      situation: "from a link on another site",
      headers: { host: "127.0.0.1:7101", "sec-fetch-site": "cross-site" },
      expected: "accepted"
    }
  ])
})

// Another site can let its own name resolve to the node's address (DNS rebinding). Its pages then have the
// same origin as the node, and only the `Host` header gives them away.
describe("the check of the host", () => {
  testCases([
    {
      method: "GET",
      situation: "for another site's name",
      headers: { host: "evil.example:7101" },
      expected: 403
    },
    {
      method: "PUT",
      situation: "for another site's name, from that site,",
      headers: { host: "evil.example", origin: "http://evil.example" },
      expected: 403
    },
    {
      method: "GET",
      situation: "for a name that only ends like the node's",
      headers: { host: "evil.db-1.internal" },
      expected: 403
    },
    {
      method: "GET",
      situation: "for a name that only begins like an IP address",
      headers: { host: "127.0.0.1.evil.example" },
      expected: 403
    },
    { method: "GET", situation: "with an empty host", headers: { host: "" }, expected: 403 },
    {
      method: "GET",
      situation: "for the node's name with capitals and a final dot",
      headers: { host: "DB-1.internal.:7101" },
      expected: "accepted"
    },
    {
      method: "GET",
      situation: "for a subdomain of localhost",
      headers: { host: "n1.localhost:7101" },
      expected: "accepted"
    },
    {
      method: "GET",
      situation: "for an IPv6 address",
      headers: { host: "[fd00::1]:7101" },
      expected: "accepted"
    },
    { method: "GET", situation: "without a host, as in HTTP/1.0,", headers: {}, expected: "accepted" }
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
