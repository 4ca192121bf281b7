/**
 * A company may give each cluster an intermediate CA of its own. If the CA file holds only that one, every
 * port and every client must trust its certificates, and none of a sibling under the same root.
 */
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { EtcdClient, EtcdServer } from "@effect-raft/etcd"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { NodeHttp, NodeRaft } from "@effect-raft/node"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import * as HttpClient from "effect/http/HttpClient"
import * as NodeFs from "node:fs"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import { temporaryDirectory } from "../support/Command.ts"

const root = new Authority("root")
const production = new Authority("production", root)
const staging = new Authority("staging", root)

/** Issues a certificate whose owner trusts only `production`. */
const issue = Effect.fnUntraced(function* (issuer: Authority, name: string, role: string) {
  const files = issuer.issue(yield* temporaryDirectory, { name, role })
  NodeFs.writeFileSync(files.caFile, production.pem)
  return files
})

/** Starts a node with a certificate of `production`, and returns the addresses of its ports. */
const startNode = Effect.gen(function* () {
  const port = yield* Ports.reserve((base) => [base, base + 1, base + 2, base + 3])
  const addressAt = (offset: number) => `127.0.0.1:${port + offset}`
  const [clients, http, etcd] = [addressAt(1), addressAt(2), addressAt(3)]
  const tls = yield* issue(production, "n1", "node")
  const node = NodeRaft.layer(KvMachine, {
    nodeId: "n1",
    members: { n1: addressAt(0) },
    config: LongTimeouts.soleConfig,
    directory: yield* temporaryDirectory,
    clients,
    http,
    tls
  })
  yield* Layer.build(
    Layer.provide(EtcdServer.layer({ listen: etcd, tls }), Layer.provideMerge(Kv.layer, node))
  )
  return { clients, etcd, http }
})

it.live("the native, HTTPS and etcd clients reach a node if all trust only the intermediate CA", () =>
  Effect.gen(function* () {
    const { clients, etcd, http } = yield* startNode
    const tls = yield* issue(production, "me", "operator")

    const response = yield* Effect.provide(
      HttpClient.get(`https://${http}/status`),
      NodeHttp.layerClient(tls)
    )
    expect(response.status).toBe(200)

    const nativeClient = NodeRaft.layerClient(KvMachine, {
      endpoints: [clients],
      tls,
      ...LongTimeouts.client
    })
    expect(
      yield* Effect.provide(
        KvMachine.use((kv) => kv.Revision()),
        nativeClient
      )
    ).toBeDefined()

    const etcdClient = yield* EtcdClient.make({ endpoint: `https://${etcd}`, tls })
    expect(yield* etcdClient.call("Status", {})).toHaveProperty("version")
  })
)

it.live("the node refuses a certificate of a sibling CA", () =>
  Effect.gen(function* () {
    const { http } = yield* startNode
    const client = NodeHttp.layerClient(yield* issue(staging, "me", "operator"))
    const request = Effect.flatMap(HttpClient.get(`https://${http}/status`), ({ text }) => text)
    expect(yield* Effect.provide(request, client)).toContain("does not trust: CN=staging")
  })
)
