/** The HTTP API on a loopback port of its own. It uses a single copy of the machine. */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Kv } from "../../src/Kv.ts"
import * as KvHttp from "../../src/KvHttp.ts"
import * as FakeRaft from "./FakeRaft.ts"
import * as HttpProbe from "../../../../tests/support/HttpProbe.ts"

export type Asking = (
  method: string,
  path: string,
  options?: Omit<HttpProbe.Question, "port" | "method" | "path">
) => Effect.Effect<HttpProbe.Answer>

export interface Serving {
  readonly ask: Asking
  readonly raft: FakeRaft.FakeRaft
  readonly kv: Kv["Service"]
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
    const { port } = yield* NodeHttp.Server
    const ask: Asking = (method, path, options) => HttpProbe.ask({ port, method, path, ...options })
    return yield* test({ ask, kv: yield* Kv, raft, port })
  }).pipe(
    Effect.provide(
      KvHttp.layer.pipe(
        Layer.provideMerge(Kv.layer),
        Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0", url: "http://self" })),
        Layer.provide(raft.layer)
      )
    )
  )
}

/** A value with all bytes, which is not valid text. */
export const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte)
