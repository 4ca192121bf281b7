/** The HTTP API on a loopback port of its own. It uses a single copy of the machine. */
import { createServer } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpServer from "effect/http/HttpServer"
import { Kv } from "../../src/Kv.ts"
import * as KvServer from "../../src/internal/http/KvServer.ts"
import * as FakeRaft from "./FakeRaft.ts"
import * as HttpProbe from "./HttpProbe.ts"

export type Asking = (
  method: string,
  path: string,
  options?: Omit<HttpProbe.Question, "port" | "method" | "path">
) => Effect.Effect<HttpProbe.Answer>

export interface Serving {
  readonly ask: Asking
  readonly raft: FakeRaft.FakeRaft
  readonly port: number
}

/** Runs a test with its own server. The members are `n1` and `n2`. */
export const serving = <A, E>(
  test: (context: Serving) => Effect.Effect<A, E>,
  nodeId = "n1",
  historyBytes?: number
) => {
  const raft = FakeRaft.make(nodeId, historyBytes)
  return Effect.gen(function* () {
    const { address } = yield* HttpServer.HttpServer
    const port = "port" in address ? address.port : assert.fail("no TCP address")
    const ask: Asking = (method, path, options) => HttpProbe.ask({ port, method, path, ...options })
    return yield* test({ ask, raft, port })
  }).pipe(
    Effect.provide(
      KvServer.layer({ url: "http://self" }).pipe(
        Layer.provide(Kv.layer),
        Layer.provide(raft.layer),
        Layer.provideMerge(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 0 }))
      )
    )
  )
}

/** A value with all bytes, which is not valid text. */
export const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte)

/** The members of the cluster, as the API returns them. */
export const members = [
  {
    id: "n1",
    address: "127.0.0.1:7001",
    membership: "voter",
    http: "http://self",
    clients: null,
    refusal: null
  },
  {
    id: "n2",
    address: "127.0.0.1:7002",
    membership: "voter",
    http: "http://127.0.0.1:8002",
    clients: "127.0.0.1:9002",
    refusal: null
  }
]
