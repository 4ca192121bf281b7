import { Effect, Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import { NodeHttpServer, NodeRuntime } from "@effect/platform-node"
import { Dashboard } from "@effect-raft/dashboard"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvServer from "@effect-raft/kv/internal/http/KvServer"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { NodeRaft } from "@effect-raft/node"
import { createServer } from "node:http"

const [nodeId, listen, port] = ["n1", "127.0.0.1:7001", 7101]
const url = `http://127.0.0.1:${port}`

const server = KvServer.serve((options) =>
  Layer.merge(
    KvServer.routes({ url, ...options }),
    Dashboard.layer({ url, client: Effect.succeed(FetchHttpClient.layer), ...options })
  )
)
const node = server.pipe(
  Layer.provide(Kv.layer),
  Layer.provide(KvMachine.layer({ nodeId, members: { [nodeId]: listen }, attributes: { http: url } })),
  Layer.provide(NodeRaft.layerServices({ listen, directory: "data/dashboard" })),
  Layer.provide(NodeHttpServer.layer(() => createServer(), { host: "127.0.0.1", port }))
)
NodeRuntime.runMain(Layer.launch(node))
