/** Which servers `EtcdClient` trusts, and for how long. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { ReloadRequested } from "@effect-raft/transport-tcp/unstable"
import { assert, it } from "@effect/vitest"
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as EtcdClient from "../src/EtcdClient.ts"
import * as Nodes from "./support/Nodes.ts"
import { temporaryDirectory } from "../../../tests/support/Command.ts"

const start = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const authority = new Authority()
  const { url } = yield* Nodes.one({ tlsOf: (name) => authority.issue(directory, { name, role: "node" }) })
  const own = NodeFs.mkdtempSync(NodePath.join(directory, "client-"))
  return { own, options: { endpoint: url, tls: authority.issue(own, { name: "client", role: "writer" }) } }
})

it.live("rejects a server whose certificate has a client's role", () =>
  Effect.gen(function* () {
    const { options } = yield* start
    const etcd = yield* Effect.provide(
      EtcdClient.make(options),
      CertificateRole.layer(() => "reader")
    )
    assert.include((yield* Effect.flip(etcd.call("Status", {}))).message, "has the role reader")
  })
)

it.live("ends its streams and makes no further call when the server's authority is removed", () =>
  Effect.gen(function* () {
    const { options, own } = yield* start
    const reloads = yield* Queue.unbounded<void>()
    const etcd = yield* Effect.provideService(EtcdClient.make(options), ReloadRequested, Queue.take(reloads))
    const watches = yield* Nodes.watchStream(etcd)
    yield* watches.create({ key: Nodes.bytes("k") })
    const other = new Authority("other").issue(NodeFs.mkdtempSync(NodePath.join(own, "other-")), {
      name: "n2"
    })
    NodeFs.copyFileSync(other.caFile, options.tls.caFile)
    yield* Queue.offer(reloads, undefined)
    assert.include(String(yield* Effect.exit(watches.next)), "the trusted CAs have changed")
    assert.strictEqual((yield* Effect.flip(etcd.call("Status", {}))).code, 14)
  })
)
