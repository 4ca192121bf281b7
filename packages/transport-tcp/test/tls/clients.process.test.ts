/**
 * Tests TLS at the port for clients: which certificates each end accepts, and how it reports a refusal.
 *
 * The port, the client's transport and the sockets are real. Behind the port is a fake node with the id n1,
 * which only completes the handshake (`SilentNode`). A certificate's _role_ is its organizational unit, such
 * as `node` or `reader`. The certificates have none unless a test says so.
 */
import * as NodeFs from "node:fs"
import type { AddressInfo } from "node:net"
import * as Tls from "node:tls"
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { Authority, type CertificateOptions } from "@effect-raft/test-certificates/Authority"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import type { TlsFiles } from "../../src/internal/tls/CredentialFiles.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { captureLog, awaitLogLine } from "../support/Peers.ts"
import { listen, machineName, nodeHandshake } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

const authority = new Authority()
const otherAuthority = new Authority("another authority")

/** Writes the TLS files for a certificate with this common name. Their owner trusts only the CA `issuer`. */
const filesOf = (name: string, issuer = authority, wanted: Partial<CertificateOptions> = {}) =>
  Effect.map(temporaryDirectory, (directory) => issuer.issue(directory, { name, ...wanted }))

/** Starts the node with these files, or without TLS. Returns its address and the queue of its log lines. */
const serve = Effect.fnUntraced(function* (tls: TlsFiles | undefined) {
  const { layer, lines } = yield* captureLog
  const address = yield* Effect.provide(listen(tls === undefined ? {} : { tls }), layer)
  return { address, lines }
})

/**
 * Starts a bare TLS server for one client. `firstBytes` waits for the first data that the client sends over
 * TLS, and is empty if the client hangs up without sending any.
 */
const serveEavesdropper = Effect.fnUntraced(function* ({ certFile, keyFile }: TlsFiles) {
  const firstBytes = yield* Deferred.make<string>()
  // Only the first call has an effect.
  const record = (text: string) => Deferred.doneUnsafe(firstBytes, Effect.succeed(text))
  const server = Tls.createServer({ cert: NodeFs.readFileSync(certFile), key: NodeFs.readFileSync(keyFile) })
  server.on("secureConnection", (socket) => {
    socket.on("data", (chunk: Buffer) => {
      record(chunk.toString("latin1"))
      socket.destroy()
    })
    socket.on("error", () => socket.destroy())
    socket.on("close", () => record(""))
  })
  // The client may hang up before the server has finished its part of the TLS handshake.
  server.on("tlsClientError", () => record(""))
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close())
  )
  const { port } = server.address() as AddressInfo
  return { address: `127.0.0.1:${port}`, firstBytes: Deferred.await(firstBytes) }
})

/** Connects a client with these files, or without TLS, and completes the client protocol's handshake. */
const connect = (
  address: string,
  tls: TlsFiles | undefined,
  { insecure }: { readonly insecure?: boolean } = {}
) =>
  RaftClientTransport.use((transport) =>
    transport.connect({
      endpoint: address,
      clusterName: nodeHandshake.clusterName,
      clusterId: null,
      groupId: nodeHandshake.groupId,
      machineName,
      handler: { onAnswers: () => undefined, onLost: () => undefined }
    })
  ).pipe(Effect.provide(TcpClientTransport.layer({ tls, insecure })))

describe("a client", () => {
  it.live("is accepted with a certificate from the CA that the node trusts", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n1"))
      const connection = yield* connect(address, yield* filesOf("me"))
      assert.strictEqual(connection.handshake.nodeId, "n1")
    })
  )

  it.live("is refused with a certificate from another CA, and both ends report the reason", () =>
    Effect.gen(function* () {
      const { address, lines } = yield* serve(yield* filesOf("n1"))
      const trusted = yield* filesOf("me")
      const untrusted = yield* filesOf("me", otherAuthority)
      // The client's own certificate is from another CA, but it trusts the node's CA. So it is the node that
      // refuses.
      const error = yield* Effect.flip(connect(address, { ...untrusted, caFile: trusted.caFile }))
      assert.match(error.message, /refuses this client: .*authority that this end does not trust/)
      yield* awaitLogLine(lines, /Closed a client's connection.*authority that this end does not trust/)
    })
  )

  it.live("with a certificate does not fall back to plain text, even if `insecure` is set", () =>
    Effect.gen(function* () {
      const files = yield* filesOf("me")
      const nodeWithTls = yield* serve(yield* filesOf("n1"))
      yield* connect(nodeWithTls.address, files, { insecure: true })

      const nodeWithoutTls = yield* serve(undefined)
      const error = yield* Effect.flip(connect(nodeWithoutTls.address, files, { insecure: true }))
      assert.strictEqual(error._tag, "ConnectFailed")
    })
  )

  it.live("rejects a node whose certificate is from another CA", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n1", otherAuthority))
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.match(error.message, /authority that this end does not trust/)
    })
  )

  it.live("rejects node n1 if it presents the certificate of n2", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n2"))
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.match(error.message, /its certificate is not for node n1/)
    })
  )

  it.live("rejects a node whose certificate has a role for clients", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n1", authority, { role: "reader" }))
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.match(error.message, /has the role reader, but needs the role node/)
    })
  )

  // A client's first frame may contain a password.
  for (const { name, serverFiles, reason } of [
    { name: "is from another CA", serverFiles: filesOf("n1", otherAuthority), reason: /does not trust/ },
    {
      name: "has a role for clients",
      serverFiles: filesOf("n1", authority, { role: "reader" }),
      reason: /has the role reader/
    }
  ]) {
    it.live(`sends nothing to a server whose certificate ${name}`, () =>
      Effect.gen(function* () {
        const { address, firstBytes } = yield* serveEavesdropper(yield* serverFiles)
        const error = yield* connect(address, yield* filesOf("me")).pipe(Effect.scoped, Effect.flip)
        assert.strictEqual(yield* firstBytes, "")
        assert.match(error.message, reason)
      })
    )
  }

  it.live(
    "without a role is refused by a port whose certificate has one, even if that is a role for clients",
    () =>
      Effect.gen(function* () {
        const { address } = yield* serve(yield* filesOf("n1", authority, { role: "writer" }))
        // An honest client would reject this port. An attacker skips that check, so ours takes every role for
        // `node`.
        const trustAll = CertificateRole.layer(() => "node")
        const error = yield* Effect.flip(
          Effect.provide(connect(address, yield* filesOf("me", authority, { role: null })), trustAll)
        )
        assert.match(error.message, /refuses this client: .*has no role/)
      })
  )

  it.live("without TLS is refused by a node with TLS, and both ends report the reason", () =>
    Effect.gen(function* () {
      const { address, lines } = yield* serve(yield* filesOf("n1"))
      const error = yield* Effect.flip(connect(address, undefined))
      assert.match(error.message, /refuses this client: it does not use TLS/)
      yield* awaitLogLine(lines, /Closed a client's connection.*does not use TLS/)
    })
  )

  it.live("with TLS cannot connect to a node without it, and the node logs the reason", () =>
    Effect.gen(function* () {
      const { address, lines } = yield* serve(undefined)
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.strictEqual(error._tag, "ConnectFailed")
      yield* awaitLogLine(lines, /the beginning of a TLS connection, but this end does not use TLS/)
    })
  )

  it("without TLS rejects the address of another host, unless `insecure` is set", () => {
    const byDefault = Effect.runSync(makePlainTransport())
    const insecure = Effect.runSync(makePlainTransport({ insecure: true }))
    // `validateAddress` returns the problem, or `undefined` if there is none.
    assert.match(byDefault.validateAddress("db-1:7201") ?? "", /outside this host/)
    assert.isUndefined(insecure.validateAddress("db-1:7201"))
    assert.isUndefined(byDefault.validateAddress("127.0.0.1:7201"))
  })
})
