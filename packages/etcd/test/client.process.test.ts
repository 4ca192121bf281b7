/**
 * Which servers `EtcdClient` trusts, and for how long. The tests use a real node with TLS. `Authority` is a
 * CA for tests, which writes a certificate, its key and the CA's own certificate into a directory.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { ReloadRequested } from "@effect-raft/transport-tcp/unstable"
import { assert, it } from "@effect/vitest"
import { status as GrpcStatus } from "@grpc/grpc-js"
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as EtcdClient from "../src/EtcdClient.ts"
import * as Nodes from "./support/Nodes.ts"
import { temporaryDirectory } from "../../../tests/support/Command.ts"

/** Starts a node, and returns the options for a client that trusts it. */
const start = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const ca = new Authority()
  const { url } = yield* Nodes.startOne({ tlsOf: (name) => ca.issue(directory, { name, role: "node" }) })
  // The client has its own directory, so that a test can replace its CA file without affecting the node.
  const clientDirectory = NodeFs.mkdtempSync(NodePath.join(directory, "client-"))
  const tls = ca.issue(clientDirectory, { name: "client", role: "writer" })
  return { clientDirectory, options: { endpoint: url, tls } }
})

it.live("the client rejects a server whose certificate has a client's role", () =>
  Effect.gen(function* () {
    const { options } = yield* start
    // This makes the client see the role "reader" in any certificate, including the server's.
    const everybodyIsReader = CertificateRole.layer(() => "reader")
    const etcd = yield* Effect.provide(EtcdClient.make(options), everybodyIsReader)
    assert.include((yield* Effect.flip(etcd.call("Status", {}))).message, "has the role reader")
  })
)

it.live("when the client no longer trusts the server's CA, its streams end and its calls fail", () =>
  Effect.gen(function* () {
    const { clientDirectory, options } = yield* start
    // An offer to this queue makes the client reload its TLS files at once.
    const reloads = yield* Queue.unbounded<void>()
    const etcd = yield* Effect.provideService(EtcdClient.make(options), ReloadRequested, Queue.take(reloads))
    const watches = yield* Nodes.openWatchStream(etcd)
    yield* watches.create({ key: Nodes.bytes("k") })

    // Replace the client's CA file with that of an unrelated CA.
    const otherDirectory = NodeFs.mkdtempSync(NodePath.join(clientDirectory, "other-"))
    const otherFiles = new Authority("other").issue(otherDirectory, { name: "n2" })
    NodeFs.copyFileSync(otherFiles.caFile, options.tls.caFile)
    yield* Queue.offer(reloads, undefined)

    assert.include(String(yield* Effect.exit(watches.next)), "the trusted CAs have changed")
    assert.strictEqual((yield* Effect.flip(etcd.call("Status", {}))).code, GrpcStatus.UNAVAILABLE)
  })
)
