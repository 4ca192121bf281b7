/** One of three processes: `node node.ts 1`. Raft uses TCP and files, and clients and operators use HTTP. */
import type { RaftError } from "@effect-raft/core/RaftError"
import { NodeHttp, NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect, Layer, Schema } from "effect"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup, HttpApiSchema } from "effect/http-api"
import { KvServer, layer, type TryAgain, Write } from "./KvServer.ts"

const nodeNumber = Number(process.argv[2])
const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

// The RAFT_OPTIONS environment variable can override these options, and add others.
const options = NodeRaft.optionsFromEnv({
  nodeId: `n${nodeNumber}`,
  // Any additional node waits until it is added to the cluster.
  ...(nodeNumber <= 3 ? { members } : { join: true, address: `127.0.0.1:${7000 + nodeNumber}` }),
  directory: `data/n${nodeNumber}`,
  http: `127.0.0.1:${7100 + nodeNumber}`
})
const raft = NodeRaft.layerServiceConfig(options)

const Retry = NodeHttp.apiError(503, "Retry", "Send the same request again, to any server.", {})
const error = [Retry, NodeHttp.BadRequest] as const
const toHttpError = ({ isRetryable, message }: RaftError | TryAgain) =>
  isRetryable ? Retry.make({ message }) : NodeHttp.BadRequest.make({ message, in: "body" })

// With TLS, a client's certificate needs the endpoint's role.
const get = HttpApiEndpoint.post("get", "/get", {
  payload: Schema.Struct({ key: Schema.String }),
  success: Schema.NullOr(Schema.String),
  error
}).annotate(NodeHttp.Role, "reader")
const write = HttpApiEndpoint.post("write", "/write", {
  payload: Write,
  success: Schema.String,
  error
}).annotate(NodeHttp.Role, "writer")
const dump = HttpApiEndpoint.get("dump", "/dump", {
  success: Schema.String.pipe(HttpApiSchema.asText()),
  error
}).annotate(NodeHttp.NeedsHeader, true)
const api = HttpApi.make("kv").add(
  HttpApiGroup.make("kv").add(get, write, dump).middleware(NodeHttp.RefuseBadRequests)
)

/** Each line of a dump is a write that restores one key. */
const toLine = ([key, value]: readonly [string, string], index: number) =>
  `${JSON.stringify({ op: "put", key, value, clientId: "dump", sequence: index + 1 })}\n`

const handlers = HttpApiBuilder.group(api, "kv", (group) =>
  KvServer.useSync((server) =>
    group.handleAll({
      get: ({ payload }) => Effect.mapError(server.get(payload.key), toHttpError),
      write: ({ payload }) => Effect.mapError(Effect.as(server.write(payload), "OK"), toHttpError),
      dump: () =>
        Effect.mapBoth(server.entries, {
          onSuccess: (entries) => entries.map(toLine).join(""),
          onFailure: toHttpError
        })
    })
  )
)

const app = NodeHttp.layerApi(api).pipe(
  Layer.provide(handlers),
  Layer.provideMerge(layer({ snapshotEveryEntries: 100 })),
  Layer.provideMerge(raft)
)

// If the disk or the apply loop fails, the process exits so that it can be restarted.
const untilFailure = KvServer.use((server) => server.failure)
NodeRuntime.runMain(NodeRaft.launch(app, untilFailure))
