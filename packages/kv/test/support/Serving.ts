/**
 * Runs a test against the HTTP API of the key-value store (`KvHttp`). The server is real, and listens on a
 * free loopback port. The node behind it is a `FakeRaft`: one copy of the state machine, without a cluster,
 * whose errors the test can choose.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Kv } from "../../src/Kv.ts"
import * as KvHttp from "../../src/KvHttp.ts"
import * as FakeRaft from "./FakeRaft.ts"
import { requestHeader } from "../../../../tests/support/Http.ts"
import * as HttpProbe from "../../../../tests/support/HttpProbe.ts"

/** Sends one HTTP request to the server under test, and returns the whole response. */
export type Asking = (
  method: string,
  path: string,
  options?: Omit<HttpProbe.ProbeRequest, "port" | "method" | "path">
) => Effect.Effect<HttpProbe.Answer>

/** What `serving` passes to a test. */
export interface Serving {
  readonly ask: Asking
  /** The fake node. It records the commands and reads that reach it, and can be told to fail them. */
  readonly raft: FakeRaft.FakeRaft
  /** The store that the server uses, for preparing and inspecting it without HTTP. */
  readonly kv: Kv["Service"]
  readonly port: number
}

/**
 * Runs a test with its own server and an empty store. The fake node reports `n1` and `n2` as the members, and
 * `nodeId` says which one it is. `historyBytes` limits the memory of its change history, which serves watches
 * and reads at older revisions.
 */
export const serving = <A, E>(
  test: (context: Serving) => Effect.Effect<A, E>,
  nodeId = "n1",
  historyBytes?: number
) => {
  const raft = FakeRaft.make(nodeId, historyBytes)
  return Effect.gen(function* () {
    const { port } = yield* NodeHttp.Server
    const ask: Asking = (method, path, options) =>
      HttpProbe.send({ port, method, path, ...options, headers: { ...requestHeader, ...options?.headers } })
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

/** A value with each of the 256 bytes. It is not valid UTF-8, so a conversion to text would damage it. */
export const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte)
