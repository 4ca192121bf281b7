/** Certificates at the port for clients: which clients are accepted, and the error that each side reports. */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { Authority, type Wanted } from "@effect-raft/test-certificates/Authority"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import type { TlsFiles } from "../../src/internal/tls/CredentialFiles.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { captureLog, logged } from "../support/Peers.ts"
import { listen, machineName, welcome } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

const authority = new Authority()
const otherAuthority = new Authority("another authority")

const filesOf = (name: string, by = authority, wanted: Partial<Wanted> = {}) =>
  Effect.map(temporaryDirectory, (directory) => by.issue(directory, { name, ...wanted }))

/** A listener with this certificate, or without TLS, and its log. */
const serve = Effect.fnUntraced(function* (tls: TlsFiles | undefined) {
  const { layer, lines } = yield* captureLog
  const address = yield* Effect.provide(listen(tls === undefined ? {} : { tls }), layer)
  return { address, lines }
})

const connect = (address: string, tls: TlsFiles | undefined, insecure?: boolean) =>
  RaftClientTransport.use((transport) =>
    transport.connect({
      endpoint: address,
      clusterName: welcome.clusterName,
      clusterId: null,
      groupId: welcome.groupId,
      machineName,
      handler: { onAnswers: () => undefined, onLost: () => undefined }
    })
  ).pipe(Effect.provide(TcpClientTransport.layer({ tls, insecure })))

describe("clients with certificates", () => {
  it.live("are accepted with a certificate of the right authority", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n1"))
      const connection = yield* connect(address, yield* filesOf("me"))
      assert.strictEqual(connection.handshake.nodeId, "n1")
    })
  )

  it.live("are refused with a certificate of another authority, and both sides report it", () =>
    Effect.gen(function* () {
      const { address, lines } = yield* serve(yield* filesOf("n1"))
      const mine = yield* filesOf("me")
      const theirs = yield* filesOf("me", otherAuthority)
      // The client's own certificate is from another authority, but it trusts the right one.
      const error = yield* Effect.flip(connect(address, { ...theirs, caFile: mine.caFile }))
      assert.match(error.message, /refuses this client: .*authority that this end does not trust/)
      yield* logged(lines, /Closed a client's connection.*authority that this end does not trust/)
    })
  )

  it.live("do not fall back to plain text if `insecure` is set too", () =>
    Effect.gen(function* () {
      const files = yield* filesOf("me")
      yield* connect((yield* serve(yield* filesOf("n1"))).address, files, true)
      const error = yield* Effect.flip(connect((yield* serve(undefined)).address, files, true))
      assert.strictEqual(error._tag, "ConnectFailed")
    })
  )

  it.live("send nothing to a node of another authority", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n1", otherAuthority))
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.match(error.message, /authority that this end does not trust/)
    })
  )

  it.live("refuse a node with another node's certificate", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n2"))
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.match(error.message, /its certificate is not for node n1/)
    })
  )

  it.live("send nothing to a node with a client's certificate", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n1", authority, { role: "reader" }))
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.match(error.message, /has the role reader, but needs the role node/)
    })
  )

  it.live("need a role, even at a port that was given a client's certificate", () =>
    Effect.gen(function* () {
      const { address } = yield* serve(yield* filesOf("n1", authority, { role: "writer" }))
      // An attacker skips the checks at its own end.
      const trustAll = CertificateRole.layer(() => "node")
      const error = yield* Effect.flip(Effect.provide(connect(address, yield* filesOf("me")), trustAll))
      assert.match(error.message, /refuses this client: .*has no role/)
    })
  )

  it.live("without a certificate receive an error that asks for one", () =>
    Effect.gen(function* () {
      const { address, lines } = yield* serve(yield* filesOf("n1"))
      const error = yield* Effect.flip(connect(address, undefined))
      assert.match(error.message, /refuses this client: it does not use TLS/)
      yield* logged(lines, /Closed a client's connection.*does not use TLS/)
    })
  )

  it.live("cannot use a node without TLS, which logs the reason", () =>
    Effect.gen(function* () {
      const { address, lines } = yield* serve(undefined)
      const error = yield* Effect.flip(connect(address, yield* filesOf("me")))
      assert.strictEqual(error._tag, "ConnectFailed")
      yield* logged(lines, /the beginning of a TLS connection, but this end does not use TLS/)
    })
  )

  it("unencrypted connections to other machines must be allowed explicitly", () => {
    assert.match(Effect.runSync(makePlainTransport()).validateAddress("db-1:7201") ?? "", /outside this host/)
    assert.isUndefined(Effect.runSync(makePlainTransport({ insecure: true })).validateAddress("db-1:7201"))
    assert.isUndefined(Effect.runSync(makePlainTransport()).validateAddress("127.0.0.1:7201"))
  })
})
