import { Effect, Layer } from "effect"
import { Kv, putText } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { NodeRaft } from "@effect-raft/node"

// On a node: the store and its HTTP API.
export const node = (options: NodeRaft.Options<string>) =>
  KvHttp.layer.pipe(Layer.provideMerge(Kv.layer), Layer.provideMerge(NodeRaft.layer(KvMachine, options)))

// In another process: the same service. The endpoints are the addresses in the nodes' `clients` option.
export const remote = (...endpoints: ReadonlyArray<string>) =>
  Layer.provide(Kv.layer, NodeRaft.layerClient(KvMachine, { endpoints }))

// This program runs with either layer.
export const program = Effect.gen(function* () {
  const kv = yield* Kv
  const revision = yield* putText("greeting", "hello")
  const entry = yield* kv.get("greeting") // Option<{ key, value, revision, createRevision, version, lease }>
  const value = new TextEncoder().encode("hallo")
  const result = yield* kv.compareAndSet("greeting", { expected: revision, value })
  return { revision, entry, result }
})
