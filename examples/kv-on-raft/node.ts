/** One of three processes: `node node.ts 1`. Raft uses TCP and files, and clients use HTTP. */
import { createServer } from "node:http"
import { Raft } from "@effect-raft/core"
import type { RaftError } from "@effect-raft/core/RaftError"
import { FileStorage } from "@effect-raft/storage-file"
import { TcpTransport } from "@effect-raft/transport-tcp"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect, Layer, Schema } from "effect"
import { HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
import { KvServer, layer, type TryAgain, Write } from "./KvServer.ts"

const n = Number(process.argv[2])
const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

const raft = Raft.layer({ nodeId: `n${n}`, members }).pipe(
  Layer.provide(TcpTransport.layer({ listen: `127.0.0.1:${7000 + n}` })),
  Layer.provide(FileStorage.layer({ directory: `data/n${n}` }))
)

/** A route that takes and returns JSON. 400 means that the request is wrong, and 503 that another server may do better. */
const route = <A>(
  path: `/${string}`,
  schema: Schema.Codec<A>,
  handle: (request: A) => Effect.Effect<string | null, RaftError | TryAgain, KvServer>
) =>
  HttpRouter.add(
    "POST",
    path,
    HttpServerRequest.schemaBodyJson(schema).pipe(
      Effect.matchEffect({
        onFailure: ({ message }) => Effect.succeed(HttpServerResponse.text(message, { status: 400 })),
        onSuccess: (request) =>
          Effect.match(handle(request), {
            onFailure: ({ isRetryable, message }) =>
              HttpServerResponse.text(message, { status: isRetryable ? 503 : 400 }),
            onSuccess: (value) => HttpServerResponse.jsonUnsafe(value)
          })
      })
    )
  )

const routes = Layer.merge(
  route("/get", Schema.Struct({ key: Schema.String }), ({ key }) =>
    KvServer.use((server) => server.get(key))
  ),
  route("/write", Write, (write) => KvServer.use((server) => Effect.as(server.write(write), "OK")))
)

const node = HttpRouter.serve(routes, { disableLogger: true }).pipe(
  Layer.provide(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 7100 + n })),
  Layer.provideMerge(layer({ snapshotEveryEntries: 100 })),
  Layer.provide(raft)
)

// After a failure of the disk or of the apply loop, the process exits, so that it can be restarted.
const untilFailure = KvServer.use((server) => server.failure)
NodeRuntime.runMain(Effect.provide(untilFailure, node))
