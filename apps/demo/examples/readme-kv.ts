import { Effect, Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import { NodeHttpServer } from "@effect/platform-node"
import { Kv, putText } from "@effect-raft/kv/Kv"
import * as KvClient from "@effect-raft/kv/KvClient"
import * as KvServer from "@effect-raft/kv/internal/http/KvServer"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { createServer } from "node:http"

// On a node: the store and its HTTP API. Like every node, it needs a transport and a storage.
export const node = (nodeId: string, members: Readonly<Record<string, string>>, port: number) => {
  const url = `http://127.0.0.1:${port}`
  return KvServer.layer({ url }).pipe(
    Layer.provideMerge(Kv.layer),
    Layer.provide(KvMachine.layer({ nodeId, members, attributes: { http: url } })),
    Layer.provide(NodeHttpServer.layer(() => createServer(), { host: "127.0.0.1", port }))
  )
}

// Elsewhere: the same service over the network.
export const remote = (...endpoints: ReadonlyArray<string>) =>
  Kv.layer.pipe(Layer.provide(KvClient.layer({ endpoints })), Layer.provide(FetchHttpClient.layer))

// Runs with either.
export const program = Effect.gen(function* () {
  const kv = yield* Kv
  const revision = yield* putText("greeting", "hello")
  const entry = yield* kv.get("greeting") // Option<{ key, value, revision, createRevision, version, lease }>
  const value = new TextEncoder().encode("hallo")
  const result = yield* kv.compareAndSet("greeting", { expected: revision, value })
  return { revision, entry, result }
})
