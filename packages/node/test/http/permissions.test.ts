/** What a client may ask for over HTTPS, by the role of its certificate. */
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import { assert, it, onTestFinished, vi } from "vitest"
import * as Permissions from "../../src/internal/http/Permissions.ts"

const validToDate = new Date(Date.now() + 24 * 3_600_000)
const certificate = (subject: string) => ({
  subject,
  subjectAltName: undefined,
  issuer: "CN=authority",
  validToDate
})

/** A request of a reader. */
const request = (headers: Readonly<Record<string, string>>) => {
  const socket = {
    authorized: true,
    getPeerX509Certificate: () => certificate("reader"),
    getX509Certificate: () => certificate("node")
  }
  return { method: "GET", headers, source: { socket } } as unknown as HttpServerRequest
}

/** Checks requests to a route for readers. */
const check = () => {
  const roleOf = Permissions.roles(({ subject }) => (subject === "reader" ? "reader" : "node"))
  return (request: HttpServerRequest) => Permissions.checkRole(request, roleOf(request), "reader")
}

it("a reader may read, but not open a WebSocket, over which it could send anything", () => {
  const refusal = check()
  assert.isUndefined(refusal(request({})))
  assert.isUndefined(refusal(request({ upgrade: "h2c" })))
  assert.strictEqual(refusal(request({ upgrade: "WebSocket" }))?.status, 403)
})

it("an open connection loses its role when its certificate expires", () => {
  const refusal = check()
  const onOneConnection = request({})
  assert.isUndefined(refusal(onOneConnection))
  const now = vi.spyOn(Date, "now").mockReturnValue(validToDate.getTime() + 1)
  onTestFinished(() => now.mockRestore())
  assert.strictEqual(refusal(onOneConnection)?.status, 403)
})

it.each([
  { own: "none", authorized: true, expected: "node" },
  { own: "none", authorized: false, expected: null },
  { own: "writer", authorized: true, expected: null }
])("only a trusted client of a server without a role needs no role: %o", ({ authorized, expected, own }) => {
  const socket = {
    authorized,
    getPeerX509Certificate: () => certificate("none"),
    getX509Certificate: () => certificate(own)
  }
  const roleOf = Permissions.roles(({ subject }) => (subject === "writer" ? "writer" : undefined))
  assert.strictEqual(roleOf({ source: { socket } } as unknown as HttpServerRequest), expected)
})
