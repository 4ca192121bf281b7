import { Context, Effect, Layer } from "effect"
import { Groups, RaftNode } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { FileStorage } from "@effect-raft/storage-file"
import { TcpTransport } from "@effect-raft/transport-tcp"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Counter } from "./Counter.ts"

const nodeId = "n1"
const members = { n1: "127.0.0.1:7001" }

const openGroup = Effect.fnUntraced(function* (groupId: string) {
  const context = yield* Counter.layer({ nodeId, members, groupId }).pipe(
    Layer.provide([FileStorage.layer({ directory: `data/counters/${groupId}` }), NodeRaft.layerHeap]),
    // Without this, Effect would build a layer that all groups name only once.
    Layer.fresh,
    Layer.build
  )
  return { counter: Context.get(context, Counter), node: Context.get(context, RaftNode.RaftNode) }
})

const main = Effect.gen(function* () {
  const groups = yield* Effect.forEach([0, 1], (index) => openGroup(Groups.idOf(index, 2)))
  for (const key of ["Help", "Jolene", "Help"])
    yield* Effect.log(`${key}: ${yield* groups[Groups.indexOf(key, 2)]!.counter.Increment({ by: 1 })}`)
  // If a group fails, the process exits, so that it can be restarted.
  return yield* Effect.raceAllFirst(groups.map(({ node }) => node.failure))
})
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(TcpTransport.layer({ listen: members[nodeId] }))))
