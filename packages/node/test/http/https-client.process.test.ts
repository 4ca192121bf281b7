/**
 * Tests which servers `NodeHttp.layerClient`, the HTTPS client of a node and of the CLI, trusts, and for how
 * long. The client and the TLS connections are real, and the server is a stub.
 *
 * A certificate may have a _role_: `node`, or one for clients, such as `reader`. The same CA signs all of
 * them, so the holder of a client's certificate must not be able to pose as a node.
 */
import * as NodeFs from "node:fs"
import * as NodeHttps from "node:https"
import type { AddressInfo } from "node:net"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import { Authority, type CertificateOptions } from "@effect-raft/test-certificates/Authority"
import { ReloadRequested } from "@effect-raft/transport-tcp/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as HttpClient from "effect/http/HttpClient"
import * as NodeHttp from "../../src/NodeHttp.ts"

/**
 * Starts a server with the given certificate, and builds a client that trusts the server's CA. The server
 * begins each response, but never ends it.
 */
const start = Effect.fnUntraced(function* (serverCertificate: CertificateOptions) {
  const directory = yield* Effect.acquireRelease(
    Effect.sync(() => NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-https-"))),
    (created) => Effect.sync(() => NodeFs.rmSync(created, { recursive: true }))
  )
  const ca = new Authority()
  const { certFile, keyFile } = ca.issue(directory, serverCertificate)
  const pem = { cert: NodeFs.readFileSync(certFile), key: NodeFs.readFileSync(keyFile) }
  const requests: Array<unknown> = []
  const server = NodeHttps.createServer(pem, (request, response) => {
    requests.push(request.url)
    response.write("first")
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close().closeAllConnections())
  )

  const clientFiles = ca.issue(directory, { name: "client", role: "operator" })
  const reloads = yield* Queue.unbounded<void>()
  const client = yield* Layer.build(NodeHttp.layerClient(clientFiles)).pipe(
    Effect.provideService(ReloadRequested, Queue.take(reloads))
  )
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  return {
    directory,
    clientFiles,
    /** Sends a request from the client to the server. */
    get: Effect.provideContext(HttpClient.get(url), client),
    /** Makes the client read its TLS files again, as SIGHUP would. */
    requestReload: Queue.offer(reloads, undefined),
    /** The paths of the requests that have reached the server. */
    requests
  }
})

it.live.each(["monitor", "reader", "writer", "operator"] as const)(
  "the client sends no request to a server whose certificate has the client role %s",
  (role) =>
    Effect.gen(function* () {
      const { get, requests } = yield* start({ name: "thief", role })
      const { reason } = yield* Effect.flip(get)
      assert.include(String(reason.cause), `has the role ${role}, but needs the role node`)
      assert.isEmpty(requests)
    })
)

it.live("the client trusts a server whose certificate has no role, such as a proxy", () =>
  Effect.gen(function* () {
    const { get } = yield* start({ name: "proxy", role: null })
    assert.strictEqual((yield* get).status, 200)
  })
)

it.live("an open response fails when the client stops trusting the server's CA", () =>
  Effect.gen(function* () {
    const { directory, clientFiles, get, requestReload } = yield* start({ name: "n1", role: "node" })
    const response = yield* get

    // Replace the CA in the client's files by another one. `issue` is called only for the CA file that it
    // writes.
    const otherDirectory = NodeFs.mkdtempSync(NodePath.join(directory, "other-"))
    const otherFiles = new Authority("other").issue(otherDirectory, { name: "n2" })
    NodeFs.copyFileSync(otherFiles.caFile, clientFiles.caFile)
    yield* requestReload

    const error = yield* Effect.flip(Stream.runDrain(response.stream))
    assert.strictEqual(error._tag, "HttpClientError")
  })
)
