/** Which servers the HTTPS client of a node or of the command trusts, and for how long. */
import * as NodeFs from "node:fs"
import * as NodeHttps from "node:https"
import type { AddressInfo } from "node:net"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import { Authority, type Wanted } from "@effect-raft/test-certificates/Authority"
import { ReloadRequested } from "@effect-raft/transport-tcp/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as HttpClient from "effect/http/HttpClient"
import * as NodeHttp from "../../src/NodeHttp.ts"

/** A server with this certificate whose responses never end, and a client that trusts its authority. */
const start = Effect.fnUntraced(function* (wanted: Wanted) {
  const directory = yield* Effect.acquireRelease(
    Effect.sync(() => NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-https-"))),
    (created) => Effect.sync(() => NodeFs.rmSync(created, { recursive: true }))
  )
  const authority = new Authority()
  const { certFile, keyFile } = authority.issue(directory, wanted)
  const pem = { cert: NodeFs.readFileSync(certFile), key: NodeFs.readFileSync(keyFile) }
  const requests: Array<unknown> = []
  const server = NodeHttps.createServer(pem, (request, response) => {
    requests.push(request.url)
    response.write("first")
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  const files = authority.issue(directory, { name: "client", role: "operator" })
  const reloads = yield* Queue.unbounded<void>()
  const client = yield* Layer.build(NodeHttp.layerClient(files)).pipe(
    Effect.provideService(ReloadRequested, Queue.take(reloads))
  )
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  return { directory, files, get: Effect.provideContext(HttpClient.get(url), client), reloads, requests }
})

it.live.each(["reader", "writer", "operator"] as const)(
  "sends nothing to a server with the role %s",
  (role) =>
    Effect.gen(function* () {
      const { get, requests } = yield* start({ name: "thief", role })
      const { reason } = yield* Effect.flip(get)
      assert.include(String(reason.cause), `has the role ${role}, but needs the role node`)
      assert.isEmpty(requests)
    })
)

it.live("trusts a server without a role, such as a proxy", () =>
  Effect.gen(function* () {
    const { get } = yield* start({ name: "proxy" })
    assert.strictEqual((yield* get).status, 200)
  })
)

it.live("ends an open response when the server's authority is removed", () =>
  Effect.gen(function* () {
    const { directory, files, get, reloads } = yield* start({ name: "n1", role: "node" })
    const response = yield* get
    const other = new Authority("other").issue(NodeFs.mkdtempSync(NodePath.join(directory, "other-")), {
      name: "n2"
    })
    NodeFs.copyFileSync(other.caFile, files.caFile)
    yield* Queue.offer(reloads, undefined)
    assert.strictEqual((yield* Effect.flip(Stream.runDrain(response.stream)))._tag, "HttpClientError")
  })
)
