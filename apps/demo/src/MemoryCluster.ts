/** Runs all nodes in this process. A node is a Scope, and a crash is that Scope closing with a defect. */
import { RaftNode } from "@effect-raft/core"
import { Context, Effect, Exit, Layer, Scope } from "effect"
import { Cluster, failedTo } from "./Cluster.ts"
import * as Node from "./Node.ts"

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

const make = Effect.gen(function* () {
  // Built once, outside the nodes, so that the network and the logs outlive a crash.
  const memory = Layer.succeedContext(yield* Layer.build(Node.memory))

  const start = Effect.fnUntraced(function* (id: Node.Id) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const services = yield* Layer.buildWithScope(Layer.provide(Node.layer(id, members), memory), scope)
    return {
      id,
      location: "this process",
      kv: Layer.succeedContext(services),
      status: Context.get(services, RaftNode.RaftNode).status,
      kill: Scope.close(scope, Exit.die("killed"))
    }
  })
  return Cluster.of({ start: (id) => Effect.mapError(start(id), failedTo(`start ${id}`)) })
})

export const layer = Layer.effect(Cluster, make)
