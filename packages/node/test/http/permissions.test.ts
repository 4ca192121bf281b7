/**
 * Tests how the HTTPS server finds the role in a client's certificate, and what it allows for that role. The
 * requests, sockets and certificates are fakes, with only the fields that `Permissions` reads.
 */
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import { assert, it, onTestFinished, vi } from "vitest"
import * as Permissions from "../../src/internal/http/Permissions.ts"

/** When all certificates expire: in a day. */
const validToDate = new Date(Date.now() + 24 * 3_600_000)

/** A fake certificate. The tests name its role in `subject`. */
const certificate = (subject: string) => ({
  subject,
  subjectAltName: undefined,
  issuer: "CN=authority",
  validToDate
})

/**
 * A GET on a new connection, from a trusted client with the role `reader` to a server with the role `node`.
 */
const requestOfReader = (headers: Readonly<Record<string, string>>) => {
  const socket = {
    authorized: true,
    getPeerX509Certificate: () => certificate("reader"),
    getX509Certificate: () => certificate("node")
  }
  return { method: "GET", headers, source: { socket } } as unknown as HttpServerRequest
}

/**
 * Makes the check of a route that needs the role `reader`. The check returns the response that refuses a
 * request, or `undefined` if the request is allowed.
 */
const makeRouteCheck = () => {
  const roleOf = Permissions.roles(({ subject }) => (subject === "reader" ? "reader" : "node"))
  return (request: HttpServerRequest) => Permissions.checkRole(request, roleOf(request), "reader")
}

it("a reader may read, but not open a WebSocket, over which it could send anything", () => {
  const findRefusal = makeRouteCheck()
  assert.isUndefined(findRefusal(requestOfReader({})))
  // Some clients offer an upgrade to HTTP/2 with an ordinary request.
  assert.isUndefined(findRefusal(requestOfReader({ upgrade: "h2c" })))
  assert.strictEqual(findRefusal(requestOfReader({ upgrade: "WebSocket" }))?.status, 403)
})

it("an open connection loses its role when its certificate expires", () => {
  const findRefusal = makeRouteCheck()
  // The role is cached for each socket, so both checks use the same request, and with it the same socket.
  const request = requestOfReader({})
  assert.isUndefined(findRefusal(request))

  const now = vi.spyOn(Date, "now").mockReturnValue(validToDate.getTime() + 1)
  onTestFinished(() => now.mockRestore())
  assert.strictEqual(findRefusal(request)?.status, 403)
})

// The role `node` gives full access, and `null` gives none.
it.each([
  { serverRole: "none", isTrusted: true, expected: "node" },
  { serverRole: "none", isTrusted: false, expected: null },
  { serverRole: "writer", isTrusted: true, expected: null }
])(
  "a client without a role has access only if it is trusted and the server has no role either: %o",
  ({ expected, isTrusted, serverRole }) => {
    const socket = {
      authorized: isTrusted,
      getPeerX509Certificate: () => certificate("none"),
      getX509Certificate: () => certificate(serverRole)
    }
    const roleOf = Permissions.roles(({ subject }) => (subject === "writer" ? "writer" : undefined))
    assert.strictEqual(roleOf({ source: { socket } } as unknown as HttpServerRequest), expected)
  }
)
